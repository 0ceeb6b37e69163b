"""Measures the longest pause of writes in an update, and in a careful rolling restart by hand."""

import signal
import time
from statistics import median

from cluster import kill
from daemons import wait

from .client import Client
from .store import Member, Store


def update(store: Store) -> None:
    store.release += 1
    store.submit()
    store.await_all()


def restart_by_hand(store: Store) -> None:
    """Terminates the followers first, each once the previous one is healthy. The restart policy starts them again."""

    def is_leader(member: Member) -> bool:
        status = wait("the status", lambda: store.status(member.slot))
        return status.get("leader") == status["header"]["member_id"]

    for member in sorted(store.members(), key=is_leader):
        kill(member.pid, signal.SIGTERM)
        wait("its exit", lambda member=member: member not in store.members())
        store.await_all()


def compare(store: Store, client: Client, rounds: int) -> str:
    pauses: dict[str, list[float]] = {"update": [], "by hand": []}
    usual, client.interval = client.interval, 0.02 * store.size
    for _ in range(rounds):
        for found, action in zip(pauses.values(), (update, restart_by_hand), strict=True):
            client.await_write()
            began = time.monotonic()
            action(store)
            found.append(client.longest_pause(began))
    client.interval = usual
    return "; ".join(f"{name} {median(it):.2f} s ({min(it):.2f}-{max(it):.2f})" for name, it in pauses.items())
