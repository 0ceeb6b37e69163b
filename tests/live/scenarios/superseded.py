"""The old majority is started again after `quorum recover`."""

import json
from pathlib import Path
from random import Random

from cluster import wait
from conditions import ConditionedCluster
from stateful import Workload, wait_for_log

SURVIVOR, OLD = "master-1", ["master-2", "master-3"]


def run(mesolith: str, rng: Random) -> None:
    with ConditionedCluster(mesolith, 3, 1) as cluster, Workload(cluster, rng) as work:
        work.start("kept", work.framework(), "agent-1")
        recover(cluster)
        work.check()
        wait("the agent to record the recovery", Path(cluster.path("agent-1"), "meta/master-recovery").exists)

        # The old masters cannot reach the recovered one, so only the agent knows about it.
        cluster.kill(SURVIVOR)
        cluster.kill("agent-1")
        for name in [*OLD, "agent-1"]:
            cluster.start(name)
        wait_for_log(cluster, "agent-1", "was superseded")
        assert json.loads(cluster.request(cluster.wait_leader(), "/metrics/snapshot")[1])["master/slaves_connected"] == 0

        cluster.start(SURVIVOR)
        check_old_masters_stop(cluster)
        work.check()
        cluster.kill(SURVIVOR)
        assert cluster.start(OLD[0]).wait(60) != 0, "a superseded directory stays unusable"
    with_authentication(mesolith)


def with_authentication(mesolith: str) -> None:
    """Without --credential, the recovered master rejects all Raft messages of the old ones."""
    credentials = json.dumps({"credentials": [{"principal": "agent", "secret": "s"}]})
    with ConditionedCluster(mesolith, 3, 0) as cluster:
        Path(cluster.path("credentials")).write_text(credentials)
        for member in cluster.masters.values():
            member["command"] += ["--authenticate-agents", "--credentials", cluster.path("credentials")]
        recover(cluster)
        for name in OLD:
            cluster.start(name)
        check_old_masters_stop(cluster)


def recover(cluster: ConditionedCluster) -> None:
    cluster.wait_equal()
    for name in cluster.masters:
        cluster.kill(name)
    cluster.cli("quorum", "recover", "--work-dir", cluster.path(SURVIVOR), "--address", cluster.masters[SURVIVOR]["address"])
    cluster.start(SURVIVOR)
    cluster.wait_ready()


def check_old_masters_stop(cluster: ConditionedCluster) -> None:
    for name in OLD:
        assert cluster.masters[name]["process"].wait(60) != 0
        cluster.masters[name]["pid"] = None
        assert f"superseded: the master at {cluster.masters[SURVIVOR]['address']}" in cluster.log(name)
    cluster.wait_ready()
