"""Runs a sequence of faults against a database with `failover`, on three masters."""

import time
from collections import Counter

from daemons import wait
from managed import Host

from operations import faults
from operations.generate import Step
from operations.ledger import MAX_LOSS_SECONDS, Store
from operations.site import TIMEOUT_SECONDS, Site

# Longer than a lease and the start of a failover.
OUTAGE_SECONDS = 40


class Sequence:
    def __init__(self, site: Site, number: int) -> None:
        self.site, self.name, self.counts = site, f"shop{number}", Counter()
        self.store = Store(site, self.name, "failover")
        self.directory = self.store.directory

    def play(self, steps: list[Step]) -> None:
        self.store.deploy()
        for step in steps:
            self.store.write()
            self.site.hosts.cli("backup", "now", self.store.id, timeout=TIMEOUT_SECONDS)
            wait("a successor", self.successor, TIMEOUT_SECONDS)
            self.store.write()
            getattr(self, step.kind)(step)
            self.counts[step.kind] += 1
            self.store.ledger.check(self.store.served())

    def remove(self) -> None:
        self.store.remove()

    def host(self, name: str | None) -> Host | None:
        return next((it for it in self.site.hosts if it.name == name), None)

    def holder(self) -> Host:
        volumes = self.site.get("workloads/volumes")["volumes"]
        return self.host(next(it["host"] for it in volumes if it["service"] == f"/team/{self.store.name}"))

    def successor(self) -> Host | None:
        return self.host(next((it["successor"] for it in self.site.get(f"workloads/services{self.store.id}")["failover"]), None))

    def lose(self, _: Step) -> None:
        """Until the holder returns, its disk counts as lost."""
        before, holder = self.store.served(), self.holder()
        with faults.powered_off(self.site, holder):
            lost_at = time.time()
            missing = set(before) - set(self.store.served())
            assert all(lost_at - self.store.ledger.rows[row] <= MAX_LOSS_SECONDS for row in missing), f"{missing} exceed max_loss"
            self.store.write()
        self.counts["rows of lost disks"] += len(missing)

    def successor_fails(self, step: Step) -> None:
        """The third host takes over if the successor cannot read the repository."""
        with faults.without_repository(self.site, self.successor()):
            self.lose(step)

    def shut_down(self, _: Step) -> None:
        before = self.store.served()
        with faults.shut_down(self.site, self.holder()):
            time.sleep(OUTAGE_SECONDS)
        assert set(before) <= set(self.store.served()), "a clean reboot has discarded writes"

    def cut(self, _: Step) -> None:
        """The holder is still reachable through the third host, so the data moves whole or stays."""
        before, holder, leader = self.store.served(), self.holder(), self.site.hosts.leader()
        with faults.broken_link(self.site, holder, self.successor() if holder is leader else leader):
            time.sleep(2 * OUTAGE_SECONDS)
        assert set(before) <= set(self.store.served()), "one broken link has discarded writes"
