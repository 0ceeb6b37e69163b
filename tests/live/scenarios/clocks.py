"""Masters whose clocks are 30 days wrong: in a quorum, alone, and after the journal has already moved ahead."""

import json
import time
from datetime import datetime
from pathlib import Path
from random import Random

from cluster import wait
from conditions import ConditionedCluster
from stateful import Workload, wait_for_log

MONTH = 30 * 86_400
# Generous bound on the difference between a correct timestamp and this process's clock.
CORRECT_SECONDS = 600
QUICK_PINGS = ["--agent-ping-timeout=1secs", "--max-agent-ping-timeouts=3", "--agent-reregister-timeout=10secs"]


def run(mesolith: str, rng: Random) -> None:
    one_wrong_clock(mesolith, rng)
    single_master(mesolith, rng)


def metric(cluster: ConditionedCluster, name: str, key: str) -> float:
    status, body = cluster.request(name, "/metrics/snapshot")
    return json.loads(body)[key] if status == 200 else 0.0


def journal_error(cluster: ConditionedCluster) -> float:
    """Writes an entry, and returns by how many seconds its timestamp is ahead."""
    weights = [{"role": f"r{time.monotonic_ns()}", "weight": 2}]
    wait("a write", lambda: cluster.request(cluster.wait_leader(), "/weights", "PUT", weights)[0] == 200)
    entry = cluster.journal(cluster.wait_leader())[-1]
    return datetime.fromisoformat(entry["time"]).timestamp() - time.time()


def make_unreachable(cluster: ConditionedCluster) -> None:
    cluster.kill("agent-1")
    wait("an unreachable agent", lambda: metric(cluster, cluster.wait_leader(), "master/slaves_unreachable") == 1)


def restart(cluster: ConditionedCluster, name: str) -> None:
    cluster.kill(name)
    cluster.start(name)
    cluster.wait_ready()


def one_wrong_clock(mesolith: str, rng: Random) -> None:
    with ConditionedCluster(mesolith, 3, 1, QUICK_PINGS) as cluster, Workload(cluster, rng) as work:
        work.start("kept", work.framework(), "agent-1")
        make_unreachable(cluster)
        for offset in (MONTH, -MONTH):
            leader = cluster.wait_leader()
            wrong = min(cluster.masters.keys() - {leader})
            cluster.set_clock(wrong, offset)
            if offset < 0:
                # As after a reboot, this master has only its peers to compare with.
                Path(cluster.path(wrong), "clock").unlink()
                restart(cluster, wrong)
            wait("the skew metric", lambda it=wrong, by=offset: abs(metric(cluster, it, "journal/clock_skew_secs") - by) < 60)
            wait_for_log(cluster, leader, "clock differs from the cluster's time")
            members = {it["address"]: it["node"] for it in cluster.quorum("show")["members"]}
            cluster.quorum("transfer", str(members[cluster.masters[wrong]["address"]]))
            wait("the transfer", lambda it=wrong: cluster.leader() == it)
            assert abs(journal_error(cluster)) < CORRECT_SECONDS
            assert "mesolith_journal_clock_skew_seconds " in cluster.request(wrong, "/metrics/prometheus")[1]
            cluster.set_clock(wrong, 0)
            wait_for_log(cluster, wrong, "clock agrees with the cluster again")
        cluster.start("agent-1")
        work.check()


def single_master(mesolith: str, rng: Random) -> None:
    name = "master-1"
    with ConditionedCluster(mesolith, 1, 1, QUICK_PINGS) as cluster, Workload(cluster, rng) as work:
        work.start("kept", work.framework(), "agent-1")
        make_unreachable(cluster)
        for offset in (MONTH, -MONTH):
            cluster.set_clock(name, offset)
            restart(cluster, name)
            assert abs(journal_error(cluster)) < CORRECT_SECONDS
        # After a reboot, a wrong clock is indistinguishable from a long outage.
        cluster.set_clock(name, MONTH)
        Path(cluster.path(name), "clock").unlink()
        restart(cluster, name)
        assert abs(journal_error(cluster) - MONTH) < CORRECT_SECONDS
        cluster.start("agent-1")
        work.check()
        cluster.set_clock(name, 0)
        Path(cluster.path(name), "clock").unlink()
        restart(cluster, name)
        wait_for_log(cluster, name, "runs at half speed")
        ahead = journal_error(cluster)
        assert abs(metric(cluster, name, "journal/time_ahead_secs") - ahead) < CORRECT_SECONDS
        wait("the journal's time to converge", lambda: journal_error(cluster) < ahead - 2)
        work.finish_all()
        cluster.verify(name)
