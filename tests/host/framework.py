"""A v1 HTTP scheduler. It runs outside the guest and resubscribes, so it also receives the updates after a reboot."""

import contextlib
import http.client
import json
import threading
import uuid
from typing import Any, Self

from guest import MASTER, Guest, wait

PATH = "/api/v1/scheduler"
ROLE = "test"
ACTIVE = ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING")


def scalar(name: str, value: float, **more: Any) -> dict:
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **more}


class Scheduler:
    def __init__(self, guest: Guest) -> None:
        self.guest = guest
        self.framework: dict = {"user": "root", "name": "host", "role": ROLE, "checkpoint": True, "failover_timeout": 3600}
        self.stream_id = ""
        self.pending: list[dict] = []
        self.statuses: dict[str, dict] = {}
        self.stopped = threading.Event()

    def __enter__(self) -> Self:
        threading.Thread(target=self.receive, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()

    def launch(self, command: str, *resources: dict, **fields: Any) -> str:
        """Queues a task for the next offer, and returns its id."""
        task = uuid.uuid4().hex
        allocation = [scalar("cpus", 0.1), scalar("mem", 32), *resources]
        self.pending.append({"name": task, "task_id": {"value": task}, "command": {"value": command}, "resources": allocation, **fields})
        return task

    def state(self, task: str) -> str:
        return self.statuses.get(task, {}).get("state", "TASK_STAGING")

    def wait_state(self, task: str, state: str) -> dict:
        """Waits for a task to reach a state, and returns its status. Fails as soon as it terminates in another."""
        wait(state, lambda: self.state(task) == state or self.state(task) not in ACTIVE)
        assert self.state(task) == state, self.statuses[task]
        return self.statuses[task]

    def receive(self) -> None:
        while not self.stopped.wait(1):
            with contextlib.suppress(OSError, ValueError, http.client.HTTPException), contextlib.closing(self.guest.connect(MASTER)) as it:
                call = {"type": "SUBSCRIBE", "framework_id": self.framework.get("id"), "subscribe": {"framework_info": self.framework}}
                it.request("POST", PATH, json.dumps(call), {"Content-Type": "application/json"})
                response = it.getresponse()
                self.stream_id = response.getheader("Mesos-Stream-Id", "")
                while response.status == 200 and not self.stopped.is_set():
                    self.handle(json.loads(response.read(int(response.readline()))))

    def handle(self, event: dict) -> None:
        if event["type"] == "SUBSCRIBED":
            self.framework["id"] = event["subscribed"]["framework_id"]
        elif event["type"] == "OFFERS":
            for offer in event["offers"]["offers"]:
                tasks = [self.pending.pop(0) | {"agent_id": offer["agent_id"]}] if self.pending else []
                operations = [{"type": "LAUNCH", "launch": {"task_infos": tasks}}] if tasks else []
                self.call("accept", offer_ids=[offer["id"]], operations=operations, filters={"refuse_seconds": 2})
        elif event["type"] == "UPDATE":
            status = event["update"]["status"]
            self.statuses[status["task_id"]["value"]] = status
            if "uuid" in status:
                self.call("acknowledge", **{key: status[key] for key in ("agent_id", "task_id", "uuid")})

    def call(self, kind: str, **body: Any) -> None:
        call = {"type": kind.upper(), "framework_id": self.framework["id"], kind: body}
        self.guest.request(MASTER, PATH, call, **{"Mesos-Stream-Id": self.stream_id})
