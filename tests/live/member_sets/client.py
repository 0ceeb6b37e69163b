"""An outside client that writes to every member throughout, and counts their processes."""

import base64
import contextlib
import http.client
import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

from daemons import wait

from .store import TIMEOUT_SECONDS, Store


class Client:
    def __init__(self, store: Store) -> None:
        self.store, self.numbers, self.is_done = store, itertools.count(), threading.Event()
        # The time and the key of each acknowledged write.
        self.acknowledged: list[tuple[float, bytes]] = []
        self.fewest = store.size
        # The seconds between two writes to one member.
        self.interval = 0.3

    def write(self, port: int) -> None:
        hosts = itertools.cycle(self.store.hosts)
        host = next(hosts)
        while not self.is_done.wait(self.interval):
            key = b"k%d" % next(self.numbers)
            try:
                self.store.request(host, port, "kv/put", {"key": base64.b64encode(key).decode()})
                self.acknowledged.append((time.monotonic(), key))
            except (OSError, http.client.HTTPException):
                host = next(hosts)

    def count(self) -> None:
        def running() -> int:
            return sum(not it.is_frozen for it in self.store.members())

        while not self.is_done.wait(0.25):
            # A scan takes time, so it can miss both a member that has started and the next one that has stopped.
            if (found := running()) < self.fewest:
                self.fewest = min(self.fewest, max(found, running()))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(self.store.size + 1) as pool:
            threads = [pool.submit(self.count), *(pool.submit(self.write, port) for port in self.store.ports)]
            try:
                yield
            finally:
                self.is_done.set()
            for thread in threads:
                thread.result()

    def await_write(self) -> None:
        before = len(self.acknowledged)
        wait("a write", lambda: len(self.acknowledged) > before, TIMEOUT_SECONDS)

    def longest_pause(self, since: float) -> float:
        self.await_write()
        return max(later - earlier for earlier, later in pairwise([since, *sorted(at for at, _ in self.acknowledged if at > since)]))

    def check_writes(self) -> None:
        """Reads all keys from each member."""
        store, expected = self.store, {key for _, key in list(self.acknowledged)}
        everything = {"key": "aw==", "range_end": "bA==", "keys_only": True}
        for port in store.ports:
            found = wait("the keys", lambda port=port: store.request(store.hosts.masters()[0], port, "kv/range", everything, 30))
            missing = expected - {base64.b64decode(item["key"]) for item in found["kvs"]}
            assert expected and not missing, (port, missing)
