"""The harness's end of the connections that `probe.sh` opens. An open connection is a running container."""

import contextlib
import queue
import socket
import socketserver
import threading
import time
from typing import NamedTuple

from daemons import TIMEOUT
from managed import GATEWAY

from comparison.generate import MIGRATION

# How long a probe takes to become ready or to stop, so that a missing wait shows in the order of events.
DELAY_SECONDS = 0.3


class Event(NamedTuple):
    service: str
    # One of start, ready, signal and exit.
    kind: str
    detail: str = ""


class Containers:
    """The running probes of a project, and their events in causal order."""

    def __init__(self) -> None:
        self.running: list[Probe] = []
        self.events: list[Event] = []


class Probe(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self) -> None:
        project, _, self.service = self.rfile.readline().decode().strip().partition(" ")
        containers = self.server.projects.get(project, Containers())
        self.events, self.responses, self.is_new = containers.events, queue.Queue(), True
        self.events.append(Event(self.service, "start"))
        time.sleep(DELAY_SECONDS)
        self.events.append(Event(self.service, "ready"))
        containers.running.append(self)
        with contextlib.suppress(OSError):
            self.send("exit 0" if self.service == MIGRATION else ": >/dev/shm/ready")
            self.receive()
        containers.running.remove(self)
        self.responses.put([])

    def receive(self) -> None:
        lines = []
        for line in (it.decode().rstrip("\n") for it in self.rfile):
            if line.startswith("@signal "):
                self.events.append(Event(self.service, "signal", line.removeprefix("@signal ")))
                time.sleep(DELAY_SECONDS)
                self.events.append(Event(self.service, "exit"))
                self.send("exit 0")
            elif line == "@end":
                self.responses.put(lines)
                lines = []
            else:
                lines.append(line)

    def send(self, line: str) -> None:
        self.connection.sendall(f"{line}\n".encode())

    def run(self, script: str) -> list[str]:
        """Returns the output of a script, or nothing if the container has exited."""
        try:
            self.send(f"({script}) </dev/null 2>/dev/null; echo @end")
            return self.responses.get(timeout=TIMEOUT)
        except (OSError, queue.Empty):
            return []


class Server(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, socket.SOMAXCONN

    def __init__(self) -> None:
        super().__init__((GATEWAY, 7000), Probe)
        self.projects: dict[str, Containers] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()
