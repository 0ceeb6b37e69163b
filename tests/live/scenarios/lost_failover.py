"""Masters that are restored to before a failover neither start nor back up the former holder's copy, and keep the later rows."""

import contextlib
import json
import time
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from daemons import wait
from data_loss.failover import Database
from data_loss.site import Site, hosts_with
from managed import Host
from soak.machines import power_off, power_on

from .node_changes import back_up, restore
from .volume_failover import await_successor, commit, protected, rows


@contextlib.contextmanager
def without_masters(host: Host) -> Iterator[None]:
    """The database keeps running, because other agents renew its lease."""
    rules = "".join(f"ip daddr {it.ip} tcp dport {it.address.rpartition(':')[2]} drop; " for it in host.hosts.masters())
    host.run("nft", "-f", "-", input=f"table ip cut {{\nchain out {{ type filter hook output priority 0; {rules}}}\n}}\n")
    yield
    host.run("nft", "delete", "table", "ip", "cut")


@contextlib.contextmanager
def without_power(host: Host) -> Iterator[None]:
    power_off(host)
    yield
    power_on(host)


def run(mesolith: str, _: Random) -> None:
    checks = [partial(check_restore, absence=it) for it in (without_masters, without_power)]
    for check in [*checks, check_stopped]:
        with hosts_with(mesolith, 6, "postgres") as hosts:
            site, masters = Site(hosts, hosts.all, masters=3), hosts.all[:3]
            database = Database(site, constraints=[f"hostname:UNLIKE:{it.name}" for it in masters])
            site.admin("backup", "enable", hosts.directory / "repository")
            with protected(database):
                check(database, masters)


def fail_over(database: Database, client: Host) -> tuple[Host, Host, int]:
    """Backs up the masters first. Returns both holders, and a row that only the second has."""
    former = database.holder()
    back_up(client)
    power_off(former)
    await_successor(database, former, client)
    return former, database.holder(), commit(database, client)


def check_stopped(database: Database, masters: list[Host]) -> None:
    """Without a task, nothing shows which copy is newer."""
    site, client = database.site, masters[0]

    def conflicts() -> dict[str, str]:
        found = json.loads(site.admin("conditions", "--json", check=False).stdout or "[]")
        return {it["object"]: it["cause"] for it in found if it["code"] == "volume-conflict"}

    former, successor, row = fail_over(database, client)
    site.step("the database is stopped, and the masters are restored")
    site.compose("shop", "stop")
    wait("the end of the database", lambda: not database.writers(), site.timeout)
    restore(*masters)
    power_on(former)
    wait("the former holder's agent", lambda: site.hosts.nodes()[former.name]["agent"], site.timeout)
    site.admin("backup", "confirm-restore")
    cause = wait("the conflict", lambda: conflicts().get(successor.name), site.timeout)
    [copy] = json.loads(site.member("backup", "copies", "--json"))
    assert copy["id"] in cause and copy["volume"] in cause, (copy, cause)
    site.member("backup", "restore-copy", copy["id"])
    assert row in rows(database, client) and database.holder() is successor
    wait("the end of the conflict", lambda: not conflicts(), site.timeout)


def check_restore(database: Database, masters: list[Host], absence: Callable[[Host], contextlib.AbstractContextManager]) -> None:
    site, client = database.site, masters[0]
    former, successor, row = fail_over(database, client)
    site.step(f"the masters are restored, and {successor.name} is {absence.__name__.replace('_', ' ')}")
    with absence(successor):
        restore(*masters)
        power_on(former)
        check_former_copy(database, former)
    wait("the successor's agent", lambda: site.hosts.nodes()[successor.name]["agent"], site.timeout)
    site.admin("backup", "confirm-restore")
    assert row in rows(database, client) and database.holder() is successor
    site.member("backup", "now", "team/shop")


def check_former_copy(database: Database, former: Host) -> None:
    site, since_ms = database.site, time.time() * 1000
    wait("the refusal", lambda: "may be outdated" in site.admin("backup", "now", "team/shop", check=False).stderr, site.timeout)
    assert all(it["atMs"] < since_ms for it in json.loads(site.admin("backup", "list", "team/shop", "--json")))
    assert former not in database.writers()
