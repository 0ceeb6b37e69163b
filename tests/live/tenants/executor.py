"""A confined executor. It finishes each task with a secret, the statuses of two forbidden calls, and a false address."""

import base64
import http.client
import json
import os
import socket
import uuid

IDS = {"framework_id": {"value": os.environ["MESOS_FRAMEWORK_ID"]}, "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]}}
TOKEN = os.environ["MESOS_EXECUTOR_AUTHENTICATION_TOKEN"]


def post(path: str, call: dict[str, object], token: str = TOKEN) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(os.environ["MESOS_DOMAIN_SOCKET"])
    headers = {"Content-Type": "application/json", "Accept": "application/json", "Authorization": f"Bearer {token}"}
    connection.request("POST", path, json.dumps(call), headers)
    return connection.getresponse()


events = post("/api/v1/executor", {"type": "SUBSCRIBE", "subscribe": {}, **IDS})
while length := events.readline():
    event = json.loads(events.read(int(length)))
    if event["type"] == "LAUNCH":
        denied = post("/api/v1", {"type": "GET_STATE"}).status, post("/api/v1/executor", {"type": "HEARTBEAT", **IDS}, "").status
        status = {"task_id": event["launch"]["task"]["task_id"], "state": "TASK_FINISHED", "source": "SOURCE_EXECUTOR"}
        status |= {"uuid": base64.b64encode(uuid.uuid4().bytes).decode(), "message": f"{os.environ['WORD']} {denied[0]} {denied[1]}"}
        status["container_status"] = {"network_infos": [{"name": "mesolith-cluster", "ip_addresses": [{"ip_address": "192.0.2.1"}]}]}
        post("/api/v1/executor", {"type": "UPDATE", "update": {"status": status}, **IDS})
