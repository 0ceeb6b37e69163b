"""What can be wrong with a cluster. Each of these is so as long as its context lasts, and says in words what it is;
None if there is nobody left whom it could happen to.
"""

import os
import signal
import time
from contextlib import contextmanager

from .cluster import CLIENT, FragileCluster
from .wire import CUT, Flaw

BALLAST = "ballast"
# Less than agents may be away: a leader whose clock is further ahead would give up those that are.
CLOCK_SECONDS = 300


def to_one(names, text, begin, end):
    """A fault of one member at a time, of one among those that `names` finds."""

    @contextmanager
    def fault(cluster, dice):
        with cluster.victim(dice, names(cluster)) as name:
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
    """Writes until there is no room for a single byte more."""
    with open(os.path.join(cluster.path(name), BALLAST), "wb", buffering=0) as file:
        for size in (1 << 20, 1 << 12, 1):
            try:
                while file.write(bytes(size)) == size:
                    pass
            except OSError:
                continue


def empty(cluster, name):
    os.remove(os.path.join(cluster.path(name), BALLAST))


def wrong(**what):
    return lambda cluster, name: cluster.set_wrong(name, **what)


death = to_one(members, "kill -9 of", FragileCluster.kill, FragileCluster.start)
pause = to_one(members, "SIGSTOP of", send(signal.SIGSTOP), send(signal.SIGCONT))
full_disk = to_one(masters, "full disk of", fill, empty)
failing_disk = to_one(masters, "EIO for every write of", wrong(disk_fails=True), wrong())
slow_disk = to_one(masters, "500 ms for every fsync of", wrong(sync_ms=500), wrong())
fast_clock = to_one(masters, f"clock {CLOCK_SECONDS} s fast at", wrong(ahead_s=CLOCK_SECONDS), wrong())
slow_clock = to_one(masters, f"clock {CLOCK_SECONDS} s slow at", wrong(ahead_s=-CLOCK_SECONDS), wrong())


@contextmanager
def death_of_all_masters(cluster, dice):
    for name in cluster.masters:
        os.kill(cluster.member(name)["pid"], signal.SIGKILL)
    for name in cluster.masters:
        cluster.kill(name)
        cluster.start(name)
    yield "kill -9 of all masters at once"


@contextmanager
def partition(cluster, dice):
    """Somebody is cut off from everyone, or the leader from the other masters only."""
    name = dice.choice([cluster.leader() or CLIENT, *cluster.wire.places])
    others = dice.choice([cluster.wire.places, list(cluster.masters)])
    to, back = (cluster.wire.spoil(*way, CUT) for way in (([name], others), (others, [name])))
    yield f"{name} cut off from {'the masters' if len(others) == len(cluster.masters) else 'all'}"
    cluster.wire.mend(to)
    cluster.wire.mend(back)


@contextmanager
def one_way_partition(cluster, dice):
    name, others = dice.choice([cluster.leader() or CLIENT, *cluster.wire.places]), cluster.wire.places
    is_heard = dice.random() < 0.5
    cut = cluster.wire.spoil(*(([name], others) if is_heard else (others, [name])), CUT)
    yield f"{name} {'is not heard but hears' if is_heard else 'hears nothing but is heard'}"
    cluster.wire.mend(cut)


@contextmanager
def flapping(cluster, dice):
    name, others = dice.choice(cluster.wire.places), cluster.wire.places
    times = dice.randrange(3, 10)
    for _ in range(times):
        cut = cluster.wire.spoil([name], others, CUT)
        time.sleep(dice.uniform(0.05, 0.5))
        cluster.wire.mend(cut)
        time.sleep(dice.uniform(0.05, 0.5))
    yield f"{name} cut off {times} times in a row"


@contextmanager
def bad_network(cluster, dice):
    flaw = Flaw(lost=dice.choice([0, 0.01, 0.1]), delay_ms=dice.choice([1, 10, 50, 200]))
    everyone = cluster.wire.places
    bad = cluster.wire.spoil(everyone, everyone, flaw)
    yield f"{flaw.lost:.0%} of all packets lost, the others {flaw.delay_ms} ms late"
    cluster.wire.mend(bad)


@contextmanager
def damage(cluster, dice):
    """A bit of a stopped master's files changes. One that cannot mend that from its peers does not start."""
    with cluster.victim(dice, cluster.masters) as name:
        cluster.kill(name)
        path = flip(cluster.path(name), dice)
        cluster.start(name)
        deadline = time.monotonic() + 5
        while cluster.runs(name) and time.monotonic() < deadline:
            time.sleep(0.1)
        lost = not cluster.runs(name)
        if lost:
            assert "corrupt" in cluster.last_words(name), f"{name} ended:\n{cluster.last_words(name)}"
            cluster.replace(name)
        yield f"a flipped bit in {path} of {name}" + (", which was replaced" if lost else "")


def flip(directory, dice):
    """Flips one bit of one file; its name."""
    paths = [os.path.join(directory, name) for name in sorted(os.listdir(directory))]
    path = dice.choice([path for path in paths if os.path.getsize(path)])
    with open(path, "r+b") as file:
        at = dice.randrange(os.path.getsize(path))
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1 << dice.randrange(8)]))
    return os.path.basename(path)


@contextmanager
def replacement(cluster, dice):
    with cluster.victim(dice, cluster.masters) as name:
        cluster.kill(name)
        cluster.replace(name)
        yield f"lost disk of {name}, which was replaced"


# How often each happens, as a multiple of the others.
OFTEN = [
    *(death, death, death, pause, pause, partition, partition),
    *(one_way_partition, flapping, bad_network, full_disk, failing_disk, slow_disk, fast_clock, slow_clock),
]
# These need a quorum that serves: whatever else is wrong ends before.
ALONE = [death_of_all_masters, damage, replacement]
