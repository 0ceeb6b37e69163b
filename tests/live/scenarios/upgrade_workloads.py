"""Services and jobs of earlier releases under this one.

`run` upgrades a cluster of the binary that MESOLITH_PREVIOUS names. `run_stored` opens a journal of release 0.2.0 (637a5f4d).
To record another release, run `python -m scenarios.upgrade_workloads BINARY ARCHIVE` in tests/live.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from random import Random

from builtin import User, http
from cluster import Cluster, descendants
from daemons import cli, wait
from released.versions import LATEST_LEVEL, require_previous

from .stored_data import Pair, wait_for_level

FIXTURE = Path(__file__).parent.parent / "fixtures/level-4.tar.gz"
SMALL = {"cpus": 0.1, "mem": 32}
APPS = [
    {"id": "/prod/db", "cmd": "exec sleep 7001", "container": {"volumes": [{"containerPath": "data", "persistent": {"size": 8}}]}},
    {"id": "/prod/api", "args": ["sleep", "7002"], "instances": 2, "labels": {"a": "b"}, "env": {"X": "1"}, "dependencies": ["/prod/db"]},
    {"id": "/daemon", "cmd": "exec sleep 7003", "mesolith": {"perAgent": True}},
    {
        "id": "/image",
        "instances": 0,
        "uris": ["http://example.invalid/a.tgz"],
        "constraints": [["hostname", "LIKE", "node-.*"]],
        "env": {"KEY": {"secret": "key"}},
        "secrets": {"key": {"source": "db/password"}},
        "container": {"docker": {"image": "nginx", "network": "BRIDGE", "portMappings": [{"containerPort": 80, "name": "http"}]}},
        "healthChecks": [{"protocol": "MESOS_HTTP", "path": "/health"}],
        "readinessChecks": [{"portName": "http"}],
    },
]
POD = {
    "id": "/pod",
    "containers": [
        {"name": it, "resources": SMALL, "exec": {"command": {"shell": "exec sleep 7004"}}, "endpoints": [{"name": it}]} for it in "ab"
    ],
}
JOBS = [
    {"name": "nightly", "command": "true", "schedule": "0 3 1 1 *", "scheduleTimeZone": "Asia/Tokyo", "owner": "ops", "disabled": True},
    {"name": "child", "command": "echo", "shell": False, "arguments": ["echo", "a b"], "parents": ["nightly"]},
]
FLAGS = ["flags", "--label", "a=b", "--health-command", "true", "--mem", "32", "--", "exec sleep 7005"]
# The fields that describe tasks, which a stored journal no longer has.
STATUS = {"tasksStaged", "tasksRunning", "tasksHealthy", "tasksUnhealthy", "instances"}


def define(user: User) -> None:
    user.apply([SMALL | it for it in APPS])
    user.apply(POD)
    user.apply(JOBS, noun="job")
    user.run("service", "run", *FLAGS)


def canary(user: User, number: int) -> None:
    user.apply(SMALL | {"id": "canary", "cmd": f"exec sleep {number}", "instances": 2, "mesolith": {"canaries": 1}})


def responses(address: str) -> dict:
    paths = ["/v2/apps?embed=mesolith", "/v2/pods?embed=mesolith", "/v2/deployments", "/v2/apps/canary/versions", "/scheduler/jobs"]
    return {it: json.loads(http(address + it)[1]) for it in paths}


def check_contains(later, earlier, path: str = "", ignored: set[str] = frozenset()) -> None:
    """Later releases may add keys."""
    if isinstance(earlier, dict):
        for key in earlier.keys() - ignored:
            check_contains(later[key], earlier[key], f"{path}/{key}", ignored)
    elif isinstance(earlier, list) and earlier:
        assert len(later) == len(earlier), (path, later, earlier)
        for index, (one, other) in enumerate(zip(later, earlier, strict=True)):
            check_contains(one, other, f"{path}/{index}", ignored)
    else:
        assert later == earlier or path.endswith("readinessCheckResults"), (path, later, earlier)


def sleepers() -> dict[int, bytes]:
    found = {}
    for pid in descendants():
        try:
            words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        except OSError:
            continue
        if words[0].endswith(b"sleep") and words[1].startswith(b"70"):
            found[pid] = words[1]
    return found


def run(mesolith: str, _: Random) -> None:
    with Cluster(require_previous(), masters=3, agents=2) as cluster:
        user = User(cluster)
        define(user)
        canary(user, 7006)
        canary(user, 7007)
        gate = user.directory / "gate"
        command = f"[ -e {gate} ] || exec sleep 7008"
        user.run("job", "run", "array", "-d", "--count", "5", "--parallelism", "3", "--mem", "32", "--", command)
        wait("the array to run", lambda: list(sleepers().values()).count(b"7008") == 3)
        processes, before = sleepers(), responses(cluster.masters[user.leader()]["address"])
        assert len(processes) == 14, processes

        # A released master runs what a new leader defines through the typed API.
        cluster.switch("master-1", mesolith)
        check_contains(responses(cluster.lead("master-1")), before)
        new = ["--master", cluster.masters["master-1"]["address"]]
        cli(mesolith, "service", "run", *new, "typed", "-n", "0", "--mem", "32", "--", "exec sleep 7009")
        cli(mesolith, "job", "run", *new, "typed", "--schedule", "0 3 1 1 *", "--mem", "32", "--", "echo typed $CHRONOS_JOB_NAME")
        cluster.lead("master-2")
        user.run("service", "scale", "typed", "1")
        assert "typed typed" in user.run("job", "start", "typed").stdout
        user.run("service", "remove", "typed")
        user.run("job", "remove", "typed")

        for name in ("master-2", "master-3", "agent-1", "agent-2"):
            cluster.switch(name, mesolith)
        wait_for_level(cluster, LATEST_LEVEL)
        for name in cluster.agents:
            wait(f"{name} to register", lambda name=name: Path(cluster.agents[name]["log"]).read_bytes().count(b"registered with the") > 1)
        check_contains(responses(cluster.lead("master-3")), before)
        assert user.show("service", "canary")["state"] == "canary", "the released CLI keeps working"

        cluster.mesolith = mesolith
        define(user)
        assert sleepers() == processes, "no task changed its process, also after the same definitions again"
        assert len(user.show("service", "flags")["versions"]) == 1

        user.run("service", "promote", "canary")
        gate.touch()
        for pid in [pid for pid, number in processes.items() if number == b"7008"]:
            os.kill(pid, 9)
        wait("the array to end", lambda: user.show("job", "array")["runs"][0]["endedAt"])
        assert [user.show("job", "array")["runs"][0][it] for it in ("succeeded", "failed")] == [2, 3]
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)


def run_stored(mesolith: str, _: Random) -> None:
    with Pair(mesolith, 1, 1) as cluster:
        root = Path(cluster.directory)
        subprocess.run(["tar", "-xf", FIXTURE, "--no-same-owner", "-C", root], check=True)
        assert cluster.verify("master")["snapshots_compared"] > 0
        cluster.start("master")
        wait_for_level(cluster, LATEST_LEVEL)
        check_contains(responses(cluster.addresses()[0]), json.loads((root / "responses.json").read_text()), ignored=STATUS)
        user = User(cluster)
        templates = {it: user.show("service", it)["template"] for it in ("prod/db", "prod/api", "image", "pod")}
        assert templates["prod/api"]["containers"][0]["command"] == {"exec": {"program": "sleep", "arguments": ["7002"]}}
        assert templates["prod/db"]["volumes"][0]["size"] == 8 and len(templates["pod"]["containers"]) == 2
        assert templates["image"]["containers"][0]["environment"] == {"KEY": {"secret": "db/password"}}
        assert user.show("job", "nightly")["timeZone"] == "Asia/Tokyo"
        for definition in ([SMALL | it for it in APPS], POD):
            assert user.apply(definition, "--dry-run").stdout == "no changes\n"
        assert user.run("service", "run", "--dry-run", *FLAGS).stdout == "no changes\n"
        cluster.stop()
        cluster.verify("master")


def record(binary: str, archive: str) -> None:
    with Pair(binary, 1, 1) as cluster:
        cluster.start("master")
        cluster.start("agent")
        user = User(cluster)
        define(user)
        canary(user, 7006)
        canary(user, 7007)
        (user.directory / "responses.json").write_text(json.dumps(responses(cluster.addresses()[0])))
        cluster.kill("agent")
        cluster.stop()
        subprocess.run(["tar", "-czSf", archive, "--owner=0", "--group=0", "-C", user.directory, "master", "responses.json"], check=True)


if __name__ == "__main__":
    record(sys.argv[1], os.path.abspath(sys.argv[2]))
