"""Starts a master and an agent on data directories that the feature level 1 release (commit d80d0e8) wrote.

To record a fixture for another release, run `python -m scenarios.stored_data BINARY ARCHIVE` in tests/live.
"""

import ctypes
import json
import subprocess
import sys
from pathlib import Path
from random import Random
from typing import Self

from cluster import PR_SET_CHILD_SUBREAPER, Cluster, free_ports
from faults.cluster import wait
from stateful import ROLE, Workload, get

FIXTURE = Path(__file__).parent.parent / "fixtures/level-1.tar.gz"
ROWS = f"agent/volumes/roles/{ROLE}/rows/table"


class Pair(Cluster):
    """One master and one agent whose flags do not depend on the machine. The caller starts them."""

    def __enter__(self) -> Self:
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        port = free_ports(2)
        small_files = ["--journal-segment-bytes", "2000", "--journal-snapshot-bytes", "2000"]
        resources = ["--resources", "cpus:2;mem:1024;disk:1024;ports:[31000-31010]", "--reconfiguration-policy", "any"]
        self.masters = self._member("master", port, small_files)
        self.agents = self._member("agent", port + 1, ["--master", f"127.0.0.1:{port}", *resources])
        return self

    def _member(self, name: str, port: int, flags: list[str]) -> dict:
        work_dir = f"{self.directory}/{name}"
        command = [self.mesolith, name, "--ip", "127.0.0.1", "--hostname", "localhost", "--port", str(port), "--work-dir", work_dir]
        return {name: {"command": command + flags, "address": f"127.0.0.1:{port}", "work_dir": work_dir, "log": f"{work_dir}.log"}}

    def start_both(self) -> None:
        self.start("master")
        wait("a leader", self.leader)
        self.start("agent")

    def summary(self) -> dict:
        state = get(self.addresses()[0], "/state")
        return {
            "agents": {it["id"]: it["reserved_resources_full"] for it in get(self.addresses()[0], "/slaves")["slaves"]},
            "tasks": {it["id"]: sorted(task["id"] for task in it["tasks"] + it["completed_tasks"]) for it in state["frameworks"]},
        }


def run(mesolith: str, rng: Random) -> None:
    with Pair(mesolith, 1, 1) as cluster:
        root = Path(cluster.directory)
        subprocess.run(["tar", "-xf", FIXTURE, "--no-same-owner", "-C", root], check=True)
        cluster.verify("master")
        recorded = [event["event"] for event in cluster.journal("master") if event["event"] != "JournalBlank"]
        cluster.start_both()
        with Workload(cluster, rng) as work:
            work.agent_id("agent")
            assert cluster.summary() == json.loads((root / "summary.json").read_text())
            work.start("new", work.framework(), "agent")
            work.finish("new")
        cluster.kill("agent")
        cluster.stop()
        assert (root / ROWS).read_text() == "stored rows\n"
        cluster.verify("master")
        events = [event["event"] for event in cluster.journal("master") if event["event"] != "JournalBlank"]
        assert events[: len(recorded) + 3] == [*recorded, "LeaderElected", "FeatureLevelRaised", "EpochStarted"], events
        assert "AgentAdopted" not in events
    with Pair(mesolith, 1, 1) as cluster:
        check_level_can_be_held(cluster)


def check_level_can_be_held(cluster: Pair) -> None:
    cluster.masters["master"]["command"].append("--max-feature-level=1")
    cluster.start("master")
    wait("a leader", cluster.leader)
    shown = subprocess.check_output([cluster.mesolith, "quorum", "show", "--json", "--master", cluster.addresses()[0]])
    assert json.loads(shown)["feature_level"] == 1


def record(mesolith: str, archive: str) -> None:
    """Records two volumes, a finished task and a running task, as a power failure would leave them."""
    with Pair(mesolith, 1, 1) as cluster, Workload(cluster, Random(0)) as work:
        root = Path(cluster.directory)
        cluster.start_both()
        client = work.framework()
        work.start("rows", client, "agent")
        work.finish("rows")
        work.start("running", client, "agent", grouped=True)
        (root / "summary.json").write_text(json.dumps(cluster.summary()))
        cluster.kill("master")
        cluster.kill("agent")
        client.stop(failover=True)
        for file in root.glob("agent/volumes/roles/*/*/*"):
            file.unlink()
        (root / ROWS).write_text("stored rows\n")
        subprocess.run(["tar", "-czSf", archive, "-C", root, "summary.json", "master", "agent/meta", "agent/volumes"], check=True)


if __name__ == "__main__":
    record(*sys.argv[1:])
