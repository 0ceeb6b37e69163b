"""Services and a job of the built-in scheduler that run, and are updated, during the faults.

Each process appends a line to a ledger. The checks read those lines, not the scheduler's reports.
"""

import threading
from collections import Counter
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from random import Random

from builtin import http
from cluster import is_running, wait

from .cluster import FragileCluster

INSTANCES = {"web": 2, "db": 1}
SMALL = {"cpus": 0.01, "mem": 32}
VOLUME = {"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 8}}]}


class Workloads:
    def __init__(self, cluster: FragileCluster, rng: Random) -> None:
        self.cluster, self.rng = cluster, rng
        self.ledgers = Path(cluster.path("ledgers"))
        self.ledgers.mkdir()
        self.release = 0
        self.stop = threading.Event()
        self.updater = threading.Thread(target=self.update_periodically, daemon=True)

    def start(self) -> None:
        """Deploys the services and schedules the job, and keeps updating the services until `check`."""
        command = f"echo $CHRONOS_JOB_RUN_TIME >> {self.ledgers}/tick"
        job = {"name": "tick", "schedule": "R//PT3S", "command": command, "retries": 0, "disk": 0} | SMALL
        wait("the job to be defined", lambda: self.send("POST", "/v1/scheduler/iso8601", job))
        self.converge()
        self.updater.start()

    def check(self) -> None:
        """Checks the ledgers after one more update, and removes the workloads."""
        self.stop.set()
        self.updater.join()
        self.converge()
        slots = len(self.lines("tick"))
        wait("another run of the job", lambda: len(self.lines("tick")) > slots)
        for path in ("/v1/scheduler/job/tick", *(f"/v2/apps/{name}?force=true" for name in INSTANCES)):
            wait(f"the deletion of {path}", lambda path=path: self.send("DELETE", path, accepted=(400, 404)))
        wait("all instances to exit", lambda: not any(map(self.living, INSTANCES)))
        repeated = [slot for slot, count in Counter(self.lines("tick")).items() if count > 1]
        assert not repeated, f"slots ran twice: {repeated}"
        assert not self.lines("overlaps"), f"the volume had two writers: {self.lines('overlaps')}"
        assert len(self.lines("volumes")) == 1, f"the database started on empty volumes: {self.lines('volumes')}"
        starts = sum(len(self.lines(name)) for name in INSTANCES)
        print(f"  {self.release} releases, {starts} instances and {slots} runs of a job, on one volume", flush=True)

    def converge(self) -> None:
        """Deploys a new release, and waits until only its processes run."""
        self.release += 1
        for name, count in INSTANCES.items():
            wait(f"an update of {name}", lambda name=name: self.deploy(name))
            expected = [self.release] * count
            wait(f"release {self.release} of {name}", lambda name=name, expected=expected: self.living(name) == expected)

    def update_periodically(self) -> None:
        while not self.stop.wait(self.rng.uniform(3, 12)):
            self.release += 1
            self.deploy(self.rng.choice(list(INSTANCES)))

    def deploy(self, name: str) -> bool:
        command = f"echo $$ {self.release} >> {self.ledgers}/{name}; exec sleep 3600"
        app = {"instances": INSTANCES[name], "portDefinitions": [], "maxLaunchDelaySeconds": 2} | SMALL
        if name == "db":
            lock = f"exec 9> data/lock; flock -n 9 || echo $MESOS_TASK_ID >> {self.ledgers}/overlaps"
            mark = f"[ -e data/mark ] || {{ touch data/mark; echo $MESOS_TASK_ID >> {self.ledgers}/volumes; }}"
            app["container"], command = VOLUME, f"{lock}; {mark}; {command}"
        return self.send("PUT", f"/v2/apps/{name}?force=true", app | {"cmd": command})

    def send(self, method: str, path: str, body: dict | None = None, accepted: tuple[int, ...] = ()) -> bool:
        """Sends a request to any master. Returns whether it succeeded, or got one of the `accepted` errors."""
        url = self.rng.choice(self.cluster.addresses()) + path
        with suppress(OSError, HTTPException):
            status, text = http(url, method, body, **{"Content-Type": "application/json"})
            assert status != 422, text
            return status < 300 or status in accepted
        return False

    def lines(self, ledger: str) -> list[str]:
        path = self.ledgers / ledger
        return path.read_text().splitlines() if path.exists() else []

    def living(self, name: str) -> list[int]:
        """Returns the release of each running process of a service."""
        return [int(release) for pid, release in map(str.split, self.lines(name)) if is_running(int(pid))]


def is_built_in(task_id: str) -> bool:
    return ".instance-" in task_id or task_id.startswith(("ct~", "ct:"))
