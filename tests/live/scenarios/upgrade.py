"""A rolling upgrade, with running tasks, from the feature level 1 binary that MESOLITH_PREVIOUS names."""

import os
import subprocess
from random import Random
from unittest import SkipTest

from cluster import Cluster, free_ports, wait
from stateful import Workload, wait_for_log

from .restore import copy_masters, restore_masters

PREVIOUS = os.environ.get("MESOLITH_PREVIOUS")


def run(mesolith: str, rng: Random) -> None:
    if not PREVIOUS:
        raise SkipTest("needs MESOLITH_PREVIOUS, the path of the previous release's binary")
    with Cluster(PREVIOUS, masters=3, agents=2) as cluster:
        cluster.mesolith = mesolith
        with Workload(cluster, rng) as work:
            client = work.framework()
            work.start("all-old", client, "agent-1")
            backup = copy_masters(cluster)
            cluster.switch("agent-2", mesolith)
            work.start("new-agent", client, "agent-2")

            # An old master follows a new leader and takes over from it, and a new master can be rolled back.
            for name in ("master-1", "master-2"):
                cluster.switch(name, mesolith)
            cluster.lead("master-1")
            work.start("new-leader", client, "agent-1")
            wait_for_log(cluster, "master-1", "supports only level 1")
            cluster.lead("master-3")
            cluster.switch("master-1", PREVIOUS)
            work.start("old-leader", client, "agent-2")
            assert not is_raised(cluster, "master-1")

            for name in ("master-1", "master-3"):
                cluster.switch(name, mesolith)
            wait("the feature level to rise", lambda: all(is_raised(cluster, name) for name in cluster.masters))
            cluster.lead("master-3")
            work.start("old-agent", client, "agent-1")
            work.check()
            check_old_master_is_rejected(work)

            # An old agent cannot be adopted. It keeps its tasks and volumes until it is upgraded.
            restore_masters(cluster, backup)
            wait_for_log(cluster, "agent-1", "upgrade this agent")
            work.check_data()
            cluster.switch("agent-1", mesolith)
            work.check()
            work.finish_all()
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)


def is_raised(cluster: Cluster, master: str) -> bool:
    return any(event["event"] == "FeatureLevelRaised" for event in cluster.journal(master))


def check_old_master_is_rejected(work: Workload) -> None:
    cluster = work.cluster
    journal_format = cluster.quorum("show")["feature_level"] + 1
    cluster.kill("master-2")
    downgraded = subprocess.run(
        [PREVIOUS, *cluster.masters["master-2"]["command"][1:]], capture_output=True, text=True, timeout=60, check=False
    )
    assert downgraded.returncode != 0 and f"has journal format {journal_format};" in downgraded.stderr, downgraded.stderr
    cluster.start("master-2")

    port = free_ports(1)
    flags = ["--join", "--ip", "127.0.0.1", "--port", str(port), "--work-dir", f"{cluster.directory}/joining"]
    cluster.started.append(subprocess.Popen([PREVIOUS, "master", *flags], stderr=subprocess.DEVNULL))
    add = [cluster.mesolith, "quorum", "add", f"127.0.0.1:{port}", "--master", ",".join(cluster.addresses())]
    wait(
        "the join to be rejected",
        lambda: "supports feature level 1" in subprocess.run(add, capture_output=True, text=True, check=False).stderr,
    )
    assert len(cluster.quorum("show")["members"]) == 3
