"""Measures v0 with mesos-go: failover through ZooKeeper, and task throughput compared with v1."""

import argparse
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import Cluster
from drivers import CREDENTIAL, Scheduler, authenticated_cluster, eventually, go_client

# mesos-go's detector pauses for up to a second after each change, and the restarted master must catch up.
SETTLE_SECONDS = 3


def failover(mesolith: str, kills: int) -> None:
    """Times kill -9 of the leader until the scheduler has authenticated and registered with the next one."""
    seconds = []
    with authenticated_cluster(mesolith, MESOLITH_V0_TRUST_CLIENT_HOSTS="true") as (cluster, url):
        scheduler = Scheduler(cluster, go_client(), "v0", url, *CREDENTIAL)
        scheduler.expect(event="registered")
        for _ in range(kills):
            time.sleep(SETTLE_SECONDS)
            leader = eventually("a leader", cluster.leader)
            start = time.monotonic()
            cluster.kill(leader)
            seconds.append(scheduler.expect(after=start, event="registered")["time"] - start)
            cluster.start(leader)
    print(f"leader kill to registered on zk://: p50 {statistics.median(seconds):.3f} s, max {max(seconds):.3f} s, {kills} kills")


def throughput(mesolith: str, mode: str, tasks: int) -> float:
    """Returns finished tasks per second. Tasks finish at once in a running executor, so process startup is excluded."""
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        scheduler = Scheduler(cluster, go_client(), mode, cluster.member(eventually("a leader", cluster.leader))["address"])
        scheduler.launch("warm-up", "TASK_RUNNING", data="")
        start = time.monotonic()
        for number in range(tasks):
            scheduler.send("launch", id=f"task-{number}", data="/")
        scheduler.send("revive")
        finished: dict[str, float] = {}
        while len(finished) < tasks:
            event = eventually("the next update", lambda: scheduler.events).pop()
            if event.get("state") == "TASK_FINISHED":
                finished[event["id"]] = event["time"]
        return tasks / (max(finished.values()) - start)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", help="path of the binary")
    parser.add_argument("--kills", type=int, default=11, help="number of leader kills")
    parser.add_argument("--tasks", type=int, default=10_000, help="tasks per throughput run")
    parser.add_argument("--runs", type=int, default=3, help="throughput runs per protocol, alternating")
    arguments = parser.parse_args()
    mesolith = str(Path(arguments.mesolith).resolve())
    failover(mesolith, arguments.kills)
    runs = [[throughput(mesolith, mode, arguments.tasks) for mode in ("v0", "protobuf")] for _ in range(arguments.runs)]
    v0, v1 = (statistics.median(rates) for rates in zip(*runs, strict=True))
    print(f"throughput: v0 {v0:.0f} tasks/s, v1 {v1:.0f} tasks/s, ratio {v0 / v1:.2f}, median of {arguments.runs} runs")


if __name__ == "__main__":
    main()
