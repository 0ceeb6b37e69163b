"""Runs third-party scheduler drivers as child processes that exchange JSON lines with the test."""

import contextlib
import functools
import json
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import Cluster
from zookeeper import ZooKeeper

HERE = Path(__file__).resolve().parent
TIMEOUT_SECONDS = 120
CREDENTIAL = ("framework", "secret")


@functools.cache
def go_client() -> str:
    """Builds the mesos-go test client and returns its path."""
    binary = HERE.parents[2] / "target" / "drivers" / "mesos-go-client"
    subprocess.run(
        ["go", "build", "-buildvcs=false", "-o", binary, "."], cwd=HERE / "go", env=os.environ | {"CGO_ENABLED": "0"}, check=True
    )
    return str(binary)


@contextlib.contextmanager
def authenticated_cluster(mesolith: str, **environment: str) -> Iterator[tuple[Cluster, str]]:
    """Starts one agent and three masters that require CREDENTIAL. Yields the cluster and its zk:// URL."""
    with ZooKeeper() as zookeeper, tempfile.NamedTemporaryFile("w") as file:
        json.dump({"credentials": [{"principal": CREDENTIAL[0], "secret": CREDENTIAL[1]}]}, file)
        file.flush()
        environment |= {"MESOLITH_ZK": zookeeper.url(), "MESOLITH_CREDENTIALS": file.name, "MESOLITH_AUTHENTICATE_HTTP_FRAMEWORKS": "true"}
        with mock.patch.dict(os.environ, environment), Cluster(mesolith, masters=3, agents=1) as cluster:
            yield cluster, zookeeper.url()


def eventually(what: str, condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return result


class Scheduler:
    """A scheduler process. The cluster kills it when it stops."""

    def __init__(self, cluster: Cluster, *command: str) -> None:
        with open(Path(cluster.directory) / "schedulers.log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)
        cluster.started.append(self.process)
        self.events: list[dict[str, Any]] = []
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self.process.stdout:
            self.events.append(json.loads(line) | {"time": time.monotonic()})

    def send(self, op: str, **fields: str) -> None:
        self.process.stdin.write(json.dumps({"op": op, **fields}) + "\n")

    def matching(self, **fields: object) -> list[dict[str, Any]]:
        return [event for event in self.events if fields.items() <= event.items()]

    def expect(self, after: float = 0, repeat: dict[str, str] | None = None, **fields: object) -> dict[str, Any]:
        """Waits for an event. Calls can be lost in a failover, so the command `repeat` is sent once a second."""
        start, sent = time.monotonic(), 0
        while not (found := [event for event in self.matching(**fields) if event["time"] > after]):
            elapsed = time.monotonic() - start
            assert elapsed < TIMEOUT_SECONDS and self.process.poll() is None, f"expected {fields}, received {self.events[-20:]}"
            if repeat and sent <= elapsed:
                self.send(**repeat)
                sent += 1
            time.sleep(0.02)
        return found[0]

    def launch(self, task: str, state: str, **fields: str) -> None:
        """Launches a task and waits for a state. Retries if the offer was rescinded or the driver was disconnected."""
        sent = 0

        def has_state() -> bool:
            nonlocal sent
            updates = self.matching(id=task)
            if sent <= sum(update["reason"] in ("REASON_INVALID_OFFERS", "REASON_MASTER_DISCONNECTED") for update in updates):
                self.send("launch", id=task, **fields)
                sent += 1
            assert not any(update["state"] in ("TASK_ERROR", "TASK_FAILED") for update in updates), updates
            return any(update["state"] == state for update in updates)

        eventually(f"{state} of {task}", has_state)
