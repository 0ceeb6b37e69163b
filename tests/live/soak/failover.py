"""A database that fails over may lose only the commits of the periods that the cluster reports."""

import json
import time
from typing import Any

from daemons import wait
from data_loss.ledger import Ledger
from data_loss.site import Site

MAX_LOSS_SECONDS = 120
VOLUME = "/guest/guest-bank/sqlite"


class LossyLedger(Ledger):
    """Continues after the last commit that its only database has."""

    def __init__(self, *arguments: Any) -> None:
        # When each commit was sent and acknowledged.
        self.present: list[tuple[float, float]] = []
        self.missing: list[tuple[float, float]] = []
        super().__init__(*arguments)

    def send(self, name: str) -> int | None:
        sent = time.time()
        while (status := super().send(name)) == 409:
            self.missing.append(self.present.pop())
            self.acknowledged[name] -= 1
        if status == 200:
            self.present.append((sent, time.time()))
        return status

    def check_losses(self, site: Site) -> None:
        events = [json.loads(it) for it in site.admin("events", "--json", "--event=FailoverCompleted").splitlines()]
        periods = [[int(it[key]) / 1000 for key in ("saved_at_ms", "stopped_at_ms")] for it in events]
        site.step(f"{len(periods)} failovers have lost {len(self.missing)} commits")
        assert periods and all(end - start <= MAX_LOSS_SECONDS for start, end in periods), periods
        for sent, acknowledged in self.missing:
            assert any(start <= acknowledged and sent <= end for start, end in periods), (sent, acknowledged, periods)


def await_protection(site: Site) -> None:
    def is_protected() -> bool:
        time.sleep(1)
        return all(it["code"] != "failover-blocked" for it in json.loads(site.admin("conditions", "--json", check=False).stdout))

    site.admin("backup", "now")
    wait("the protection", is_protected, site.timeout)
