"""The manual's etcd as a project, and an observer of its processes that no report of the cluster affects."""

import contextlib
import json
import subprocess
import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from contract import operations, read
from daemons import wait
from data_loss.site import Site
from managed import Host

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/etcd/compose.yaml"
SERVICE = "/team/store/etcd"
FIRST_PORT = 23791
TIMEOUT_SECONDS = 400
# A leader stops last, and the file `hold` refuses the stop.
MAY_STOP = """test ! -e /dev/shm/hold || { echo held; exit 1; }
etcdctl endpoint status | grep -q ', true, false,' && exit 10 || true"""
# Like the example's check, this needs a quorum. It takes less CPU time.
HEALTH = {"test": ["CMD", "wget", "-qO-", "http://127.0.0.1:2379/health"], "interval": "1s", "timeout": "2s", "retries": 2}


def poll(what: str, condition: Callable[[], Any]) -> Any:
    """Waits like `wait`, with pauses that leave the CPUs to the cluster."""
    return wait(what, lambda: condition() or time.sleep(0.6), TIMEOUT_SECONDS)


@dataclass(frozen=True)
class Member:
    pid: int
    slot: int
    host: Host
    release: int
    is_frozen: bool


class Store:
    """The image is a stand-in from Debian's packages."""

    def __init__(self, site: Site, size: int) -> None:
        self.site, self.size, self.directory = site, size, site.hosts.directory / "store"
        self.hosts, self.ports = site.hosts, range(FIRST_PORT, FIRST_PORT + size)
        # The number of the latest good release, and whether a bad one has followed it.
        self.release, self.is_bad = 1, False
        self.directory.mkdir()
        (self.directory / "compose.yaml").write_text(EXAMPLE.read_text())
        self.define()

    def compose(self, *words: str) -> str:
        return self.site.compose("store", *words, timeout=TIMEOUT_SECONDS)

    def define(self) -> None:
        peers = ",".join(f"etcd-{slot}=http://etcd-{slot}:2380" for slot in range(1, self.size + 1))
        own = {
            "image": "etcd",
            "command": ["etcd", *["--no-such-flag"] * self.is_bad],
            "environment": {"RELEASE": str(self.release), "ETCD_INITIAL_CLUSTER": peers},
            "ports": [f"{self.ports[0]}-{self.ports[-1]}:2379"],
            "healthcheck": HEALTH,
            "deploy": {"replicas": self.size},
            "x-mesolith": {"withdrawal": "0s", "monitor": "0s", "members": {"may_stop": MAY_STOP}},
        }
        (self.directory / "compose.override.yaml").write_text(json.dumps({"services": {"etcd": own}}))

    def submit(self) -> None:
        self.define()
        self.start_operation(["compose", "--namespace=team", "up", "--detach"], self.site.environment)

    def start_operation(self, words: list[str], environment: dict[str, str]) -> None:
        """Runs a command until it has submitted its operation, and then kills it."""
        known = {it["id"] for it in operations(self.hosts)}
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen([self.hosts.mesolith, *words], cwd=self.directory, env=environment, **output) as client:

            def is_submitted() -> bool:
                status = client.poll()
                if any(it["id"] not in known for it in operations(self.hosts)):
                    return True
                assert not status, client.stdout.read()
                return status == 0

            try:
                poll("the operation", is_submitted)
            finally:
                client.kill()

    def summary(self) -> dict:
        return next(it for it in read(self.hosts, "workloads/services")["services"] if it["id"] == SERVICE)

    def request(self, host: Host, port: int, path: str, body: dict, timeout: float = 2) -> dict:
        with urllib.request.urlopen(f"http://{host.ip}:{port}/v3/{path}", json.dumps(body).encode(), timeout=timeout) as response:
            return json.load(response)

    def status(self, slot: int) -> dict:
        return self.request(self.hosts.masters()[0], self.ports[slot - 1], "maintenance/status", {})

    def members(self) -> list[Member]:
        """Lists the processes of good releases."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError, KeyError):
                if (process / "cmdline").read_bytes() != b"etcd\0":
                    continue
                cgroups = (process / "cgroup").read_text()
                variables = dict(it.partition("=")[::2] for it in (process / "environ").read_text().split("\0"))
                is_frozen = (process / "stat").read_text().rpartition(") ")[2].startswith("T")
                for host in self.hosts:
                    if f"{self.hosts.directory.name}-{host.name}" in cgroups:
                        slot = int(variables["ETCD_NAME"].removeprefix("etcd-"))
                        found.append(Member(int(process.name), slot, host, int(variables["RELEASE"]), is_frozen))
        return sorted(found, key=lambda member: member.slot)

    def await_all(self) -> None:
        """Waits until all members run the latest good release on different hosts, and each port leads to its own."""

        def are_serving() -> bool:
            members = self.members()
            return (
                [it.release for it in members] == [self.release] * self.size
                and len({it.host for it in members}) == self.size
                and len({self.status(it.slot)["header"]["member_id"] for it in members}) == self.size
                and (own := self.summary())["state"] == "healthy"
                and own["stopping"] + own["evacuating"] == 0
            )

        try:
            poll("all members", are_serving)
        except AssertionError as error:
            error.add_note(f"{self.members()}\n{self.summary()}")
            raise

    def shell(self, slot: int, script: str) -> str:
        return self.compose("exec", "--index", str(slot), "etcd", "sh", "-ec", script)
