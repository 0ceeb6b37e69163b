"""Starts a managed host on the work directories that releases 0.3.0 (4a2ffc08) and 0.4.0 (e660da7a) left in a power failure.
The later one also has logs, usage samples and a backup repository, from which the cluster is then restored.

Each fixture was recorded with a clock in the past, so its certificates have always expired, apart from the CAs. Its keys protect
nothing else. To record another release, run this in tests/live, where the time gives the usage samples a summary:
`faketime --exclude-monotonic '2025-01-01 00:04' python -m scenarios.stored_host BINARY ARCHIVE`.
"""

import json
import select
import shutil
import signal
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from daemons import cli, require, wait
from managed import Host, Hosts
from released import history
from released.application import STATES, Application
from released.shapes import differences

FIXTURES = [Path(__file__).parent.parent / f"fixtures/host-{release}.tar.gz" for release in ("0.4.0", "0.3.0")]
# The fixture holds no program. The containers get this machine's busybox through a volume.
BUSYBOX = "agent/volumes/docker/team_tools/_data/busybox"
OVERRIDE = {
    "services": {name: {"volumes": ["tools:/tools:ro"]} for name in STATES},
    "volumes": {"tools": {"external": True, "name": "team_tools", "x-mesolith": {"host": "host1"}}},
}
FLAGS = ["--agent-flag=--resources=cpus:2;mem:2048;disk:2048", "--master-flag=--journal-snapshot-entries=20"]
TRANSIENT = ("expires_ms", "endpoints", "problems")


def install_busybox(host: Host) -> None:
    (host.work_dir / BUSYBOX).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(shutil.which("busybox"), host.work_dir / BUSYBOX)


def relocate(host: Host, old: str, new: str) -> None:
    """Replaces the work directory's path in the only files that have it."""
    for file in host.work_dir.glob("agent/cluster-network/containers/*"):
        file.write_text(file.read_text().replace(old, new))


def summary(hosts: Hosts) -> dict:
    """Returns what a reboot must not change."""

    def get(path: str) -> dict:
        status, text = hosts.request("GET", path)
        assert status == 200, (path, text)
        return json.loads(text, object_hook=lambda fields: {key: fields[key] for key in fields if key not in TRANSIENT})

    workloads = [f"/api/workloads/{name}" for name in ("secrets", "files", "volumes", "namespaces")]
    services = {name: get(f"/api/workloads/services/team/shop/{name}") for name in STATES}
    definitions = {name: [shown["version"], len(shown["versions"]), shown["spec"]] for name, shown in services.items()}
    return definitions | {path: get(path) for path in ("/nodes", "/keys", "/api/network", "/api/images", *workloads)}


def run(mesolith: str, _: Random) -> None:
    require(busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync")
    for fixture in FIXTURES:
        check(mesolith, fixture)


def check(mesolith: str, fixture: Path) -> None:
    with Hosts(mesolith, 1) as hosts:
        [host], application = hosts, Application(hosts)
        cli("tar", "-xpf", fixture, "--numeric-owner", "-C", hosts.directory)
        expected = json.loads((hosts.directory / "expected.json").read_text())
        relocate(host, "WORK_DIR", str(host.work_dir))
        install_busybox(host)
        verify = [mesolith, "replay", "verify", "--json", host.work_dir / "master"]
        assert json.loads(host.run(*verify).stdout)["snapshots_compared"] > 1
        key = host.certificate[1].read_text()
        host.verb, application.release = "init", expected["release"]
        if recorded := expected.get("history"):
            history.prepare(host)
        host.start()
        application.log_in()
        application.check_instances()
        application.check_reachable(host)
        wait("the image's copy", lambda: json.loads(hosts.cli("image", "list", "--json"))[0]["hosts"])
        # A node reports the release that it runs now.
        for node in expected["summary"]["/nodes"]["nodes"]:
            if "release" in node:
                node["release"] = host.run(mesolith, "--version").stdout.split()[1]
        lost = list(differences(summary(hosts), expected["summary"]))
        assert not lost and host.certificate[1].read_text() == key, lost
        if recorded:
            history.check(hosts, recorded)
        # No token lasts for more than five years.
        is_valid = datetime.now(UTC) < datetime.fromisoformat(expected["token"]["expires"])
        assert hosts.request("GET", "/api/auth/whoami", token=expected["token"]["token"])[0] == (200 if is_valid else 401)
        application.check_unchanged_up()
        # The recorded file leaves the worker's first check to Docker's default interval.
        file = application.directory / "compose.yaml"
        file.write_text(file.read_text().replace('8000"]}', '8000"], interval: 1s}'))
        application.update()
        host.stop()
        host.run(*verify)
    if recorded:
        history.check_repository(mesolith, fixture, recorded)


def record(mesolith: str, archive: str) -> None:
    with Hosts(mesolith, 1) as hosts:
        [host], application = hosts, Application(hosts)
        # With a boot id of its own, the host has rebooted on this machine too.
        host.assign_boot_id()
        history.mount_repository(host)
        host.init(*FLAGS)
        install_busybox(host)
        application.directory.mkdir()
        (application.directory / "compose.override.yaml").write_text(json.dumps(OVERRIDE))
        application.deploy(has_busybox=False)
        application.update()
        application.check_reachable(host)
        token = json.loads(hosts.cli("token", "create", "ann", "--ttl=1825days", "--json"))
        expected = {"release": application.release, "token": token, "history": history.record(hosts), "summary": summary(hosts)}
        (hosts.directory / "expected.json").write_text(json.dumps(expected))
        host.stop(signal.SIGKILL)
        hosts.kill_all()
        (host.work_dir / BUSYBOX).unlink()
        relocate(host, str(host.work_dir), "WORK_DIR")
        options = ["--numeric-owner", "--mtime=now", f"--exclude={host.name}/run"]
        cli("tar", "-czSf", archive, *options, "-C", hosts.directory, host.name, "shop", "repository", "expected.json")


if __name__ == "__main__":
    # Python's own sleep fails under these options of faketime. Without them, the agent records no usage.
    time.sleep = lambda seconds: select.select([], [], [], seconds)
    record(*sys.argv[1:])
