"""Migrates from Mesos, using the checkpoint files and API responses of a drained Mesos 1.11.0 cluster.

The recorded agent has disks under /mnt, so the agent scenario runs in a mount namespace.
"""

import base64
import fcntl
import http.server
import json
import os
import random
import subprocess
import sys
import threading
from pathlib import Path
from unittest import SkipTest

from client import Client, scalar
from cluster import free_ports
from daemons import cli, get, start, wait, workspace

LIVE = Path(__file__).parents[1]
MESOS = json.loads((LIVE / "fixtures/mesos-1.11.json").read_text())
INFO = MESOS["agent"]["agent_info"]
AGENT_ID = INFO["id"]["value"]
MOUNT = Path("/mnt/mount")


class RecordedMaster(http.server.BaseHTTPRequestHandler):
    """Replays Mesos's responses to one principal."""

    def do_POST(self) -> None:
        call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200 if self.headers["Authorization"] == "Basic " + base64.b64encode(b"old:secret").decode() else 401)
        self.end_headers()
        self.wfile.write(json.dumps(MESOS["responses"][call["type"]]).encode())

    def log_message(self, *_: object) -> None:
        pass


def query(port: int, kind: str) -> dict:
    return json.loads(get(port, "/api/v1", {"type": kind}))[kind.lower()]


def unordered(items: list) -> list:
    return sorted(json.dumps(json.loads(json.dumps(item), parse_int=float), sort_keys=True) for item in items)


def start_master(mesolith: str, directory: Path) -> int:
    port = free_ports(2)
    start(directory, port, mesolith, "master", "--ip", "127.0.0.1")
    wait("a leader", lambda: get(port, "/state"))
    return port


