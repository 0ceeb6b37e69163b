"""Third-party drivers keep their tasks through kill -9 of the leader, and v0 executors through kill -9 of the agent."""

import json
import os
import random
import time
import urllib.request
from pathlib import Path

from cluster import Cluster
from drivers import CREDENTIAL, HERE, Scheduler, authenticated_cluster, eventually, go_client

LIBRARY = "/opt/example/libmesos.so"


def run_go_v0(mesolith: str, rng: random.Random) -> None:
    client = go_client()
    with authenticated_cluster(mesolith, MESOS_NATIVE_JAVA_LIBRARY=LIBRARY, MESOLITH_V0_TRUST_CLIENT_HOSTS="true") as (cluster, url):
        check_v0(cluster, Scheduler(cluster, client, "v0", url, *CREDENTIAL))


def run_go_v1(mesolith: str, rng: random.Random) -> None:
    client = go_client()
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        schedulers = [Scheduler(cluster, client, encoding, ",".join(cluster.addresses())) for encoding in ("json", "protobuf")]
        check_leader_kill(cluster, schedulers)
        check_teardown(cluster, schedulers)


def run_native(mesolith: str, rng: random.Random) -> None:
    """Needs MESOS_NATIVE_PYTHON: a Python 2 interpreter that can import Apache's `mesos.scheduler`."""
    command = [os.environ["MESOS_NATIVE_PYTHON"], str(HERE / "native.py"), f"exec '{go_client()}' executor"]
    with authenticated_cluster(mesolith, MESOS_NATIVE_JAVA_LIBRARY=LIBRARY, LIBPROCESS_IP="127.0.0.1") as (cluster, url):
        Scheduler(cluster, *command, url, CREDENTIAL[0], "wrong").expect(event="error", message="Master refused authentication")
        check_v0(cluster, Scheduler(cluster, *command, url, *CREDENTIAL))


def check_v0(cluster: Cluster, scheduler: Scheduler) -> None:
    trigger = Path(cluster.directory) / "finish"
    scheduler.launch("survives", "TASK_RUNNING", data="")
    scheduler.launch("finishes-offline", "TASK_RUNNING", data=str(trigger))
    check_leader_kill(cluster, [scheduler])
    message = {"op": "message", "data": "$MESOS_NATIVE_JAVA_LIBRARY $MESOS_NATIVE_LIBRARY"}
    scheduler.expect(repeat=message, data=f"echo {LIBRARY} {LIBRARY}")

    # Messages are ordered, so after this echo the executor has nothing left to send.
    scheduler.send("message", data="last")
    scheduler.expect(data="echo last")
    cluster.kill("agent-1")
    trigger.touch()
    sandboxes = Path(cluster.member("agent-1")["work_dir"]) / "slaves"
    eventually("the executor's failed update", lambda: any(sandboxes.rglob("disconnected")))
    cluster.start("agent-1")
    scheduler.expect(id="finishes-offline", state="TASK_FINISHED")
    scheduler.launch("after-restart", "TASK_FINISHED", data=str(trigger))
    scheduler.expect(repeat={"op": "kill", "id": "survives"}, id="survives", state="TASK_KILLED")

    assert not scheduler.matching(event="executor lost")
    scheduler.expect(repeat={"op": "message", "data": "exit"}, event="executor lost", status=3 << 8)
    scheduler.launch("in-a-new-executor", "TASK_FINISHED", data=str(trigger))
    check_teardown(cluster, [scheduler])


def check_leader_kill(cluster: Cluster, schedulers: list[Scheduler]) -> None:
    for scheduler in schedulers:
        scheduler.launch("long", "TASK_RUNNING", shell="sleep 600")
    cluster.kill(eventually("a leader", cluster.leader))
    for scheduler in schedulers:
        eventually("a second registration", lambda scheduler=scheduler: scheduler.matching(event="registered")[1:])
        scheduler.expect(time.monotonic(), {"op": "reconcile"}, id="long", state="TASK_RUNNING", reason="REASON_RECONCILIATION")
        scheduler.launch("short", "TASK_FINISHED", shell="true")
        scheduler.expect(repeat={"op": "kill", "id": "long"}, id="long", state="TASK_KILLED")
        assert len({event["id"] for event in scheduler.matching(event="registered")}) == 1


def check_teardown(cluster: Cluster, schedulers: list[Scheduler]) -> None:
    eventually("every update to be acknowledged", lambda: cluster.live_tasks() == [])
    for scheduler in schedulers:
        assert not scheduler.matching(event="error"), scheduler.events
        scheduler.send("teardown")

    def are_removed() -> bool:
        address = cluster.member(eventually("a leader", cluster.leader))["address"]
        with urllib.request.urlopen(f"http://{address}/frameworks") as response:
            return len(json.load(response)["completed_frameworks"]) == len(schedulers)

    eventually("the frameworks' removal", are_removed)
