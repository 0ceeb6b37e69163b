"""A PostgreSQL that can fail over, its clients on every host, and an observer of its processes outside the cluster."""

import contextlib
import json
import os
import re
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from daemons import wait
from managed import Host
from soak.machines import cgroup_root

from .site import Site, on

SERVICE = "team/shop/db"
DB = {"image": "postgres", "volumes": ["data:/var/lib/postgresql/data"]}
CLIENT = {"image": "postgres", "command": "sleep 86400", "stop_grace_period": "0s"}


class Database:
    def __init__(self, site: Site, max_loss: str = "2m", **keys: Any) -> None:
        """`keys` are further ones of its `x-mesolith`."""
        self.site, self.keys = site, {"failover": {"max_loss": max_loss}} | keys

    def up(self) -> None:
        clients = {it.name: CLIENT | on(it, scratch=True, monitor="0s") for it in self.site.members}
        self.site.up("shop", clients | {"db": DB | {"x-mesolith": self.keys}}, ["data"])

    def psql(self, query: str, client: Host) -> str:
        """Connects by the service's name from a host. Returns nothing while the database is down."""
        words = ["psql", "postgresql://postgres@db/shop?connect_timeout=2", "-Atc", query]
        return self.site.compose("shop", "exec", client.name, *words, check=False).stdout.strip()

    def writers(self) -> dict[Host, set[int]]:
        """Returns the processes of the server on each host, according to the kernel."""
        found: dict[Host, set[int]] = {}
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                name, state = re.match(r"\d+ \((.*)\) (\w)", Path(f"/proc/{pid}/stat").read_text() or "0 () Z", re.DOTALL).groups()
                if name == "postgres" and state != "Z":
                    cgroups = Path(f"/proc/{pid}/cgroup").read_text()
                    for host in filter(lambda it, cgroups=cgroups: cgroup_root(it) in cgroups, self.site.members):
                        found.setdefault(host, set()).add(int(pid))
        return found

    def holder(self) -> Host:
        [host] = wait("a writer", self.writers, self.site.timeout)
        return host

    def postmaster(self) -> int:
        def started(pid: int) -> int:
            with contextlib.suppress(OSError):
                return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])
            return 1 << 62

        [pids] = self.writers().values()
        return min(pids, key=started)

    def conditions(self) -> dict[str, str] | None:
        """Returns the causes of the service's problems by their codes, or `None` without a leader."""
        result = self.site.admin("conditions", "--json", check=False)
        if not result.stdout:
            return None
        return {it["code"]: it["cause"] for it in json.loads(result.stdout) if it["object"] == f"/{SERVICE}"}

    def await_protection(self) -> None:
        """Waits until a failover is possible, and the service is up."""

        def is_protected() -> bool:
            time.sleep(1)
            found = self.conditions()
            return found is not None and set(found) <= {"failed-over"}

        wait("the protection", is_protected, 2 * self.site.timeout)

    @contextlib.contextmanager
    def observed(self) -> Iterator[None]:
        """Fails if the server ever runs on two hosts."""
        stop, overlaps, samples = threading.Event(), [], []

        def observe() -> None:
            while not stop.wait(0.2):
                samples.append(len(writers := self.writers()))
                if len(writers) > 1:
                    overlaps.append((time.time(), [it.name for it in writers]))

        thread = threading.Thread(target=observe)
        thread.start()
        try:
            yield
            assert thread.is_alive() and 1 in samples, "the observer has seen no writer"
        finally:
            stop.set()
            thread.join()
        assert not overlaps, overlaps
        self.site.step(f"no overlapping writers in {len(samples)} samples")


@contextlib.contextmanager
def partition(site: Site, host: Host) -> Iterator[None]:
    """Drops all packets between a host and the others. Meanwhile, commands go to the others."""
    others = ", ".join(it.ip for it in site.members if it is not host)
    chains = [("in", "prerouting", "saddr"), ("out", "postrouting", "daddr")]
    rules = "".join(
        f"chain cut_{name} {{ type filter hook {hook} priority -400; ip {field} {{ {others} }} drop; }}\n" for name, hook, field in chains
    )
    host.run("nft", "-f", "-", input=f"table ip partition {{\n{rules}}}\n")
    try:
        with avoiding(site, host):
            yield
    finally:
        host.run("nft", "delete", "table", "ip", "partition")


@contextlib.contextmanager
def avoiding(site: Site, host: Host) -> Iterator[None]:
    """Keeps the commands from a host's master."""
    masters, everyone = site.environment["MESOLITH_MASTER"], list(site.hosts.all)
    site.hosts.all = [it for it in everyone if it is not host]
    site.environment["MESOLITH_MASTER"] = ",".join(it.address for it in site.hosts.masters())
    try:
        yield
    finally:
        site.environment["MESOLITH_MASTER"], site.hosts.all = masters, everyone
