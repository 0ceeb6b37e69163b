"""The manual's etcd, with an outside client that records each acknowledged write."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from data_loss.site import Site
from member_sets.client import Client
from member_sets.store import Store

MEMBERS = 3


class ReplicatedStore:
    def __init__(self, team: Site) -> None:
        self.store = Store(team, MEMBERS)
        self.client = Client(self.store)
        self.client.interval = 1
        self.store.compose("up", "--wait")

    def await_recovery(self) -> None:
        """Waits until all members serve on different hosts, and one has accepted a further write."""
        self.store.await_all()
        self.client.await_write()

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Writes to every member during the block. Each must then have all acknowledged writes, and is stopped."""
        store, client = self.store, self.client
        store.compose("start")
        client.is_done.clear()
        with ThreadPoolExecutor(MEMBERS) as pool:
            writers = [pool.submit(client.write, port) for port in store.ports]
            try:
                self.await_recovery()
                yield
            finally:
                client.is_done.set()
        for writer in writers:
            writer.result()
        client.check_writes()
        store.site.step(f"each member of etcd has all {len(client.acknowledged)} writes")
        store.compose("stop")
