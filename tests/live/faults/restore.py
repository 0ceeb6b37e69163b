"""The last fault of a run: all masters are lost, and restored from a backup that predates every other fault."""

import subprocess
from pathlib import Path
from random import Random

from stateful import Workload

from .cluster import FragileCluster


def take_backup(cluster: FragileCluster) -> str:
    backup = cluster.path("backup")
    command = [cluster.mesolith, "backup", "create", backup, "--master", ",".join(cluster.addresses())]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return backup


def check_restore(cluster: FragileCluster, backup: str, rng: Random) -> None:
    """Restarts the stopped cluster, runs a stateful task on each agent, and checks that they survive the restore."""
    for name in cluster.masters | cluster.agents:
        cluster.start(name)
    cluster.wait_leader()
    with Workload(cluster, rng) as work:
        client = work.framework()
        for agent in cluster.agents:
            work.start(f"on-{agent}", client, agent, grouped=rng.random() < 0.5)
        restore(cluster, backup)
        work.check()
        work.finish_all()
    cluster.wait_equal()
    cluster.stop()
    for name in cluster.masters:
        cluster.verify(name)
    print(f"  restored from backup: {len(work.services)} tasks and their volumes adopted", flush=True)


def restore(cluster: FragileCluster, backup: str) -> None:
    for name in cluster.masters:
        cluster.kill(name)
        for file in Path(cluster.path(name)).iterdir():
            file.unlink()
    first, *others = cluster.masters
    target = ["--work-dir", cluster.path(first), "--address", cluster.masters[first]["address"]]
    subprocess.run([cluster.mesolith, "backup", "restore", backup, *target], check=True, stdout=subprocess.DEVNULL)
    cluster.start(first)
    for name in others:
        member = cluster.masters[name]
        if "--join" not in member["command"]:
            member["command"].append("--join")
        cluster.start(name)
        cluster.quorum("add", member["address"])
