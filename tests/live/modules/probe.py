#!/usr/bin/env python3
"""A module of every kind. It records its calls, and injects the fault that the file `METHOD.fault` names."""

import contextlib
import json
import os
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "docs" / "examples" / "modules"))
from google.protobuf.json_format import MessageToDict
from mesolith_module import Fields, Handler, Message, parameters, serve

DIRECTORY = Path(parameters()["directory"])


def labelled(labels: Message, key: str) -> Fields:
    return {"labels": {"labels": [*labels.labels, {"key": key, "value": "probe"}]}}


def scalar(name: str, value: float) -> Fields:
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}}


def permissions(request: Message) -> Fields:
    denied = [{"principals": {"type": "NONE"}, "users": {"type": "ANY"}}]
    is_restricted = request.principal == "intern" and os.environ["MESOLITH_MODULE_NAME"] == "agent"
    return {"acls": json.dumps({"permissive": request.principal != "guest", "run_tasks": denied if is_restricted else []})}


HANDLERS: dict[str, Handler] = {
    "Allocator/Allocate": lambda _: None,
    "Authorizer/GetPermissions": permissions,
    "ContainerLogger/Write": lambda _: None,
    "Hook/AgentLaunchContainer": lambda it: {"environment": {"HOOK": it.executor_id}},
    "Hook/AgentPostFetch": lambda it: Path(it.sandbox, "post-fetch").touch(),
    "Hook/AgentRemoveExecutor": lambda _: None,
    "Hook/AgentRunTask": lambda it: labelled(it.task.labels, "agent"),
    "Hook/AgentStart": lambda it: {
        "resources": {"resources": [*it.resources, scalar("licenses", 10)]},
        "attributes": {"attributes": [{"name": "rack", "type": "TEXT", "text": {"value": "r1"}}]},
    },
    "Hook/AgentTaskStatus": lambda it: labelled(it.status.labels, "status"),
    "Hook/MasterAgentLost": lambda _: None,
    "Hook/MasterLaunchTask": lambda it: (
        {"resources": {"resources": [*it.task.resources, scalar("licenses", 1)]}}
        if it.task.name == "first" or "licensed" in it.task.name
        else None
    ),
    "HttpAuthenticator/Authenticate": lambda it: {"principal": it.headers.get("token", "")},
    "Isolator/Cleanup": lambda _: None,
    "Isolator/Isolate": lambda _: None,
    "Isolator/Prepare": lambda _: {"environment": {"ISOLATOR": "prepared"}},
    "Isolator/Recover": lambda _: None,
    "Isolator/Usage": lambda _: {"net_rx_errors": 42},
    "Isolator/Watch": lambda _: None,
    "QosController/Correct": lambda it: {"kill": [container.container_id for container in it.containers]},
    "SecretResolver/Resolve": lambda it: {"data": it.name[::-1].encode()},
}


def instrument(method: str, handler: Handler) -> Handler:
    def call(request: Message) -> Fields | None:
        fault = None
        with contextlib.suppress(FileNotFoundError):
            fault = json.loads((DIRECTORY / f"{method}.fault").read_text())
        if fault == "crash":
            os._exit(1)
        if fault == "hang":
            time.sleep(600)
        if fault == "hold":
            (DIRECTORY / f"{method}.held").touch()
            while (DIRECTORY / f"{method}.fault").exists():
                time.sleep(0.05)
            fault = None
        if fault == "error":
            raise RuntimeError("injected fault")
        with open(DIRECTORY / f"{method}.calls", "ab", buffering=0) as calls:
            calls.write(json.dumps(MessageToDict(request, preserving_proto_field_name=True)).encode() + b"\n")
        return fault or handler(request)

    return call


serve({name: instrument(name.split("/")[1], handler) for name, handler in HANDLERS.items()}, threads=8)
