"""A rolling upgrade, with running tasks, from the feature level 1 binary that MESOLITH_PREVIOUS names."""

import json
import os
import subprocess
from random import Random
from unittest import SkipTest

from cluster import Cluster, free_ports
from faults.cluster import common_index, wait
from stateful import Workload, get, wait_for_log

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
            switch(work, "agent-2", mesolith)
            work.start("new-agent", client, "agent-2")

            # An old master follows a new leader and takes over from it, and a new master can be rolled back.
            for name in ("master-1", "master-2"):
                switch(work, name, mesolith)
            transfer(work, "master-1")
            work.start("new-leader", client, "agent-1")
            wait_for_log(cluster, "master-1", "supports only level 1")
            transfer(work, "master-3")
            switch(work, "master-1", PREVIOUS)
            work.start("old-leader", client, "agent-2")
            assert not is_raised(cluster, "master-1")

            for name in ("master-1", "master-3"):
                switch(work, name, mesolith)
            wait("the feature level to rise", lambda: all(is_raised(cluster, name) for name in cluster.masters))
            transfer(work, "master-3")
            work.start("old-agent", client, "agent-1")
            work.check()
            check_old_master_is_rejected(work)

            # An old agent cannot be adopted. It keeps its tasks and volumes until it is upgraded.
            restore_masters(cluster, backup)
            wait_for_log(cluster, "agent-1", "upgrade this agent")
            work.check_data()
            switch(work, "agent-1", mesolith)
            work.check()
            work.finish_all()
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)


def is_raised(cluster: Cluster, master: str) -> bool:
    return any(event["event"] == "FeatureLevelRaised" for event in cluster.journal(master))


def quorum(work: Workload) -> dict | None:
    try:
        return json.loads(work.cli("quorum", "show", "--json"))
    except subprocess.CalledProcessError:
        return None


def switch(work: Workload, name: str, binary: str) -> None:
    """Restarts a member with another binary, and waits for the masters to catch up."""
    work.cluster.kill(name)
    work.cluster.member(name)["command"][0] = binary
    work.cluster.start(name)
    wait(f"{name} to start", lambda: get(work.cluster.member(name)["address"], "/version"))
    wait("the masters to catch up", lambda: common_index(quorum(work)))


def transfer(work: Workload, name: str) -> None:
    members = wait("the quorum", lambda: quorum(work))["members"]
    work.cli("quorum", "transfer", next(str(it["node"]) for it in members if it["address"] == work.cluster.masters[name]["address"]))


def check_old_master_is_rejected(work: Workload) -> None:
    cluster = work.cluster
    journal_format = wait("the quorum", lambda: quorum(work))["feature_level"] + 1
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
    assert len(wait("the quorum", lambda: quorum(work))["members"]) == 3
