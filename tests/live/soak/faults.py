"""The faults and operations. A fault is a context manager that lasts as long as its effect, and yields its description."""

import contextlib
import shutil
from collections.abc import Iterator
from random import Random

from cluster import kill
from daemons import wait
from data_loss.failover import avoiding
from data_loss.site import Site
from managed import Host, ip

from . import failover, machines
from .writers import writers


def restartable(site: Site, rng: Random) -> Host:
    """The daemons of the first host keep running, so that their leaks add up."""
    return rng.choice(site.members[1:])


@contextlib.contextmanager
def kill_daemon(site: Site, rng: Random) -> Iterator[str]:
    host = restartable(site, rng)
    name = rng.choice(["agent", "master"]) if host in site.hosts.masters() else "agent"
    kill(wait(f"the {name} of {host.name}", lambda: host.daemon(name)))
    yield f"the {name} of {host.name} is killed"


@contextlib.contextmanager
def kill_database(site: Site, rng: Random) -> Iterator[str]:
    volume, containers = rng.choice(sorted(wait("a database", writers, site.timeout).items()))
    for pids in containers.values():
        for pid in pids:
            kill(pid)
    yield f"the writer of {volume} is killed"


@contextlib.contextmanager
def cut_off(host: Host) -> Iterator[str]:
    ip(f"link set {host.name} nomaster")
    yield f"{host.name} is cut off"
    ip(f"link set {host.name} master lan")


def partition(site: Site, rng: Random) -> contextlib.AbstractContextManager[str]:
    return cut_off(rng.choice(site.members))


def lose_holder(site: Site, _: Random) -> contextlib.AbstractContextManager[str]:
    return cut_off(site.owner(failover.VOLUME))


def fail_over(site: Site) -> None:
    """Cuts the holder off until another host has taken over."""
    holder, count = site.owner(failover.VOLUME), len(failover.completed(site))
    with cut_off(holder) as description, avoiding(site, holder):
        site.step(f"{description} until its database has failed over")
        failover.await_outlook(site, "the failover", lambda _: len(failover.completed(site)) > count)


@contextlib.contextmanager
def reboot(site: Site, rng: Random) -> Iterator[str]:
    machines.power_off(host := restartable(site, rng))
    yield f"{host.name} has no power"
    machines.power_on(host)


@contextlib.contextmanager
def full_disk(site: Site, rng: Random) -> Iterator[str]:
    host = restartable(site, rng)
    wait("a full disk", lambda: machines.resize_disk(host, shutil.disk_usage(host.work_dir).used))
    yield f"the disk of {host.name} is full"
    assert machines.resize_disk(host, machines.DISK_BYTES)


def drain(site: Site, rng: Random) -> list[str]:
    return ["node", "drain", "--wait", rng.choice(sorted(it["host"] for it in site.status()["subjects"] if it.get("host")))]


def back_up(_: Site, __: Random) -> list[str]:
    return ["backup", "now"]


def rotate_ca(_: Site, __: Random) -> list[str]:
    return ["node", "rotate-ca"]


# The longest lets the masters mark an agent unreachable.
OUTAGE_SECONDS = [2, 5, 10, 10, 20, 100]
# Each fault has its possible durations.
FAULTS = dict.fromkeys([kill_daemon, kill_database], (2, 10)) | dict.fromkeys([partition, reboot, full_disk], OUTAGE_SECONDS)
# This is long enough for a failover, unless the machine is busy.
FAULTS[lose_holder] = [60]
# These return the words of an administrator's command.
OPERATIONS = [drain, back_up, rotate_ca]
