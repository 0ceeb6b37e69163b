"""PostgreSQL with `failover` outlives its host, is not stopped by maintenance, and never runs on two hosts.

`PARTITIONS` is the number of partitions of `volume-failover-partitions`, by default 50. That needs SeaweedFS's `weed` in the PATH.
"""

import contextlib
import os
import re
import secrets
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from cluster import descendants, kill
from daemons import require, wait
from data_loss.failover import DB, SERVICE, Database, avoiding, partition
from data_loss.keys import cheapen_keys
from data_loss.site import Site, hosts_with
from managed import Host
from soak.machines import power_off, power_on

from .backups_faults import finish, start
from .backups_proof import CREDENTIALS, REPOSITORY, keys_in_s3, start_s3

# The time after its election from which a leader assumes that a silent holder has stopped.
EXPIRY_SECONDS = 23
# Longer than a lease and the wait for its expiry.
OUTAGE_SECONDS = 30
MAX_LOSS_SECONDS = 120


def run(mesolith: str, _: Random) -> None:
    with hosts_with(mesolith, 3, "postgres") as hosts:
        site = Site(hosts, hosts.all, masters=3)
        database = Database(site)
        check_rejections(site)
        site.admin("backup", "enable", hosts.directory / "repository")
        with protected(database):
            check_requested_backup(site)
            check_maintenance(database)
            check_power_cut(database)
            check_partition(database, "agent")
            check_move(database)
            check_old_backup(database)


def run_leader(mesolith: str, _: Random) -> None:
    """The leader is cut off with the holder, and steps down long after the next election."""
    with hosts_with(mesolith, 3, "postgres") as hosts:
        hosts.environment |= {"MESOLITH_RAFT_ELECTION_TIMEOUT": "6secs"}
        site = Site(hosts, hosts.all, masters=3)
        database = Database(site)
        site.admin("backup", "enable", hosts.directory / "repository")
        with protected(database):
            hosts.lead(database.holder())
            database.await_protection()
            with checked_failover(database) as (lost, client), partition(site, lost):
                wait("the end of the lease", lambda: lost not in database.writers(), EXPIRY_SECONDS)
                await_successor(database, lost, client)


def run_partitions(mesolith: str, rng: Random) -> None:
    require(weed="seaweedfs")
    with hosts_with(mesolith, 3, "postgres") as hosts:
        start_s3(hosts)
        site = Site(hosts, hosts.all, masters=3)
        database, key = Database(site), secrets.token_hex(16)
        enable = {"env": hosts.administrator() | CREDENTIALS | {"MESOLITH_RECOVERY_KEY": key}, "check": False}
        wait("the bucket", lambda: site.admin("backup", "enable", REPOSITORY, **enable).returncode == 0, site.timeout)
        site.admin("backup", "now")
        cheapen_keys(key, site.status, keys_in_s3, site.timeout)
        with protected(database):
            for number in range(int(os.environ.get("PARTITIONS", "50"))):
                site.step(f"partition {number + 1}")
                if rng.random() < 0.3:
                    check_short_partition(database, rng.uniform(16, 30))
                else:
                    check_partition(database, rng.choice([None, "agent", "shim"]))


@contextlib.contextmanager
def protected(database: Database) -> Iterator[None]:
    with database.observed():
        database.up()
        wait("the table", lambda: database.psql("CREATE TABLE IF NOT EXISTS rows (id bigint)", database.site.members[0]))
        database.site.member("backup", "now", "team/shop")
        database.await_protection()
        yield


def check_rejections(site: Site) -> None:
    for keys, cause in [({}, "requires backups"), ({"volumes": []}, "requires a named or persistent volume")]:
        try:
            site.up("shop", {"db": DB | keys | {"x-mesolith": {"failover": {"max_loss": "2m"}}}}, ["data"])
        except AssertionError as error:
            assert cause in str(error), error
        else:
            raise AssertionError(f"it was accepted, but {cause}")


def check_requested_backup(site: Site) -> None:
    """`backup now` does not wait for the journal to follow the volume's scheduled backups, which takes up to an hour."""

    def requests() -> str:
        return site.admin("events", "--json", "--event=BackupRequested")

    def is_overtaken() -> bool:
        time.sleep(1)
        saved = {it["name"]: it["lastMs"] or 0 for it in site.status()["subjects"]}
        return requested < saved["(cluster)"] < saved["/team/shop/data"]

    site.step("a scheduled backup overtakes a requested one")
    earlier = requests()
    requested, command = time.time() * 1000, start(site, "backup", "now")
    wait("the request", lambda: requests() != earlier)
    command.send_signal(signal.SIGSTOP)
    wait("a scheduled backup", is_overtaken, site.timeout)
    command.send_signal(signal.SIGCONT)
    status, output = finish(command)
    assert status == 0, output


def other(database: Database, host: Host) -> Host:
    return next(it for it in database.site.members if it is not host)


def commit(database: Database, client: Host) -> int:
    """Returns the id of a row whose commit was acknowledged, which is a time in milliseconds before that commit."""

    def insert() -> int:
        row = int(time.time() * 1000)
        return row if database.psql(f"INSERT INTO rows VALUES ({row})", client) == "INSERT 0 1" else 0

    return wait("a commit", insert, database.site.timeout)


def rows(database: Database, client: Host) -> set[int]:
    output = wait("the rows", lambda: database.psql("SELECT 0 UNION SELECT id FROM rows", client), database.site.timeout)
    return set(map(int, output.split()))


