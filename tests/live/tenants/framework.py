"""A scheduler that uses the v1 API with a caller's token, one step at a time."""

import contextlib
import http.client
import json
import threading
from typing import Any

from daemons import wait

from tenants.site import Caller

PATH = "/api/v1/scheduler"
Message = dict[str, Any]


def scalar(name: str, value: float, **fields: Any) -> Message:
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **fields}


def task(name: str, command: str, image: str = "plain", **fields: Any) -> Message:
    """Returns a `TaskInfo` without its agent."""
    info = {"name": name, "task_id": {"value": name}, "command": {"value": command}, "kill_policy": {"grace_period": {"nanoseconds": 0}}}
    container = {"type": "DOCKER", "docker": {"image": image}}
    return info | {"resources": [scalar("cpus", 0.1), scalar("mem", 32)], "container": container} | fields


class Framework:
    """Acknowledges every update, and keeps its offers until `accept` uses them."""

    def __init__(self, caller: Caller, name: str, **info: Any) -> None:
        self.caller = caller
        self.offers: list[Message] = []
        self.updates: dict[str, Message] = {}
        self.has_ended = False
        subscribe = {"framework_info": {"name": name, "user": "", "failover_timeout": 600, **info}}
        call = {"type": "SUBSCRIBE", "subscribe": subscribe} | ({"framework_id": info["id"]} if "id" in info else {})
        self.response = Caller(caller.site, caller.name, caller.token).open("POST", PATH, call)
        assert self.response.status == 200, self.response.read()
        self.stream_id = self.response.getheader("Mesos-Stream-Id", "")
        first = self.receive()
        assert first["type"] == "SUBSCRIBED", first
        self.id: Message = first["subscribed"]["framework_id"]
        threading.Thread(target=self.read, daemon=True).start()

    def receive(self) -> Message:
        event: Message = json.loads(self.response.read(int(self.response.readline())))
        return event

    def read(self) -> None:
        with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
            while event := self.receive():
                self.offers += event.get("offers", {}).get("offers", [])
                if rescinded := event.get("rescind"):
                    self.offers = [it for it in self.offers if it["id"] != rescinded["offer_id"]]
                if status := event.get("update", {}).get("status"):
                    self.updates[status["task_id"]["value"]] = status
                    if "uuid" in status:
                        self.send("ACKNOWLEDGE", {key: status[key] for key in ("agent_id", "task_id", "uuid")})
        self.has_ended = True

    def send(self, kind: str, body: Message | None = None, caller: Caller | None = None) -> tuple[int, str]:
        """Sends a call with this framework's id and stream id, on a connection of its own."""
        caller = caller or self.caller
        call = {"type": kind, "framework_id": self.id} | ({} if body is None else {kind.lower(): body})
        headers: Message = {"Mesos-Stream-Id": self.stream_id}
        with Caller(caller.site, caller.name, caller.token).open("POST", PATH, call, **headers) as response:
            return response.status, response.read().decode()

    def offer(self) -> Message:
        """Returns the oldest offer, after which a small one may follow."""
        found: Message = wait("an offer", lambda: self.offers and self.offers[0])
        return found

    def accept(self, *operations: Message) -> None:
        """Applies operations to all offers of the oldest offer's agent."""
        agent = self.offer()["agent_id"]
        offers = [it for it in self.offers if it["agent_id"] == agent]
        for offer in offers:
            self.offers.remove(offer)
        accept = {"offer_ids": [it["id"] for it in offers], "operations": operations, "filters": {"refuse_seconds": 0}}
        assert self.send("ACCEPT", accept)[0] == 202

    def launch(self, *tasks: Message, before: tuple[Message, ...] = ()) -> None:
        infos = [it | {"agent_id": self.offer()["agent_id"]} for it in tasks]
        self.accept(*before, {"type": "LAUNCH", "launch": {"task_infos": infos}})

    def reach(self, name: str, state: str) -> Message:
        """Waits until a task has a state, and fails if it ends in another."""

        def reached() -> Message | None:
            status = self.updates.get(name, {})
            assert status.get("state") in (None, "TASK_STARTING", "TASK_RUNNING", state), status
            return status if status.get("state") == state else None

        found: Message = wait(f"{state} of {name}", reached)
        return found

    def address(self, name: str) -> str:
        return self.address_in(self.reach(name, "TASK_RUNNING"))

    @staticmethod
    def address_in(status: Message) -> str:
        return str(status["container_status"]["network_infos"][0]["ip_addresses"][0]["ip_address"])
