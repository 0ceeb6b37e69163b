"""Starts masters and an agent on the directories that both releases 0.1.0 left in a power failure.

The early one (d80d0e8) has one master, at feature level 1. The other (1b0bbde3) has three at level 3, and a backup.
To record another release, run `python -m scenarios.stored_data BINARY ARCHIVE` in tests/live.
"""

import json
import subprocess
import sys
from pathlib import Path
from random import Random

from cluster import Cluster, free_ports, wait
from released.versions import LATEST_LEVEL, PREVIOUS_LEVEL
from stateful import ROLE, Workload, get

FIXTURES = Path(__file__).parent.parent / "fixtures"
ROWS = f"agent/volumes/roles/{ROLE}/rows/table"
MASTER_FLAGS = ["--journal-segment-bytes", "2000", "--journal-snapshot-bytes", "2000"]
AGENT_FLAGS = ["--hostname", "localhost", "--resources", "cpus:2;mem:1024;disk:1024;ports:[31000-31010]", "--reconfiguration-policy", "any"]


class Pair(Cluster):
    """One master and one agent whose flags do not depend on the machine. The caller starts them."""

    def launch(self) -> None:
        port = free_ports(2)
        self.define("master", port, "--hostname", "localhost", *MASTER_FLAGS)
        self.define("agent", port + 1, "--master", f"127.0.0.1:{port}", *AGENT_FLAGS)


class Quorum(Cluster):
    """Like `Pair`, with three masters. Their journals have their addresses, so those are the same in every run."""

    IPS, PORT = ("127.0.77.1", "127.0.77.2", "127.0.77.3"), 30050

    def launch(self) -> None:
        masters = ",".join(f"{ip}:{self.PORT}" for ip in self.IPS)
        for number, ip in enumerate(self.IPS, 1):
            self.define(f"master-{number}", self.PORT, "--masters", masters, "--hostname", ip, *MASTER_FLAGS, ip=ip)
        self.define("agent", free_ports(1), "--master", masters, *AGENT_FLAGS)


def run(mesolith: str, rng: Random) -> None:
    with Pair(mesolith, 1, 1) as cluster:
        check_single_master(cluster, rng)
    with Pair(mesolith, 1, 1) as cluster:
        check_level_can_be_held(cluster)
    with Quorum(mesolith, 3, 1) as cluster:
        check_absent_member(cluster, rng)
    for fixture, directory in (("level-1", "master"), ("level-3", "backup")):
        with Pair(mesolith, 1, 1) as cluster:
            check_restore(cluster, fixture, directory)


def unpack(cluster: Cluster, fixture: str) -> None:
    subprocess.run(["tar", "-xf", FIXTURES / f"{fixture}.tar.gz", "--no-same-owner", "-C", cluster.directory], check=True)


def summary(cluster: Cluster) -> dict:
    address = cluster.masters[cluster.wait_leader()]["address"]
    state = get(address, "/state")
    return {
        "agents": {it["id"]: it["reserved_resources_full"] for it in get(address, "/slaves")["slaves"]},
        "tasks": {it["id"]: sorted(task["id"] for task in it["tasks"] + it["completed_tasks"]) for it in state["frameworks"]},
    }


def events(cluster: Cluster, master: str) -> list[dict]:
    """Returns the stored events. The last ones before a power failure may not be known to be committed yet."""
    return [event | {"committed": None} for event in cluster.journal(master) if event["event"] != "JournalBlank"]


def wait_for_level(cluster: Cluster, level: int) -> None:
    wait(f"feature level {level}", lambda: cluster.quorum("show")["feature_level"] == level)


def check_content(cluster: Cluster, rng: Random) -> None:
    """The stored agent returns with its volumes, the masters know the stored tasks, and a new task runs."""
    root = Path(cluster.directory)
    cluster.wait_leader()
    cluster.start("agent")
    with Workload(cluster, rng) as work:
        work.agent_id("agent")
        assert summary(cluster) == json.loads((root / "summary.json").read_text())
        work.start("new", work.framework(), "agent")
        work.finish("new")
    cluster.kill("agent")
    assert (root / ROWS).read_text() == "stored rows\n"