def restart_agent(host: Host) -> None:
    pid = host.daemon("agent")
    host.crash("agent")
    wait("the next agent", lambda: host.daemon("agent") not in (None, pid))


def check_maintenance(database: Database) -> None:
    site, holder, postmaster = database.site, database.holder(), database.postmaster()
    site.step("the holder's agent restarts")
    restart_agent(holder)
    commit(database, holder)
    site.step("all masters are down, and every agent restarts")
    masters = [it.daemon("master") for it in site.members]
    for pid in masters:
        kill(pid, signal.SIGSTOP)
    for host in site.members:
        restart_agent(host)
        time.sleep(OUTAGE_SECONDS / 3)
    assert database.postmaster() == postmaster
    for pid in masters:
        kill(pid, signal.SIGCONT)
    database.await_protection()
    commit(database, holder)
    assert database.postmaster() == postmaster


@contextlib.contextmanager
def checked_failover(database: Database) -> Iterator[tuple[Host, Host]]:
    """Yields the holder and another host. The block loses the holder, awaits the failover, and brings the holder back."""
    site, lost = database.site, database.holder()
    client, kept = other(database, lost), copies(lost)
    saved = commit(database, client)
    site.member("backup", "now", "team/shop")
    last = commit(database, client)
    acknowledged = time.time()
    yield lost, client
    wait("the kept copy", lambda: copies(lost) - kept, site.timeout)
    database.await_protection()
    assert database.holder() is not lost
    period = r"from (\S+[ T]\S+?)Z? to (\S+[ T]\S+?)Z? are missing"
    periods = re.findall(f"from {lost.name} to {database.holder().name}; the writes {period}", why := site.member("why", SERVICE))
    assert periods, why
    start, end = max([datetime.fromisoformat(it).replace(tzinfo=UTC).timestamp() for it in ends] for ends in periods)
    found = rows(database, client)
    assert saved in found and saved / 1000 <= start + 1 and end - start <= MAX_LOSS_SECONDS, (saved, start, end)
    assert last in found or start <= acknowledged and last / 1000 <= end + 1, (last, start, end)
    assert "failed-over" in database.conditions()


def copies(host: Host) -> set[Path]:
    return set(host.work_dir.glob("agent/volumes/.conflicts/*/*/PG_VERSION"))


def await_successor(database: Database, lost: Host, client: Host) -> None:
    began = time.monotonic()
    wait("the successor", lambda: time.sleep(0.5) or set(database.writers()) - {lost}, 2 * database.site.timeout)
    commit(database, client)
    database.site.step(f"it serves again after {time.monotonic() - began:.0f} s")


def check_power_cut(database: Database) -> None:
    with checked_failover(database) as (lost, client):
        database.site.step(f"{lost.name} loses power")
        power_off(lost)
        with avoiding(database.site, lost):
            await_successor(database, lost, client)
        power_on(lost)


def shim_of(pid: int) -> int:
    """Returns the last ancestor of a container's process outside its PID namespace."""
    while os.readlink(f"/proc/{pid}/ns/pid") != os.readlink("/proc/self/ns/pid"):
        pid = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    assert pid in descendants()
    return pid


def check_partition(database: Database, stopped: str | None) -> None:
    """The holder's agent or the database's shim can be `stopped` meanwhile. The other one must then kill the database."""
    with checked_failover(database) as (lost, client):
        database.site.step(f"{lost.name} is cut off" + (f", and its {stopped} is stopped" if stopped else ""))
        pids = {None: [], "agent": [lost.daemon("agent")], "shim": [shim_of(database.postmaster())]}[stopped]
        with partition(database.site, lost):
            for pid in pids:
                kill(pid, signal.SIGSTOP)
            await_successor(database, lost, client)
            for pid in pids:
                kill(pid, signal.SIGCONT)


def check_short_partition(database: Database, seconds: float) -> None:
    """The partition ends at about the time of the expiry, so either host may end up with the database."""
    lost = database.holder()
    database.site.step(f"{lost.name} is cut off for {seconds:.0f} s")
    row = commit(database, lost)
    with partition(database.site, lost):
        time.sleep(seconds)
    time.sleep(OUTAGE_SECONDS - 16)
    database.await_protection()
    assert row in rows(database, lost) or database.holder() is not lost


def check_move(database: Database) -> None:
    source = database.holder()
    database.site.step(f"{source.name} is drained")
    row = commit(database, source)
    # The drain would wait for the client that is pinned to the host.
    database.site.compose("shop", "stop", source.name)
    database.site.drain(source)
    database.site.compose("shop", "start", source.name)
    database.await_protection()
    assert database.holder() is not source and row in rows(database, other(database, source))


def check_old_backup(database: Database) -> None:
    site, lost = database.site, database.holder()
    site.step("the backups stop")
    site.admin("backup", "disable")
    timeout = 2 * MAX_LOSS_SECONDS
    wait("the warning", lambda: time.sleep(2) or "max_loss" in (database.conditions() or {}).get("failover-blocked", ""), timeout)
    # The lease then loses its successor, and so its end.
    time.sleep(OUTAGE_SECONDS / 2)
    row = commit(database, other(database, lost))
    with partition(site, lost):
        time.sleep(OUTAGE_SECONDS)
        assert set(database.writers()) == {lost} and "max_loss" in wait("the leader", database.conditions)["failover-blocked"]
    assert row in rows(database, other(database, lost)) and database.holder() is lost
