"""An outside source of numbers for a long-running job, which also collects and checks the job's results."""

import contextlib
import queue
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from daemons import wait
from managed import GATEWAY

from .ledger import Ledger

PORT = 8000
URL = f"http://{GATEWAY}:{PORT}"


class Feed(ThreadingHTTPServer):
    """The job gets a number, or 0, from `/next`. It reports `/result/NUMBER/VALUE`, and acknowledges with `/done/NUMBER`."""

    def __init__(self, expected: Callable[[int], int]) -> None:
        super().__init__((GATEWAY, PORT), Handler)
        self.expected = expected
        self.pending: queue.SimpleQueue[int] = queue.SimpleQueue()
        self.results: set[tuple[int, int]] = set()
        self.done: set[int] = set()

    def write(self, number: int) -> None:
        self.pending.put(number)
        try:
            wait("the job", lambda: number in self.done, 15)
        except AssertionError as error:
            with contextlib.suppress(queue.Empty):
                self.pending.get_nowait()
            raise TimeoutError from error

    def read(self) -> list[int]:
        results = list(self.results)
        assert not (wrong := [(number, value) for number, value in results if value != self.expected(number)]), f"wrong results: {wrong}"
        return [number for number, _ in results]


class Handler(BaseHTTPRequestHandler):
    server: Feed

    def do_GET(self) -> None:
        response = 0
        match self.path.split("/")[1:]:
            case ["next"]:
                with contextlib.suppress(queue.Empty):
                    response = self.server.pending.get(timeout=0.2)
            case ["result", number, value]:
                self.server.results.add((int(number), int(value)))
            case ["done", number]:
                self.server.done.add(int(number))
        with contextlib.suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n%d" % response)


@contextlib.contextmanager
def feeding(expected: Callable[[int], int], interval: float) -> Iterator[Ledger]:
    """Yields a ledger under load, whose acknowledged numbers must each have the expected result, and no other."""
    with Feed(expected) as feed:
        threading.Thread(target=feed.serve_forever).start()
        try:
            with (ledger := Ledger(feed.write, feed.read, interval)).load():
                yield ledger
        finally:
            feed.shutdown()
