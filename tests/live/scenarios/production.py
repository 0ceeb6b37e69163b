"""Stateful tasks run on three masters through latency, a slow disk, a full disk and a restore from an old backup."""

from random import Random

from conditions import ConditionedCluster
from stateful import Workload


def run(mesolith: str, rng: Random) -> None:
    with ConditionedCluster(mesolith, masters=3, agents=2, disk_bytes=64 << 20) as cluster:
        with Workload(cluster, rng) as work:
            early = work.framework()
            work.start("before-backup", early, "agent-1")
            work.start("finished", early, "agent-2")
            backup = cluster.backup()
            work.finish("finished")

            cluster.set_round_trip(300)
            work.start("latency", early, "agent-2")
            cluster.set_round_trip(0)

            cluster.set_fsync_delay(500)
            work.start("slow-disk", early, "agent-1", grouped=True)
            cluster.set_fsync_delay(0)

            full, late = cluster.wait_leader(), work.framework()
            cluster.fill_disk(full)
            work.start("full-disk", late, "agent-2")
            cluster.free_disk(full)
            work.check()

            cluster.restore(backup)
            work.check()
            work.start("after-restore", late, "agent-1")
            work.finish_all()
        cluster.wait_equal()
        cluster.stop()
        for name in cluster.masters:
            cluster.verify(name)
            adopted = {event["task_id"] for event in cluster.journal(name) if event["event"] == "TaskAdopted"}
            assert adopted == {"latency", "slow-disk", "full-disk"}, adopted
