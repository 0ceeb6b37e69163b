"""An executor that prints which of its calls the agent does not forbid, on the port and the socket."""

import http.client
import json
import os
import socket
import sys


def status(transport, path, call=None):
    connection = http.client.HTTPConnection(os.environ["MESOS_AGENT_ENDPOINT"])
    if transport == "unix":
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(os.environ["MESOS_DOMAIN_SOCKET"])
    connection.request("POST" if call else "GET", path, call and json.dumps(call), {"Content-Type": "application/json"})
    return connection.getresponse().status


def subscribe(executor):
    ids = {"framework_id": {"value": os.environ["MESOS_FRAMEWORK_ID"]}, "executor_id": {"value": executor}}
    return "/api/v1/executor", {"type": "SUBSCRIBE", "subscribe": {}, **ids}


def launch(name, parent, user):
    container_id = {"value": name} | ({"parent": {"value": parent}} if parent else {})
    launched = {"container_id": container_id, "command": {"value": "true", "user": user}}
    return "/api/v1", {"type": "LAUNCH_CONTAINER", "launch_container": launched}


own, other = os.path.basename(os.environ["MESOS_DIRECTORY"]), sys.argv[1]
if os.getuid() == 0:
    os.setuid(65534)
for transport in ("tcp", "unix"):
    calls = {
        "subscribe": subscribe(os.environ["MESOS_EXECUTOR_ID"]),
        "nested": launch(transport, own, "nobody"),
        "impersonate": subscribe("other"),
        "foreign": launch(transport, other, "nobody"),
        "root": launch("root", own, "root"),
        "standalone": launch(transport, None, "nobody"),
        "tasks": ("/api/v1", {"type": "GET_TASKS"}),
        "state": ("/state",),
    }
    print(transport, *(name for name, call in calls.items() if status(transport, *call) != 403))
print("done", flush=True)
sys.stdout.close()
os.execvp("sleep", ["sleep", "1000"])
