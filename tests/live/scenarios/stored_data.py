"""Starts a master and an agent on data directories that the feature level 1 release (commit d80d0e8) wrote.

To record a fixture for another release, run `python -m scenarios.stored_data BINARY ARCHIVE` in tests/live.
"""

import json
import subprocess
import sys
from pathlib import Path
from random import Random

from cluster import Cluster, free_ports
from stateful import ROLE, Workload, get

FIXTURE = Path(__file__).parent.parent / "fixtures/level-1.tar.gz"
ROWS = f"agent/volumes/roles/{ROLE}/rows/table"


class Pair(Cluster):
    """One master and one agent whose flags do not depend on the machine. The caller starts them."""

    def launch(self) -> None:
        port = free_ports(2)
        small_files = ["--journal-segment-bytes", "2000", "--journal-snapshot-bytes", "2000"]
        resources = ["--resources", "cpus:2;mem:1024;disk:1024;ports:[31000-31010]", "--reconfiguration-policy", "any"]
        self.define("master", port, "--hostname", "localhost", *small_files)
        self.define("agent", port + 1, "--hostname", "localhost", "--master", f"127.0.0.1:{port}", *resources)

    def start_both(self) -> None:
        self.start("master")
        self.wait_leader()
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
    cluster.wait_leader()
    assert cluster.quorum("show")["feature_level"] == 1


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
