"""A master that a test scripts, for the faults that a real one does not produce on request."""

import json
import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

type Json = dict[str, Any]

TIMEOUT = 20
# In place of a status: closes the connection without a response.
LOST = 0


class Master(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        # Each call, with its `authorization`.
        self.calls: queue.SimpleQueue[Json] = queue.SimpleQueue()
        # The events of the latest subscription. `None` closes its stream.
        self.events: queue.SimpleQueue[Json | None] = queue.SimpleQueue()
        # For each type of call, the statuses of the next responses.
        self.failures: dict[str, list[int]] = {}
        self.view: Json = {"principal": "namespace:shop", "tasks": [], "unreachable_tasks": [], "completed_tasks": []}
        self.leader = self.address
        # The id of the framework for which a 503 makes the scheduler a standby.
        self.awaited_id: str | None = None
        self.heartbeat_seconds = 15.0
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def close(self) -> None:
        self.events.put(None)
        self.shutdown()
        self.server_close()

    def expect(self, kind: str) -> Json:
        """Returns the next call, which must have this type."""
        call = self.calls.get(timeout=TIMEOUT)
        assert call["type"] == kind, call
        return call

    def send(self, kind: str, body: Json) -> None:
        self.events.put({"type": kind, kind.lower(): body})

    def offer(self, *ids: str) -> None:
        resources = [{"name": name, "type": "SCALAR", "scalar": {"value": it}} for name, it in [("cpus", 1), ("mem", 1024)]]
        offers = [{"id": {"value": it}, "agent_id": {"value": "agent"}, "hostname": "host", "resources": resources} for it in ids]
        self.send("OFFERS", {"offers": offers})

    def update(self, task_id: str, state: str, **fields: str) -> None:
        self.send("UPDATE", {"status": {"task_id": {"value": task_id}, "agent_id": {"value": "agent"}, "state": state, **fields}})


class Handler(BaseHTTPRequestHandler):
    server: Master
    protocol_version = "HTTP/1.1"

    def log_message(self, *_: object) -> None:
        pass

    def respond(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Location", f"//{self.server.leader}{self.path}")
        self.send_header("Content-Length", str(len(body)))
        if status == 503 and self.server.awaited_id:
            self.send_header("Mesolith-Framework-Id", self.server.awaited_id)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.respond(200, json.dumps({"frameworks": [self.server.view]}).encode())

    def do_POST(self) -> None:
        master, call = self.server, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        call["authorization"] = self.headers["Authorization"]
        if master.leader != master.address:
            self.respond(307)
        elif failures := master.failures.get(call["type"]):
            status = failures.pop(0)
            master.calls.put(call)
            self.close_connection = status == LOST
            if status != LOST:
                self.respond(status, b"scripted failure")
        elif call["type"] == "SUBSCRIBE":
            self.stream(call)
        else:
            master.calls.put(call)
            self.respond(202)

    def stream(self, call: Json) -> None:
        master = self.server
        master.events.put(None)
        events = master.events = queue.SimpleQueue()
        master.send("SUBSCRIBED", {"framework_id": {"value": "assigned"}, "heartbeat_interval_seconds": master.heartbeat_seconds})
        master.calls.put(call)
        self.send_response(200)
        self.send_header("Mesos-Stream-Id", "stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.close_connection = True
        while event := events.get():
            record = f"{len(json.dumps(event))}\n{json.dumps(event)}"
            self.wfile.write(f"{len(record):x}\r\n{record}\r\n".encode())