def run_master(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory, http.server.HTTPServer(("127.0.0.1", 0), RecordedMaster) as mesos:
        threading.Thread(target=mesos.serve_forever, daemon=True).start()
        port = start_master(mesolith, directory)
        master, credential = f"--master=127.0.0.1:{port}", directory / "credential"
        credential.write_text('{"principal": "old", "secret": "secret"}')
        command = [mesolith, "migrate", master, f"--from=http://127.0.0.1:{mesos.server_port}/", "--json"]

        def migrate(*flags: str, status: int = 0) -> list[str]:
            return [step["action"] for step in json.loads(cli(*command, "--from-credential", credential, *flags, status=status).stdout)]

        assert "401" in cli(*command, "--credential", credential, status=1).stderr, "Mesos must not receive Mesolith's credential"
        assert migrate("--dry-run") == ["import"] * 7
        warning = cli(*command, "--from-credential", credential, "--dry-run").stderr
        assert "reject DRAIN_AGENT" in warning and "node8" in warning and "node7" not in warning, warning
        cli(mesolith, "role", "set", "eng", "--weight=9", master)
        assert migrate(status=1).count("replace") == 1
        assert not query(port, "GET_QUOTA")["status"].get("configs")
        own = {"machine_ids": [{"hostname": "own"}], "unavailability": {"start": {"nanoseconds": 1}}}
        get(port, "/maintenance/schedule", {"windows": [own]})
        migrate("--overwrite")
        assert migrate() == ["unchanged"] * 7
        mesos.shutdown()

        recorded = {kind: response[kind.lower()] for kind, response in MESOS["responses"].items()}
        assert query(port, "GET_QUOTA")["status"]["configs"] == recorded["GET_QUOTA"]["status"]["configs"]
        assert unordered(query(port, "GET_WEIGHTS")["weight_infos"]) == unordered(recorded["GET_WEIGHTS"]["weight_infos"])
        windows = json.loads(json.dumps(recorded["GET_MAINTENANCE_SCHEDULE"]).lower())["schedule"]["windows"]
        assert query(port, "GET_MAINTENANCE_SCHEDULE")["schedule"]["windows"] == [own, *windows]
        assert query(port, "GET_MAINTENANCE_STATUS")["status"]["down_machines"] == [{"hostname": "node7", "ip": "127.0.0.7"}]
        with Client([f"127.0.0.1:{port}"], framework_id=AGENT_ID.replace("S0", "0007")) as client:
            client.wait("a subscription", lambda: client.registrations)
            [framework] = query(port, "GET_FRAMEWORKS")["frameworks"]
            assert framework["framework_info"]["id"]["value"] == AGENT_ID.replace("S0", "0007")


def run_agent(mesolith: str, rng: random.Random) -> None:
    if os.geteuid():
        raise SkipTest("mounting disks requires root")
    subprocess.run(["unshare", "--mount", sys.executable, "-m", __name__, mesolith], cwd=LIVE, check=True)


def write(path: Path, content: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return path


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def check_preview(mesolith: str, work: Path, agent: list[str]) -> None:
    """Checks each blocker and checkpoint format. Mounts the MOUNT disk."""
    preview = [mesolith, "migrate", "--work-dir", work, "--dry-run"]

    def blocked(reason: str) -> None:
        for command in (preview, [*agent, "--port", work.name, "--work-dir", work]):
            assert reason in (error := cli(*command, status=1).stderr), error
        assert not (work / "meta/agent.redb").exists()

    blocked("no disk is mounted at /mnt/mount")
    cli("mount", "-t", "tmpfs", "disk", MOUNT)
    meta = work / "meta/slaves" / AGENT_ID
    with write(meta / "resource_provider_registry/LOCK", b"").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        blocked("the Mesos agent is still running")
    write(meta / "frameworks/f/executors/web/runs/c/pids/forked.pid", b"%d" % os.getpid())
    blocked("executor web is still running")
    write(meta / "frameworks/f/executors/web/runs/c/executor.sentinel", b"")
    state = work / "meta/resources/resources_and_operations.state"
    intact, plan = state.read_bytes(), cli(*preview).stdout
    assert AGENT_ID in plan and "disk:16 for eng/db at /mnt/mount" in plan, plan
    state.write_bytes(intact[:-1])
    blocked("a record is truncated")
    state.unlink()
    assert cli(*preview).stdout == plan, "older versions write only resources.info"
    state.write_bytes(bytes(4))
    target = write(state.with_suffix(".target"), intact)
    assert cli(*preview).stdout == plan, "an interrupted change is completed"
    target.rename(state)


def migrate_agent(mesolith: str, directory: Path) -> None:
    port = start_master(mesolith, directory)
    master, work = f"--master=127.0.0.1:{port}", directory / str(port + 1)
    cli("mount", "-t", "tmpfs", "-o", "mode=755", "disks", "/mnt")
    MOUNT.mkdir()
    for name, content in MESOS["files"].items():
        write(work / name, base64.b64decode(content))
    (work / "meta/slaves/latest").symlink_to(f"/moved/meta/slaves/{AGENT_ID}")
    (work / "provisioner").mkdir()
    write(work / "volumes/roles/static/shared/file", b"S")
    write(work / "volumes/roles/eng db/root/file", b"R")
    write(Path("/mnt/path/volumes/roles/eng db/path/file"), b"P")
    agent = [mesolith, "agent", master, "--ip=127.0.0.1", f"--resources={json.dumps(INFO['resources'])}"]
    check_preview(mesolith, work, agent)
    write(MOUNT / "volumes/file", b"M")
    before = contents(work)

    def execute(role: str, command: str, *volumes: str) -> str:
        disks = [scalar("disk", 1, disk={"persistence": {"id": name}}) for name in volumes]
        task = json.dumps({"command": {"value": command}, "resources": [scalar("cpus", 0.1), scalar("mem", 64), *disks]})
        return cli(mesolith, "execute", master, "--role", role, "--task", task).stdout

    def agents() -> list[dict]:
        return [it for it in query(port, "GET_AGENTS").get("agents", []) if it["active"]]

    for isolator in ("filesystem/posix", "filesystem/linux"):
        process = start(directory, port + 1, *agent, f"--isolation={isolator}")
        [adopted] = wait("the agent", agents)
        assert (adopted["agent_info"]["id"], adopted["agent_info"]["hostname"]) == (INFO["id"], "localhost"), adopted
        assert unordered(adopted["total_resources"]) == unordered(MESOS["agent"]["total_resources"]), adopted
        assert execute("eng/db", "cat root/file path/file mount/volumes/file; echo >> mount/new", "root", "path", "mount") == "RPM"
        assert execute("static", "cat shared/file", "shared") == "S"
        process.kill()
        process.wait()
        wait("the disconnection", lambda: not agents())
    assert contents(MOUNT) == {MOUNT / "volumes/file": b"M", MOUNT / "new": b"\n\n"}
    assert all(path.read_bytes() == content for path, content in before.items()), "Mesos's files are unchanged"

    write(work / "meta/resources/resources_and_operations.state", bytes(4))
    assert "has changed since it was imported" in cli(*agent, "--port", work.name, "--work-dir", work, status=1).stderr
    (work / "meta/mesos-import").unlink()
    start(directory, port + 1, *agent)
    wait("the agent", agents)
    volumes = [it for it in adopted["total_resources"] if "mount" in it.get("disk", {}).get("source", {})]
    for kind in ("destroy_volumes", "create_volumes"):
        get(port, "/api/v1", {"type": kind.upper(), kind: {"agent_id": INFO["id"], "volumes": volumes}})
    assert execute("eng/db", "ls -A mount/", "mount") == ""
    assert not (MOUNT / "new").exists() and not (MOUNT / "volumes/file").exists()


if __name__ == "__main__":
    with workspace(sys.argv[1]) as workspace_directory:
        migrate_agent(sys.argv[1], workspace_directory)
