"""An example of the manual that a team member has deployed on a managed cluster, and the steps that it must survive."""

import contextlib
import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from daemons import wait
from data_loss.site import Site, hosts_with
from managed import Host
from soak import machines

from .images import StandIn, build
from .ledger import Ledger

EXAMPLES = Path(__file__).resolve().parents[3] / "docs/examples"


@contextlib.contextmanager
def deployed(mesolith: str, name: str, *stand_ins: StandIn, count: int = 4, masters: int = 3, **overrides: dict) -> Iterator[Example]:
    """Deploys `docs/examples/NAME` on `count` hosts. `overrides` has further keys for each service, such as a small heap."""
    archives = {it.image: build(it) for it in stand_ins}
    with hosts_with(mesolith, count) as hosts:
        for image, archive in archives.items():
            link = hosts.registry / f"{image}.tar"
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(archive)
        for host in hosts:
            host.assign_boot_id()
        site = Site(hosts, hosts.all, masters)
        site.timeout = 600
        example = Example(site, name, overrides)
        try:
            example.up()
            site.step(f"{name} is deployed")
            yield example
        except BaseException:
            example.report()
            raise


class Example:
    def __init__(self, site: Site, name: str, overrides: dict[str, dict]) -> None:
        self.site, self.hosts, self.name, self.overrides, self.release = site, site.hosts, name, overrides, 0
        self.directory = shutil.copytree(EXAMPLES / name, site.hosts.directory / name)

    def compose(self, *words: str, **options: Any) -> Any:
        return self.site.compose(self.name, *words, **options)

    def shell(self, service: str, slot: int, script: str, **options: Any) -> Any:
        return self.compose("exec", "--index", str(slot), service, "sh", "-ec", script, **options)

    def up(self) -> None:
        if self.overrides:
            (self.directory / "compose.override.yaml").write_text(json.dumps({"services": self.overrides}))
        self.compose("up", "--wait")

    def report(self) -> None:
        for words in (["ps"], ["logs", "--tail=30"]):
            result = self.compose(*words, check=False, timeout=30)
            print(result.stdout + result.stderr, flush=True)

    def addresses(self) -> list[str]:
        """Returns the addresses of the running hosts, each of which answers on the published ports."""
        return [it.ip for it in self.hosts if it.process]

    def holders(self, service: str) -> list[Host]:
        """Returns the hosts that have the volumes of a stateful service."""
        volumes = json.loads(self.site.admin("service", "volumes", f"team/{self.name}/{service}", "--json"))
        return [it for it in self.hosts if it.name in {volume["host"] for volume in volumes}]

    def update(self, *services: str) -> None:
        """Releases a change of a variable, which replaces every instance of these services."""
        self.release += 1
        for service in services:
            own = self.overrides.setdefault(service, {})
            own["environment"] = own.get("environment", {}) | {"RELEASE": str(self.release)}
        self.up()

    def drain(self, host: Host) -> None:
        self.site.drain(host)
        self.up()

    @contextlib.contextmanager
    def killed(self, host: Host) -> Iterator[None]:
        """Keeps a host without power during the block. Its page cache survives, because the hosts share a kernel."""
        machines.power_off(host)
        yield
        machines.power_on(host)
        host.wait_ready()
        wait("a leader", lambda: self.site.admin("service", "list", check=False).returncode == 0)
        self.up()

    @contextlib.contextmanager
    def measured(self, title: str, ledger: Ledger) -> Iterator[None]:
        """Requires writes after the block, and prints their longest pause."""
        began, failed = time.monotonic(), ledger.failed
        yield
        ledger.await_writes(self.site.timeout)
        self.site.step(f"{title}: the longest pause was {ledger.longest_pause(began):.1f} s, and {ledger.failed - failed} writes failed")

    def survive(self, service: str, ledger: Ledger) -> None:
        """Takes a stateful service through the three steps under load, and checks the ledger."""
        with ledger.load():
            ledger.await_writes(self.site.timeout)
            with self.measured("update", ledger):
                self.update(service)
            with self.measured("drain", ledger):
                self.drain(drained := self.holders(service)[0])
            assert drained not in self.holders(service)
            with self.measured("killed host", ledger), self.killed(self.holders(service)[-1]):
                ledger.await_writes(self.site.timeout, count=50)
        ledger.check(self.site.timeout)
        self.site.step(f"all {len(ledger.acknowledged)} acknowledged writes are stored")
