"""An executor of one task, whose `data` is a script. It says again to each agent what none has acknowledged, and ends with its task."""

import base64
import http.client
import json
import os
import socket
import subprocess
import threading
import time
import uuid

BROKEN = (OSError, ValueError, http.client.HTTPException)

# What was not acknowledged: the task, until an update of it is, and updates by their numbers.
tasks = []
updates = {}
process = None
is_killed = False


def own(name):
    return {"value": os.environ[f"MESOS_{name}_ID"]}


def post(call):
    connection = http.client.HTTPConnection("agent")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(os.environ["MESOS_DOMAIN_SOCKET"])
    call |= {"framework_id": own("FRAMEWORK"), "executor_id": own("EXECUTOR")}
    headers = {"Content-Type": "application/json", "Accept": "application/json"}
    connection.request("POST", "/api/v1/executor", json.dumps(call), headers)
    return connection.getresponse()


def tell(task_id, state, message):
    """Returns once it is acknowledged."""
    number = base64.b64encode(uuid.uuid4().bytes).decode()
    status = {"task_id": task_id, "state": state, "message": message, "source": "SOURCE_EXECUTOR", "uuid": number}
    updates[number] = {"status": status}
    is_taken = False
    while number in updates:
        try:
            is_taken = is_taken or post({"type": "UPDATE", "update": {"status": status}}).status == 202
        except BROKEN:
            pass
        time.sleep(0.02)


def watch(task_id):
    tell(task_id, "TASK_RUNNING", "")
    status = process.wait()
    state = "TASK_KILLED" if is_killed else "TASK_FAILED" if status else "TASK_FINISHED"
    tell(task_id, state, f"Command exited with status {status}")
    os._exit(0)


def listen():
    global process, is_killed
    owed = {"unacknowledged_tasks": tasks, "unacknowledged_updates": list(updates.values())}
    events = post({"type": "SUBSCRIBE", "subscribe": owed})
    while events.status == 200 and (length := events.readline()):
        event = json.loads(events.read(int(length)))
        if event["type"] == "LAUNCH":
            task = event["launch"]["task"]
            tasks.append(task)
            process = subprocess.Popen(base64.b64decode(task["data"]), shell=True)
            threading.Thread(target=watch, args=[task["task_id"]], daemon=True).start()
        elif event["type"] == "ACKNOWLEDGED":
            tasks.clear()
            updates.pop(event["acknowledged"]["uuid"], None)
        elif event["type"] == "KILL":
            is_killed = True
            process.kill()
        elif event["type"] == "SHUTDOWN":
            os._exit(0)


while True:
    try:
        listen()
    except BROKEN as error:
        print(error, flush=True)
    time.sleep(0.02)
