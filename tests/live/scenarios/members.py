"""The manual's etcd keeps its quorum and every acknowledged write through generated sequences.

`MEMBERS` selects the sizes of the set, `MEMBERS_SEQUENCES` the sequences for each size, `MEMBERS_WITHOUT` steps to leave out,
and `MEMBERS_ROUNDS` the rounds in which the pauses of writes are measured. After `MEMBERS_SECONDS`, a cluster starts no sequence.
"""

import os
import time
from random import Random

from daemons import wait
from data_loss.site import hosts_with
from member_sets import pauses
from member_sets.client import Client
from member_sets.sequence import Sequence, generate
from member_sets.shutdown import start_site
from member_sets.store import Store

SIZES = [int(it) for it in os.environ.get("MEMBERS", "3,5").split(",")]
SEQUENCES = int(os.environ.get("MEMBERS_SEQUENCES", "10"))
EXCLUDED = os.environ.get("MEMBERS_WITHOUT", "").split(",")
ROUNDS = int(os.environ.get("MEMBERS_ROUNDS", "3"))
SECONDS = float(os.environ.get("MEMBERS_SECONDS", "inf"))


def run(mesolith: str, random: Random) -> None:
    for size in SIZES:
        with hosts_with(mesolith, size + 1, "etcd") as hosts:
            prove(Store(start_site(hosts), size), random)


def prove(store: Store, random: Random) -> None:
    site, client = store.site, Client(store)
    store.compose("up", "--wait")
    store.await_all()
    check_identity(store)
    with client.running():
        if ROUNDS:
            site.step(f"the longest pause of writes with {store.size} members: {pauses.compare(store, client, ROUNDS)}")
            assert client.fewest >= store.size - 1
        for number in range(1, SEQUENCES + 1):
            if time.monotonic() - site.began > SECONDS:
                break
            steps = generate(random, EXCLUDED)
            site.step(f"sequence {number} with {store.size} members: {', '.join(steps)}")
            forced = Sequence(store, client, Random(random.random())).run(steps)
            client.check_writes()
            site.step(f"passed with {len(client.acknowledged)} writes" + "".join(f"; a host has not waited: {it}" for it in forced))
    store.compose("down")
    store.compose("up", "--wait")
    store.await_all()
    client.check_writes()
    store.compose("down", "--volumes")
    wait("the volumes to be deleted", lambda: "etcd" not in site.admin("service", "volumes"))


def check_identity(store: Store) -> None:
    """A member's name resolves both ways, and its address survives an update."""
    script = "nslookup $(nslookup -type=a etcd-2.group.internal | awk '/^Address/ {last = $2} END {print last}'); hostname"
    before = store.shell(1, script)
    assert "name = etcd-2.store.team.cluster.internal" in before and before.split()[-1] == "etcd-1", before
    pauses.update(store)
    assert store.shell(1, script) == before
