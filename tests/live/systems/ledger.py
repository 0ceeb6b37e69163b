"""An outside client that writes numbers throughout, and checks afterwards that the system has each acknowledged one."""

import contextlib
import http.client
import itertools
import threading
import time
from collections.abc import Callable, Collection, Iterator

from daemons import wait


class Ledger:
    """`write` returns once a number is acknowledged, and otherwise raises an OSError. `read` returns the stored numbers."""

    def __init__(self, write: Callable[[int], object], read: Callable[[], Collection[int]], interval: float = 0.1) -> None:
        self.write, self.read, self.interval = write, read, interval
        self.numbers = itertools.count(1)
        # The time at which each number was acknowledged.
        self.acknowledged: dict[int, float] = {}
        self.failed = 0

    def write_until(self, is_done: threading.Event) -> None:
        while not is_done.wait(self.interval):
            try:
                self.write(number := next(self.numbers))
                self.acknowledged[number] = time.monotonic()
            except (OSError, http.client.HTTPException):
                self.failed += 1

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        is_done = threading.Event()
        writer = threading.Thread(target=self.write_until, args=[is_done])
        writer.start()
        try:
            yield
        finally:
            is_done.set()
            writer.join()

    def await_writes(self, seconds: float, count: int = 10) -> None:
        target = len(self.acknowledged) + count
        wait(f"{count} more acknowledged writes", lambda: len(self.acknowledged) >= target, seconds)

    def longest_pause(self, since: float) -> float:
        """Returns the longest time without an acknowledgement, from a value of `time.monotonic` until now."""
        times = [since, *(it for it in list(self.acknowledged.values()) if it > since), time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def check(self, seconds: float) -> None:
        """Retries a read that fails, but not one that lacks a write."""
        expected = set(self.acknowledged)
        [stored] = wait("a read of all writes", lambda: [self.read()], seconds)
        lost = sorted(expected - set(stored))
        assert expected and not lost, f"{len(lost)} of {len(expected)} acknowledged writes are lost: {lost[:20]}"
