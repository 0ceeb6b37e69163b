"""Upgrades with running tasks: a rolling one from MESOLITH_PREVIOUS, and one with a full stop from MESOLITH_OLDER."""

import subprocess
from pathlib import Path
from random import Random

from cluster import Cluster, free_ports, wait
from released.versions import LATEST_LEVEL, PREVIOUS_LEVEL, require_older, require_previous
from stateful import Workload, wait_for_log

from .restore import copy_masters, restore_masters
from .stored_data import wait_for_level

HOLD = f"--max-feature-level={PREVIOUS_LEVEL}"


def run(mesolith: str, rng: Random) -> None:
    previous = require_previous()
    with Cluster(previous, masters=3, agents=2) as cluster:
        cluster.mesolith = mesolith
        with Workload(cluster, rng) as work:
            client = work.framework()
            work.start("all-old", client, "agent-1")
            backup = copy_masters(cluster)
            cluster.switch("agent-2", mesolith)
            work.start("new-agent", client, "agent-2")

            # An old master follows a new leader, and takes over from it.
            for name in ("master-1", "master-2"):
                cluster.switch(name, mesolith)
            cluster.lead("master-1")
            work.start("new-leader", client, "agent-1")
            wait_for_log(cluster, "master-1", f"supports only level {PREVIOUS_LEVEL}")
            cluster.lead("master-3")
            work.start("old-leader", client, "agent-2")

            # While one master holds the level, every daemon can be rolled back.
            cluster.masters["master-3"]["command"].append(HOLD)
            cluster.switch("master-3", mesolith)
            work.start("held", client, "agent-2")
            assert cluster.quorum("show")["feature_level"] == PREVIOUS_LEVEL
            for name in (*cluster.masters, "agent-2"):
                cluster.switch(name, previous)
            work.start("rolled-back", client, "agent-2")
            work.check()

            cluster.masters["master-3"]["command"].remove(HOLD)
            for name in (*cluster.masters, "agent-2"):
                cluster.switch(name, mesolith)
            wait_for_level(cluster, LATEST_LEVEL)
            work.start("old-agent", client, "agent-1")
            work.check()
            check_old_master_is_rejected(cluster, previous)

            # New masters open the old ones' copy, and adopt the tasks and volumes of both agents.
            restore_masters(cluster, backup)
            work.check()
            cluster.switch("agent-1", mesolith)
            work.check()
            work.finish_all()
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)


def failed_start(cluster: Cluster, master: str, binary: str) -> str:
    """Starts a stopped master with another binary, which must exit. Returns its errors."""
    result = subprocess.run([binary, *cluster.masters[master]["command"][1:]], capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode != 0, result
    return result.stderr


def check_old_master_is_rejected(cluster: Cluster, previous: str) -> None:
    cluster.wait_equal()
    cluster.kill("master-2")
    errors = failed_start(cluster, "master-2", previous)
    assert f"has journal format {LATEST_LEVEL + 1};" in errors, errors
    cluster.start("master-2")

    port = free_ports(1)
    flags = ["--join", "--ip", "127.0.0.1", "--port", str(port), "--work-dir", f"{cluster.directory}/joining"]
    cluster.started.append(subprocess.Popen([previous, "master", *flags], stderr=subprocess.DEVNULL))
    reason = f"supports feature level {PREVIOUS_LEVEL}"
    wait("the join to be rejected", lambda: reason in cluster.cli("quorum", "add", f"127.0.0.1:{port}", check=False).stderr)
    assert len(cluster.quorum("show")["members"]) == 3


def run_older(mesolith: str, rng: Random) -> None:
    """A rolling upgrade is refused and changes nothing. After a full stop, the new daemons take over the tasks."""
    with Cluster(require_older(), masters=3, agents=1) as cluster:
        with Workload(cluster, rng) as work:
            client = work.framework()
            work.start("before", client, "agent-1")
            cluster.wait_equal()
            cluster.kill("master-1")
            identity = Path(cluster.masters["master-1"]["work_dir"], "identity")
            before, errors = identity.read_bytes(), failed_start(cluster, "master-1", mesolith)
            assert "upgrade all masters to the previous release first" in errors and identity.read_bytes() == before, errors
            cluster.start("master-1")
            cluster.wait_equal()
            cluster.lead("master-1")
            work.start("refused", client, "agent-1", grouped=True)

            for name, member in cluster.masters.items():
                cluster.kill(name)
                member["command"][0] = cluster.mesolith = mesolith
            for name in cluster.masters:
                cluster.start(name)
            wait_for_level(cluster, LATEST_LEVEL)
            # The old agent is rejected, and keeps its tasks.
            wait_for_log(cluster, "agent-1", "the agent is older than release")
            work.check_data()
            cluster.switch("agent-1", mesolith)
            work.check()
            work.start("after", client, "agent-1")
            work.finish_all()
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)
