"""The faults. Each is a context manager that keeps its fault active and yields a description.

It yields None if no healthy daemon is left to apply the fault to.
"""

import os
import signal
import time
from contextlib import contextmanager

from .cluster import CLIENT, FragileCluster
from .wire import CUT, Impairment

BALLAST = "ballast"
# Longer than every timeout.
CLOCK_SECONDS = 30 * 86_400


def single_daemon_fault(names, text, begin, end):
    """Creates a fault that affects one of the daemons that `names` returns."""

    @contextmanager
    def fault(cluster, rng):
        with cluster.victim(rng, names(cluster)) as name:
            if name is None:
                yield None
            else:
                begin(cluster, name)
                yield f"{text} {name}"
                end(cluster, name)

    return fault


def masters(cluster):
    return cluster.masters


def members(cluster):
    return cluster.masters | cluster.agents


def send(number):
    return lambda cluster, name: os.kill(cluster.member(name)["pid"], number)


def fill(cluster, name):
    """Fills a master's disk to the last byte."""
    with open(os.path.join(cluster.path(name), BALLAST), "wb", buffering=0) as file:
        for size in (1 << 20, 1 << 12, 1):
            try:
                while file.write(bytes(size)) == size:
                    pass
            except OSError:
                continue


def empty(cluster, name):
    os.remove(os.path.join(cluster.path(name), BALLAST))


def inject(**faults):
    return lambda cluster, name: cluster.set_faults(name, **faults)


crash = single_daemon_fault(members, "kill -9 of", FragileCluster.kill, FragileCluster.start)
pause = single_daemon_fault(members, "SIGSTOP of", send(signal.SIGSTOP), send(signal.SIGCONT))
full_disk = single_daemon_fault(masters, "full disk of", fill, empty)
failing_disk = single_daemon_fault(masters, "EIO for every write of", inject(disk_fails=True), inject())
slow_disk = single_daemon_fault(masters, "500 ms for every fsync of", inject(sync_ms=500), inject())
fast_clock = single_daemon_fault(masters, f"clock {CLOCK_SECONDS} s fast at", inject(ahead_s=CLOCK_SECONDS), inject())
slow_clock = single_daemon_fault(masters, f"clock {CLOCK_SECONDS} s slow at", inject(ahead_s=-CLOCK_SECONDS), inject())


@contextmanager
def crash_of_all_masters(cluster, rng):
    for name in cluster.masters:
        os.kill(cluster.member(name)["pid"], signal.SIGKILL)
    for name in cluster.masters:
        cluster.kill(name)
        cluster.start(name)
    yield "kill -9 of all masters at once"


@contextmanager
def partition(cluster, rng):
    """Partitions one host from all others, or only from the masters."""
    name = rng.choice([cluster.leader() or CLIENT, *cluster.wire.hosts])
    others = rng.choice([cluster.wire.hosts, list(cluster.masters)])
    to, back = (cluster.wire.impair(*direction, CUT) for direction in (([name], others), (others, [name])))
    yield f"{name} cut off from {'the masters' if len(others) == len(cluster.masters) else 'all'}"
    cluster.wire.heal(to)
    cluster.wire.heal(back)


@contextmanager
def one_way_partition(cluster, rng):
    name, others = rng.choice([cluster.leader() or CLIENT, *cluster.wire.hosts]), cluster.wire.hosts
    is_outbound = rng.random() < 0.5
    cut = cluster.wire.impair(*(([name], others) if is_outbound else (others, [name])), CUT)
    yield f"{name} {'cannot send' if is_outbound else 'cannot receive'}"
    cluster.wire.heal(cut)


@contextmanager
def flapping(cluster, rng):
    name, others = rng.choice(cluster.wire.hosts), cluster.wire.hosts
    times = rng.randrange(3, 10)
    for _ in range(times):
        cut = cluster.wire.impair([name], others, CUT)
        time.sleep(rng.uniform(0.05, 0.5))
        cluster.wire.heal(cut)
        time.sleep(rng.uniform(0.05, 0.5))
    yield f"{name} cut off {times} times in a row"


@contextmanager
def bad_network(cluster, rng):
    impairment = Impairment(lost=rng.choice([0, 0.01, 0.1]), delay_ms=rng.choice([1, 10, 50, 200]))
    hosts = cluster.wire.hosts
    bad = cluster.wire.impair(hosts, hosts, impairment)
    yield f"{impairment.lost:.0%} of all packets lost, the others {impairment.delay_ms} ms late"
    cluster.wire.heal(bad)


@contextmanager
def corruption(cluster, rng):
    """Flips a bit in a stopped master's files. A master that cannot repair it from its peers exits, and is replaced."""
    with cluster.victim(rng, cluster.masters) as name:
        cluster.kill(name)
        path = flip(cluster.path(name), rng)
        cluster.start(name)
        deadline = time.monotonic() + 5
        while cluster.runs(name) and time.monotonic() < deadline:
            time.sleep(0.1)
        lost = not cluster.runs(name)
        if lost:
            assert "corrupt" in cluster.read_log_tail(name), f"{name} ended:\n{cluster.read_log_tail(name)}"
            cluster.replace(name)
        yield f"a flipped bit in {path} of {name}" + (", which was replaced" if lost else "")


def flip(directory, rng):
    """Flips one bit of one file, and returns the file's name."""
    paths = [os.path.join(directory, name) for name in sorted(os.listdir(directory))]
    path = rng.choice([path for path in paths if os.path.getsize(path)])
    with open(path, "r+b") as file:
        at = rng.randrange(os.path.getsize(path))
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1 << rng.randrange(8)]))
    return os.path.basename(path)


@contextmanager
def replacement(cluster, rng):
    with cluster.victim(rng, cluster.masters) as name:
        cluster.kill(name)
        cluster.replace(name)
        yield f"lost disk of {name}, which was replaced"


# Faults that can overlap. Repeats make a fault more likely.
OVERLAPPING = [
    *(crash, crash, crash, pause, pause, partition, partition),
    *(one_way_partition, flapping, bad_network, full_disk, failing_disk, slow_disk, fast_clock, slow_clock),
]
# These need a serving quorum, so all other faults end first.
EXCLUSIVE = [crash_of_all_masters, corruption, replacement]
