"""Measures tasks per second on one custom executor, against Mesolith or any Mesos-compatible master.

The executor reports RUNNING and FINISHED for each task, and the scheduler acknowledges every update. Each sends its calls
one at a time on one connection. The executor is this file, so the agent must be able to read it at the same path.
"""

import argparse
import base64
import getpass
import http.client
import json
import os
import shlex
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import Cluster

Json = dict[str, Any]
TASK_MEM = 1


class Client:
    """A v1 subscription, and a second connection for calls."""

    def __init__(self, address: str, api: str, subscribe: Json, ids: Json) -> None:
        self.path, self.ids = f"/api/v1/{api}", ids
        self.headers = {"Content-Type": "application/json", "Accept": "application/json"}
        self.subscription, self.calls = (http.client.HTTPConnection(address, timeout=120) for _ in range(2))
        self.stream = self.post(self.subscription, "subscribe", subscribe)
        if stream_id := self.stream.getheader("Mesos-Stream-Id"):
            self.headers["Mesos-Stream-Id"] = stream_id

    def post(self, connection: http.client.HTTPConnection, kind: str, body: Json | None) -> http.client.HTTPResponse:
        call = self.ids | {"type": kind.upper()} | ({} if body is None else {kind: body})
        connection.request("POST", self.path, json.dumps(call).encode(), self.headers)
        response = connection.getresponse()
        assert response.status in (200, 202), (kind, response.status, response.read())
        return response

    def call(self, kind: str, body: Json | None = None) -> None:
        self.post(self.calls, kind, body).read()

    def events(self) -> Iterator[Json]:
        while length := self.stream.readline():
            yield json.loads(self.stream.read(int(length)))


def execute() -> None:
    ids = {f"{name}_id": {"value": os.environ[f"MESOS_{name.upper()}_ID"]} for name in ("framework", "executor")}
    client = Client(os.environ["MESOS_AGENT_ENDPOINT"], "executor", {}, ids)
    for event in client.events():
        if event["type"] == "SHUTDOWN":
            return
        if event["type"] == "LAUNCH":
            for state in ("TASK_RUNNING", "TASK_FINISHED"):
                status = {"task_id": event["launch"]["task"]["task_id"], "state": state, "source": "SOURCE_EXECUTOR"}
                client.call("update", {"status": status | {"uuid": base64.b64encode(uuid.uuid4().bytes).decode()}})


def resources(**amounts: float) -> list[Json]:
    return [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in amounts.items()]


def launch(client: Client, offers: list[Json], numbers: range) -> None:
    command = {"value": shlex.join([sys.executable, str(Path(__file__).resolve())])}
    executor = {"executor_id": {"value": "bench"}, "command": command, "resources": resources(cpus=0.5, mem=256)}
    task = {"name": "task", "agent_id": offers[0]["agent_id"], "executor": executor, "resources": resources(mem=TASK_MEM)}
    operation = {"type": "LAUNCH", "launch": {"task_infos": [task | {"task_id": {"value": f"task-{n}"}} for n in numbers]}}
    client.call("accept", {"offer_ids": [offer["id"] for offer in offers], "operations": [operation], "filters": {"refuse_seconds": 0}})


def schedule(master: str, tasks: int, window: int, cpu: Callable[[], dict[str, float]]) -> None:
    """Refills the window whenever half of it has finished. Timing starts at the first update."""
    client = Client(master, "scheduler", {"framework_info": {"user": getpass.getuser(), "name": "bench", "checkpoint": True}}, {})
    offers, launched, finished, start, before = [], 0, set(), 0.0, {}
    for event in client.events():
        if event["type"] == "SUBSCRIBED":
            client.ids = {"framework_id": event["subscribed"]["framework_id"]}
        offers += event.get("offers", {}).get("offers", [])
        if status := event.get("update", {}).get("status"):
            assert status["state"] in ("TASK_RUNNING", "TASK_FINISHED"), status
            if not start:
                start, before = time.monotonic(), cpu()
            client.call("acknowledge", {key: status[key] for key in ("agent_id", "task_id", "uuid")})
            if status["state"] == "TASK_FINISHED":
                finished.add(status["task_id"]["value"])
        if len(finished) == tasks:
            break
        if launched < tasks and launched - len(finished) <= window // 2:
            mem = sum(it["scalar"]["value"] for offer in offers for it in offer["resources"] if it["name"] == "mem")
            if numbers := range(launched, min(tasks, len(finished) + window, launched + int(mem // TASK_MEM))):
                launch(client, offers, numbers)
                offers, launched = [], numbers.stop
    assert len(finished) == tasks, "the subscription ended early"
    rate = tasks / (time.monotonic() - start)
    costs = "".join(f", {name} {(used - before[name]) * 1000 / tasks:.2f} ms CPU/task" for name, used in cpu().items())
    print(f"{window} in flight: {rate:.0f} tasks/s{costs}", flush=True)
    client.call("teardown")


def cpu_seconds(members: Json) -> float:
    stats = (Path(f"/proc/{member['pid']}/stat").read_text().rsplit(")", 1)[1].split() for member in members.values())
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def schedule_locally(mesolith: str, tasks: int, window: int) -> None:
    with Cluster(str(Path(mesolith).resolve()), masters=3, agents=1) as cluster:
        leader = cluster.member(cluster.leader())["address"]
        schedule(leader, tasks, window, lambda: {"agent": cpu_seconds(cluster.agents), "masters": cpu_seconds(cluster.masters)})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("--mesolith", help="binary with which to start three masters and an agent")
    target.add_argument("--master", help="host:port of a leading master with one agent of at least 1 CPU and 4 GB")
    parser.add_argument("--tasks", type=int, default=6000, help="tasks per run")
    parser.add_argument("--in-flight", type=int, nargs="+", default=[30, 300, 3000], help="maximum unfinished tasks; one run each")
    arguments = parser.parse_args()
    for window in arguments.in_flight:
        if arguments.master:
            schedule(arguments.master, arguments.tasks, window, dict)
        else:
            schedule_locally(arguments.mesolith, arguments.tasks, window)


if __name__ == "__main__":
    if "MESOS_EXECUTOR_ID" in os.environ:
        execute()
    else:
        main()
