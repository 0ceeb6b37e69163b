"""A database that fails over may lose only the commits of the periods that the cluster reports."""

import json
import time
from collections.abc import Callable
from typing import Any

from daemons import wait
from data_loss.site import Site

from .ledger import SoakLedger

MAX_LOSS_SECONDS = 120
SERVICE = "/guest/guest-bank/web"
VOLUME = "/guest/guest-bank/sqlite"


class LossyLedger(SoakLedger):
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
        periods = [[int(it[key]) / 1000 for key in ("saved_at_ms", "stopped_at_ms")] for it in completed(site)]
        site.step(f"{len(periods)} failovers have lost {len(self.missing)} commits")
        assert periods and all(end - start <= MAX_LOSS_SECONDS for start, end in periods), periods
        for sent, acknowledged in self.missing:
            assert any(start <= acknowledged and sent <= end for start, end in periods), (sent, acknowledged, periods)


def completed(site: Site) -> list[dict[str, Any]]:
    """Returns the events of the completed failovers, once there is a leader."""

    def attempt() -> list[str]:
        result = site.admin("events", "--json", "--event=FailoverCompleted", check=False)
        return [] if result.returncode else [result.stdout]

    [output] = wait("the events", attempt, site.timeout)
    return [json.loads(it) for it in output.splitlines()]


def outlook(site: Site) -> dict[str, Any]:
    """Returns what a failure of the holder would cause, or nothing while there is no leader."""
    time.sleep(2)
    shown = site.admin("service", "show", SERVICE, "--json", check=False).stdout
    return next(iter(json.loads(shown or "{}").get("failover") or []), {})


def await_outlook(site: Site, what: str, is_expected: Callable[[dict[str, Any]], Any]) -> None:
    try:
        wait(what, lambda: is_expected(outlook(site)), site.timeout)
    except AssertionError as error:
        error.add_note(str(outlook(site)))
        raise


def await_protection(site: Site) -> None:
    site.admin("backup", "now")
    await_outlook(site, "the protection", lambda it: it.get("successor") and not it.get("blocked"))