def check_journal(cluster: Cluster, master: str, recorded: list[dict]) -> None:
    """The stored events are unchanged, and the first leader has raised the level in the entry of its election."""
    assert cluster.verify(master)["snapshots_compared"] > 0
    found = events(cluster, master)
    assert found[: len(recorded)] == recorded
    elected, raised = found[len(recorded) :][:2]
    assert (elected["event"], raised["event"]) == ("LeaderElected", "FeatureLevelRaised"), (elected, raised)
    assert raised["index"] == elected["index"] and raised["feature_level"] >= PREVIOUS_LEVEL, (elected, raised)
    assert "EpochStarted" in {event["event"] for event in found} and "AgentAdopted" not in {event["event"] for event in found}


def check_single_master(cluster: Pair, rng: Random) -> None:
    unpack(cluster, "level-1")
    cluster.verify("master")
    recorded = events(cluster, "master")
    cluster.start("master")
    wait_for_level(cluster, LATEST_LEVEL)
    check_content(cluster, rng)
    cluster.stop()
    check_journal(cluster, "master", recorded)


def check_level_can_be_held(cluster: Pair) -> None:
    """`--max-feature-level` accepts the level of the previous release, and no lower one."""
    unpack(cluster, "level-1")
    command = cluster.masters["master"]["command"]
    lower = [*command, f"--max-feature-level={PREVIOUS_LEVEL - 1}"]
    rejected = subprocess.run(lower, capture_output=True, text=True, timeout=60, check=False)
    assert rejected.returncode != 0 and "max-feature-level" in rejected.stderr, rejected
    command.append(f"--max-feature-level={PREVIOUS_LEVEL}")
    cluster.start("master")
    cluster.wait_leader()
    assert cluster.quorum("show")["feature_level"] == PREVIOUS_LEVEL


def check_absent_member(cluster: Quorum, rng: Random) -> None:
    """Two of three masters serve at the previous release's level. The third then catches up, and the level rises."""
    unpack(cluster, "level-3")
    for name in cluster.masters:
        cluster.verify(name)
    recorded = max((events(cluster, name) for name in cluster.masters), key=len)
    *present, absent = cluster.masters
    for name in present:
        cluster.start(name)
    check_content(cluster, rng)
    assert cluster.quorum("show")["feature_level"] == PREVIOUS_LEVEL
    cluster.start(absent)
    wait_for_level(cluster, LATEST_LEVEL)
    cluster.wait_equal()
    cluster.stop()
    for name in cluster.masters:
        check_journal(cluster, name, recorded)


def check_restore(cluster: Pair, fixture: str, directory: str) -> None:
    """A backup, or the copy of a master's directory, becomes a cluster at the latest level."""
    unpack(cluster, fixture)
    root, master = Path(cluster.directory), cluster.masters["master"]
    backup = (root / directory).rename(root / "saved")
    cluster.cli("replay", "verify", backup)
    cluster.cli("backup", "restore", backup, "--work-dir", master["work_dir"], "--address", master["address"])
    cluster.start("master")
    wait_for_level(cluster, LATEST_LEVEL)
    cluster.start("agent")
    stored = json.loads((root / "summary.json").read_text())
    wait("the stored agent with its volumes, and the stored tasks", lambda: summary(cluster) == stored)
    cluster.stop()
    assert (root / ROWS).read_text() == "stored rows\n"
    cluster.verify("master")


def record(mesolith: str, archive: str) -> None:
    """Records two volumes, a finished task and a running task, as a power failure would leave them."""
    with Quorum(mesolith, 3, 1) as cluster, Workload(cluster, Random(0)) as work:
        root = Path(cluster.directory)
        for name in cluster.masters | cluster.agents:
            cluster.start(name)
        cluster.wait_leader()
        client = work.framework()
        work.start("rows", client, "agent")
        work.finish("rows")
        work.start("running", client, "agent", grouped=True)
        (root / "summary.json").write_text(json.dumps(summary(cluster)))
        cluster.cli("backup", "create", root / "backup")
        cluster.wait_equal()
        for name in cluster.masters | cluster.agents:
            cluster.kill(name)
        client.stop(failover=True)
        for file in root.glob("agent/volumes/roles/*/*/*"):
            file.unlink()
        (root / ROWS).write_text("stored rows\n")
        names = ["summary.json", *cluster.masters, "backup", "agent/meta", "agent/volumes"]
        subprocess.run(["tar", "-czSf", archive, "-C", root, *names], check=True)


if __name__ == "__main__":
    record(*sys.argv[1:])
