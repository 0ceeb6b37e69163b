"""Daemons start from Mesos configurations: variables, the /etc layout, and --zk with --quorum."""

import base64
import json
import random
import shutil
import subprocess
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from unittest import SkipTest

from cluster import descendants, free_ports, kill
from daemons import TIMEOUT, request, start, wait, workspace
from zookeeper import ZooKeeper

LOGIN = {"Authorization": "Basic " + base64.b64encode(b"ops:secret").decode()}
LOOPBACK = "--ip=127.0.0.1"


def status(port: int, path: str, **headers: str) -> int:
    return request(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT), path, **headers)[0]


def get(port: int, path: str) -> dict[str, Any]:
    """Returns the JSON body, or nothing unless the status is 200."""
    code, body, _ = request(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT), path, **LOGIN)
    return json.loads(body) if code == 200 else {}


def call(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def active_agents(port: int) -> list[dict[str, Any]]:
    return [agent for agent in get(port, "/slaves").get("slaves", []) if agent["active"]]


def write_layout(root: Path, port: int) -> None:
    """Writes the files of a host that runs both daemons in one work directory, as a Windows editor would save them."""
    estimator = {"name": "org_apache_mesos_FixedResourceEstimator", "parameters": {"key": "resources", "value": "cpus:7"}}
    files = {
        "default/mesos": f"LOGS={root}/work/log\nexport MESOS_WORK_DIR={root}/work\nMESOS_IP_DISCOVERY_COMMAND='echo 127.0.0.1'",
        "default/mesos-master": f"PORT=`echo {port}`\nMESOS_AUTHENTICATE_HTTP_READONLY=true\nMESOS_CREDENTIALS={root}/credentials",
        "default/mesos-slave": f"MASTER=127.0.0.1:{port}\nMESOS_PORT={port + 1}\nMESOS_LAUNCHER_DIR=/usr/libexec/mesos",
        "mesos-master/quorum": "1",
        "mesos-master/roles": "web, batch",
        "mesos-master/whitelist": f"file://{root}/whitelist",
        "mesos-master/min_allocatable_resources": "cpus:0.01;mem:32;ports:1",
        "mesos-master/firewall_rules": f"{root}/firewall",
        "mesos-master/?quiet": "",
        "mesos-slave/?quiet": "",
        "mesos-slave/firewall_rules": f"file://{root}/firewall",
        "mesos-slave/resources/mem": "1GB",
        "mesos-slave/attributes/rack": "r1",
        "mesos-slave/resource_estimator": estimator["name"],
        "mesos-slave/modules": json.dumps({"libraries": {"file": "/usr/lib/libfixed_resource_estimator.so", "modules": estimator}}),
        "firewall": json.dumps({"disabled_endpoints": {"paths": ["/system/stats.json"]}}),
        "credentials": "ops secret",
        "whitelist": "another-host",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(f"{text}\n", encoding="utf-8-sig", newline="\r\n")


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as root:
        port = free_ports(2)
        write_layout(root, port)
        for name in ("mesos-init-wrapper", "mesos-execute"):
            (root / name).symlink_to(mesolith)
        wrapper = ["env", f"MESOLITH_ETC_DIR={root}", str(root / "mesos-init-wrapper")]
        checked = call(*wrapper, "slave", "--check")
        assert checked.returncode == 0 and "MESOS_LAUNCHER_DIR: ignored" in checked.stderr, checked
        assert not (root / "work").exists()

        subprocess.Popen([*wrapper, "master"])
        wait("the master", lambda: get(port, "/slaves"))
        subprocess.Popen([*wrapper, "slave"])
        [agent] = wait("the agent", lambda: active_agents(port))
        assert (agent["resources"]["mem"], agent["attributes"]) == (1024, {"rack": "r1"}), agent
        assert get(port + 1, "/flags")["flags"]["oversubscribed_resources"] == "cpus:7"
        assert status(port, "/flags") == 401
        assert [status(each, "/system/stats.json", **LOGIN) for each in (port, port + 1)] == [403, 403]

        client = [f"--master=127.0.0.1:{port}", f"--credential={root}/credentials"]
        rejected = call(root / "mesos-execute", *client, "--role=other", "true")
        assert "--roles" in rejected.stderr, rejected
        task = subprocess.Popen([root / "mesos-execute", *client, "--role=web", "true"], stderr=subprocess.DEVNULL)
        [framework] = wait("the framework", lambda: get(port, "/frameworks")["frameworks"])
        assert "WHITELIST" in json.dumps(get(port, f"/explain?framework_id={framework['id']}"))
        (root / "whitelist").write_text(agent["hostname"])
        assert task.wait(TIMEOUT) == 0

        assert "did you mean 'cpus'" in call(mesolith, "role", "set", "web", "--limit=cpu:4;mem:1GB", *client).stderr
        scheduled = call(mesolith, "maintenance", "schedule", "typo/127.0.0.1", "--start-at=2100-01-01 03:00+01:00", *client)
        assert "no registered agent matches" in scheduled.stderr and "2100-01-01T02:00" in scheduled.stdout, scheduled
        assert "TaskLaunched" in call(mesolith, "replay", "log", root / "work").stdout


def reboot(mesolith: str, rng: random.Random) -> None:
    if call("unshare", "--mount", "true").returncode:
        raise SkipTest("imitating a reboot requires a mount namespace")
    with workspace(mesolith) as root:
        port = free_ports(2)
        master = start(root, port, mesolith, "master", LOOPBACK)
        address = f"--master=127.0.0.1:{port}"

        def boot(boot_id: str, *flags: str) -> subprocess.Popen:
            (root / boot_id).write_text(boot_id)
            script = f'mount --bind {boot_id} /proc/sys/kernel/random/boot_id && exec "$@"'
            return start(root, port + 1, "unshare", "--mount", "sh", "-c", script, "sh", mesolith, "agent", LOOPBACK, address, *flags)

        def power_off() -> None:
            agent.kill()
            agent.wait()
            for pid in set(descendants()) - {master.pid, task.pid}:
                kill(pid)
            wait("the disconnection", lambda: not active_agents(port))

        agent = boot("first", "--resources=mem:1024")
        [before] = wait("the agent", lambda: active_agents(port))
        assert call(mesolith, "reserve", address, before["id"], "disk:10MB", "--role=db", "--wait", "90s").returncode == 0
        task = subprocess.Popen([mesolith, "execute", address, "--mem=1024", "sleep 600"], stderr=subprocess.DEVNULL)
        wait("the task", lambda: [each for each in get(port, "/tasks")["tasks"] if each["state"] == "TASK_RUNNING"])
        power_off()
        assert boot("first", "--resources=mem:1020").wait(TIMEOUT) == 1
        assert "was: mem:1024; now: mem:1020" in (root / f"{port + 1}.log").read_text()

        agent = boot("second", "--resources=mem:1020")
        [after] = wait("the smaller agent", lambda: active_agents(port))
        assert (after["id"], after["resources"]["mem"]) == (before["id"], 1020), after
        assert task.wait(TIMEOUT) != 0
        power_off()

        boot("third", "--resources=mem:1020", "--hostname=localhost")
        [renamed] = wait("the renamed agent", lambda: active_agents(port))
        assert renamed["id"] != before["id"] and renamed["reserved_resources"]["db"]["disk"] == 10, renamed
        assert call(mesolith, "execute", address, "true").returncode == 0


def zk_quorum(mesolith: str, rng: random.Random) -> None:
    with ZooKeeper() as zookeeper, workspace(mesolith) as root:
        first = free_ports(6)
        (root / "mesos-master").symlink_to(mesolith)
        (root / "credentials").write_text("ops secret")
        flags = [LOOPBACK, f"--zk={zookeeper.url()}", "--authenticate_slaves", "--credentials=credentials"]

        def master(port: int, quorum: int = 2) -> subprocess.Popen:
            return start(root, port, str(root / "mesos-master"), *flags, f"--quorum={quorum}")

        def cluster_ids() -> set[str]:
            return {state["id"] for port in members if (state := get(port, "/state"))}

        masters = {port: master(port) for port in (first, first + 1)}
        wait("two candidates", lambda: "2 of 3 masters" in (root / f"{first}.log").read_text())
        assert (status(first, "/health"), status(first, "/state")) == (200, 503)

        # Six masters are enough for two quorums.
        masters |= {port: master(port) for port in range(first + 2, first + 6)}
        wait("three masters to exit", lambda: sum(process.poll() == 1 for process in masters.values()) == 3)
        members = [port for port, process in masters.items() if process.poll() is None]
        [cluster_id] = wait("a leader", cluster_ids)
        wait("every member to know the leader", lambda: all(status(port, "/redirect") == 307 for port in members))
        outsider = min(masters.keys() - members)
        assert master(outsider, quorum=1).wait(TIMEOUT) == 1
        assert "--join" in (root / f"{outsider}.log").read_text()

        wiped = members.pop()
        masters[wiped].kill()
        masters[wiped].wait()
        shutil.rmtree(root / str(wiped))
        assert master(wiped).wait(TIMEOUT) == 1
        assert f"belongs to cluster {cluster_id}" in (root / f"{wiped}.log").read_text()

        zookeeper.kill()
        for port in members:
            masters[port].kill()
            masters[port].wait()
            master(port)
        assert wait("a leader without ZooKeeper", cluster_ids) == {cluster_id}
