"""Runs a sequence of faults against a database with `failover`, on three masters."""

import time
from collections import Counter

from managed import Host

from operations import faults
from operations.generate import Step
from operations.ledger import MAX_LOSS_SECONDS, Store
from operations.site import Site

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
            self.site.wait("a backup", self.back_up)
            self.site.wait("a successor", self.successor)
            self.store.write()
            getattr(self, step.kind)(step)
            self.counts[step.kind] += 1
            self.store.ledger.check(self.store.served())

    def remove(self) -> None:
        self.store.remove()
        self.site.delete_copies(self.site.copies())

    def back_up(self) -> bool:
        """The masters may still be electing a leader."""
        return self.store.cli("backup", "now", self.store.id, check=False) is not None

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
            self.check_loss(before, lost_at)
            self.store.write()

    def check_loss(self, before: list[str], lost_at: float) -> None:
        missing = set(before) - set(self.store.served())
        assert all(lost_at - self.store.ledger.rows[row] <= MAX_LOSS_SECONDS for row in missing), f"{missing} exceed max_loss"
        self.counts["rows of lost disks"] += len(missing)

    def backups_fail(self, _: Step) -> None:
        """The holder fails after it has stored no backup for longer than `max_loss`, so the service must wait for it."""
        holder = self.holder()
        with faults.without_repository(self.site, holder):
            self.store.write()
            time.sleep(MAX_LOSS_SECONDS)
            before = self.store.write()
        with faults.powered_off(self.site, holder):
            lost_at = time.time()
            time.sleep(OUTAGE_SECONDS)
        self.check_loss(before, lost_at)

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
