"""Starts masters behind relays, with a preloaded library that delays fsync and, optionally, a small tmpfs each."""

import http.client
import json
import os
import random
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from unittest import SkipTest

from cluster import Cluster
from faults import preload
from faults.kinds import empty, fill

from .relay import Relay


class ConditionedCluster(Cluster):
    """Members are named master-1, agent-1 and so on. `disk_bytes` enables `fill_disk` and requires root."""

    def __init__(
        self,
        mesolith: str,
        masters: int,
        agents: int,
        master_flags: Sequence[str] = (),
        agent_flags: Sequence[str] = (),
        disk_bytes: int | None = None,
    ) -> None:
        if not shutil.which("cc") or (disk_bytes and os.geteuid() != 0):
            raise SkipTest("needs cc (Debian: gcc), and root to mount a tmpfs")
        super().__init__(mesolith, masters, agents)
        self.master_flags, self.agent_flags, self.disk_bytes = master_flags, agent_flags, disk_bytes
        self.relays, self.ports = [], set()
        self.cleanup = ExitStack()

    def __exit__(self, error: type[BaseException] | None = None, *rest: object) -> None:
        self.stop()
        self.cleanup.close()
        super().__exit__(error, *rest)

    def launch(self) -> None:
        relay_ports = sorted(self.free_port() for _ in range(self.shape[0]))
        quorum = ",".join(f"127.0.0.1:{port}" for port in relay_ports)
        for number, port in enumerate(relay_ports, 1):
            name = f"master-{number}"
            flags = ["--masters", quorum, "--advertise-port", str(port), *self.master_flags]
            member = self.define(name, self.free_port(), *flags, prefix=preload.prepare(self, name))
            member["address"] = f"127.0.0.1:{port}"
            self.relays.append(self.cleanup.enter_context(closing(Relay(port, member["port"]))))
            if self.disk_bytes:
                os.mkdir(self.path(name))
                subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={self.disk_bytes}", "tmpfs", self.path(name)], check=True)
                self.cleanup.callback(subprocess.run, ["umount", self.path(name)], check=True)
        for number in range(1, self.shape[1] + 1):
            self.define(f"agent-{number}", self.free_port(), "--master", quorum, *self.agent_flags)
        for name in self.masters | self.agents:
            self.start(name)
        self.wait_ready()

    def free_port(self) -> int:
        """Returns a port below the ephemeral range, so that it stays free while its member is down."""
        while True:
            # The browser tests, which can run meanwhile, use lower ports.
            port = random.randrange(16500, 20000)
            with suppress(OSError), socket.create_server(("127.0.0.1", port)):
                if port not in self.ports:
                    self.ports.add(port)
                    return port

    def running_masters(self) -> list[str]:
        return [name for name, member in self.masters.items() if member["pid"]]

    def request(self, name: str, path: str, method: str = "GET", body: object = None) -> tuple[int, str]:
        """Sends a request directly to one member. Returns the status (0 without a response) and the body."""
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", self.member(name)["port"], timeout=20)) as connection:
                connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
                response = connection.getresponse()
                return response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            return 0, str(error)

    def leader(self) -> str | None:
        return next((name for name in self.running_masters() if self.request(name, "/state-summary")[0] == 200), None)

    def wait_ready(self) -> None:
        self.wait("all masters to be ready", lambda: all(self.request(name, "/ready")[0] == 200 for name in self.running_masters()))

    def set_round_trip(self, milliseconds: float) -> None:
        """Delays all traffic to the masters' advertised addresses: from peers, agents and clients."""
        for relay in self.relays:
            relay.round_trip_ms = milliseconds

    def set_fsync_delay(self, milliseconds: int) -> None:
        """Delays every fsync of every master."""
        for name in self.masters:
            preload.change(self, name, sync_ms=milliseconds)

    def set_clock(self, name: str, ahead_seconds: int) -> None:
        """Steps one master's system clock to this offset from the true time."""
        preload.change(self, name, ahead_s=ahead_seconds)

    def fill_disk(self, name: str) -> None:
        assert os.path.ismount(self.path(name)), "fill_disk requires disk_bytes"
        fill(self, name)

    def free_disk(self, name: str) -> None:
        empty(self, name)

    def backup(self, *flags: str) -> str:
        """Takes a backup from the leader and returns its directory."""
        directory = tempfile.mkdtemp(prefix="backup-", dir=self.directory)
        self.cli("backup", "create", directory, *flags)
        return directory

    def restore(self, backup: str, first: str = "master-1") -> None:
        """Destroys all masters and rebuilds the quorum from a backup."""
        self._destroy_masters(keep=None)
        self.cli("backup", "restore", backup, "--work-dir", self.path(first), "--address", self.masters[first]["address"])
        self._grow_from(first)

    def recover(self, survivor: str) -> None:
        """Destroys all other masters and rebuilds the quorum from the survivor."""
        self._destroy_masters(keep=survivor)
        self.cli("quorum", "recover", "--work-dir", self.path(survivor), "--address", self.masters[survivor]["address"])
        self._grow_from(survivor)

    def _destroy_masters(self, keep: str | None) -> None:
        for name in self.masters:
            self.kill(name)
        for name in self.masters.keys() - {keep}:
            for file in Path(self.path(name)).iterdir():
                file.unlink()

    def _grow_from(self, first: str) -> None:
        self.start(first)
        for name in sorted(self.masters.keys() - {first}):
            member = self.masters[name]
            if "--join" not in member["command"]:
                member["command"].append("--join")
            self.start(name)
            self.quorum("add", member["address"])
        self.wait_ready()
