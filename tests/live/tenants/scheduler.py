"""A scheduler that runs in a container with an identity, and keeps one task. It logs to a file that is named after its own task."""

import contextlib
import http.client
import json
import os
import ssl
import time
from pathlib import Path

PATH = "/api/v1/scheduler"
RESOURCES = [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in (("cpus", 0.1), ("mem", 32))]
WORKER = {"name": "worker", "task_id": {"value": "worker"}, "command": {"value": "exec sleep 1d"}, "resources": RESOURCES}
WORKER |= {"container": {"type": "DOCKER", "docker": {"image": "plain"}}}


def setting(name: str) -> str:
    return Path(os.environ[name].removeprefix("file://")).read_text()


def log(line: str) -> None:
    with open(f"/shared/{os.environ['MESOS_TASK_ID']}", "a") as file:
        print(line, file=file)


def post(master: str, path: str, call: dict, headers: dict[str, str] | None = None) -> http.client.HTTPResponse:
    connection = http.client.HTTPSConnection(master, timeout=60, context=ssl.create_default_context(cadata=setting("MESOLITH_CA")))
    own = {"Content-Type": "application/json", "Accept": "application/json", "Authorization": f"Bearer {setting('MESOLITH_TOKEN')}"}
    connection.request("POST", path, json.dumps(call), own | (headers or {}))
    return connection.getresponse()


def follow(master: str, known: dict) -> None:
    """Subscribes, and handles events until the stream ends. `known` receives the framework's id."""
    info = {"name": "keeper", "user": ""} | ({"id": known["framework_id"]} if known else {})
    stream = post(master, PATH, {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}} | known)
    if stream.status != 200:
        log(f"{stream.status} {stream.read().decode()}")
        return

    def send(kind: str, body: dict) -> None:
        post(master, PATH, {"type": kind, kind.lower(): body} | known, {"Mesos-Stream-Id": stream.headers["Mesos-Stream-Id"]}).close()

    while event := json.loads(stream.read(int(stream.readline()))):
        if "subscribed" in event:
            known["framework_id"] = event["subscribed"]["framework_id"]
            log(f"subscribed {known['framework_id']['value']}")
        if "uuid" in (status := event.get("update", {}).get("status", {})):
            send("ACKNOWLEDGE", {key: status[key] for key in ("agent_id", "task_id", "uuid")})
        for offer in event.get("offers", {}).get("offers", []):
            tasks = json.load(post(master, "/api/v1", {"type": "GET_TASKS"}))["get_tasks"].get("tasks", [])
            log(f"tasks {[task['name'] for task in tasks]}")
            launch = {"type": "LAUNCH", "launch": {"task_infos": [WORKER | {"agent_id": offer["agent_id"]}]}}
            is_due = not tasks and offer is event["offers"]["offers"][0]
            send("ACCEPT", {"offer_ids": [offer["id"]], "operations": [launch] if is_due else [], "filters": {"refuse_seconds": 2}})


def main() -> None:
    known: dict = {}
    while True:
        for master in setting("MESOLITH_MASTER").split(","):
            with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
                follow(master, known)
        time.sleep(0.5)


if __name__ == "__main__":
    main()
