"""A framework whose tasks record their process ids, and a client that polls its web servers."""

import base64
import sys
import threading
import urllib.request
from collections.abc import Callable
from pathlib import Path

from client import Client, Ledger, scalar
from cluster import is_running
from daemons import TIMEOUT, wait

ROLE = "db"
RESERVATION = {"reservations": [{"type": "DYNAMIC", "role": ROLE, "principal": "live"}]}
EXECUTOR = Path(__file__).with_name("executor.py")


def disk() -> dict:
    return scalar("disk", 8, **RESERVATION)


def volume(name: str) -> dict:
    return disk() | {"disk": {"persistence": {"id": name, "principal": "live"}, "volume": {"container_path": "data", "mode": "RW"}}}


def allocated(*resources: dict) -> list[dict]:
    return [it | {"allocation_info": {"role": ROLE}} for it in resources]


class Framework(Client):
    def __init__(self, masters: list[str], directory: Path, secret: str | None = None) -> None:
        super().__init__(masters, role=ROLE, capabilities=("MULTI_ROLE", "RESERVATION_REFINEMENT", "PARTITION_AWARE"), secret=secret)
        self.directory = directory
        # Each entry returns its operations for an offer that suits it.
        self.pending: list[Callable[[dict], list[dict] | None]] = []
        self.messages: list[str] = []
        self.operations: dict[str, str] = {}
        # The tasks that must keep their one process.
        self.lasting: set[str] = set()

    def _use(self, driver: object, offer: dict) -> None:
        del self.offers[offer["id"]["value"]]
        operations = self.pending[0](offer) if self.pending else None
        if operations:
            self.pending.pop(0)
        self.call(driver.acceptOffers, [offer["id"]], operations or [], {"refuse_seconds": 0.5})

    def frameworkMessage(self, driver: object, executor_id: dict, agent_id: dict, message: str) -> None:
        self.messages.append(message)

    def operationStatusUpdate(self, driver: object, status: dict) -> None:
        self.operations[status["operation_id"]["value"]] = status["state"]
        # The method of pymesos also acknowledges a task update, which fails.
        if "uuid" in status:
            self.call(self.send, "ACKNOWLEDGE_OPERATION_STATUS", {key: status[key] for key in ("agent_id", "operation_id", "uuid")})

    def send(self, kind: str, body: dict) -> None:
        self.driver._send({"type": kind, "framework_id": {"value": self.framework_id}, kind.lower(): body})

    def start(
        self, name: str, agent_id: str, command: str = "sleep 3600", kind: str = "command", new_volume: str = "", **fields: object
    ) -> None:
        """Runs a task of the kind `command`, `group` or `executor`, and waits until its process has started."""
        self.submit(name, agent_id, f"echo $$ >> {self.directory}/{name}.pid; exec {command}", kind, new_volume, create=True, **fields)
        self.wait_state(name, "TASK_RUNNING", TIMEOUT)
        wait(f"the process of {name}", lambda: self.pids(name))
        self.lasting.add(name)

    def submit(self, name: str, agent_id: str, command: str, kind: str, volume_id: str, create: bool, **fields: object) -> None:
        small = allocated(scalar("cpus", 0.1), scalar("mem", 64))
        task = {"task_id": {"value": name}, "name": name, "agent_id": {"value": agent_id}, "command": {"value": command}, **fields}
        task["resources"] = small + (allocated(volume(volume_id)) if volume_id else [])
        executor = {"executor_id": {"value": name}, "framework_id": {"value": self.framework_id}, "resources": small}
        operations = [{"type": "LAUNCH", "launch": {"task_infos": [task]}}]
        if kind == "executor":
            task["executor"] = executor | {"command": task.pop("command")}
        if kind == "group":
            executor |= {"type": "DEFAULT", "resources": small + allocated(scalar("disk", 8))}
            operations = [{"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": [task]}}}]
        if volume_id and create:
            operations[:0] = [
                {"type": "RESERVE", "reserve": {"resources": allocated(disk())}},
                {"type": "CREATE", "id": {"value": volume_id}, "create": {"volumes": allocated(volume(volume_id))}},
            ]

        def launch(offer: dict) -> list[dict] | None:
            free = {it["name"] for it in offer["resources"] if it.get("scalar", {}).get("value", 0) >= 1 and not it.get("reservations")}
            volumes = {it.get("disk", {}).get("persistence", {}).get("id") for it in offer["resources"]}
            if offer["agent_id"]["value"] != agent_id or len(free) < 3 or (volume_id and not create and volume_id not in volumes):
                return None
            self.tasks[name].launch_sent = True
            return operations

        with self.changed:
            self.tasks[name] = Ledger(task)
            self.pending.append(launch)

    def start_executor(self, name: str, agent_id: str) -> None:
        self.start(name, agent_id, f"{sys.executable} {EXECUTOR}", "executor")

    def echo(self, executor: str, text: str) -> None:
        """Sends a framework message to an executor, and waits for its reply."""
        message, agent_id = base64.b64encode(text.encode()).decode(), self.tasks[executor].info["agent_id"]
        self.driver.sendFrameworkMessage({"value": executor}, agent_id, message)
        wait("the executor's reply", lambda: message in self.messages)

    def kill(self, name: str) -> None:
        self.lasting.remove(name)
        self.driver.killTask({"value": name})
        self.wait_state(name, "TASK_KILLED", TIMEOUT)

    def pids(self, name: str) -> list[int]:
        return [int(it) for it in (self.directory / f"{name}.pid").read_text().split()]

    def check(self) -> None:
        """Fails if a task was started twice, has exited or was reported as terminal."""
        for name in self.lasting:
            (pid,) = self.pids(name)
            assert is_running(pid) and not self.tasks[name].ended, (name, self.tasks[name].updates)
            assert "TASK_UNKNOWN" not in [state for state, _ in self.tasks[name].master_updates], name


class Poller(threading.Thread):
    """Requests a page from each port in turn until it is stopped."""

    def __init__(self, ports: list[int]) -> None:
        super().__init__(daemon=True)
        self.ports, self.stopping = ports, threading.Event()
        self.requests, self.failures = 0, []

    def run(self) -> None:
        while not self.stopping.wait(0.2):
            for port in self.ports:
                self.requests += 1
                try:
                    urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=TIMEOUT).close()
                except OSError as error:
                    self.failures.append((port, error))

    def stop(self) -> None:
        self.stopping.set()
        self.join()
