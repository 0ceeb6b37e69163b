"""A client outside the cluster. It opens a connection for each request, and repeats none."""

import contextlib
import http.client
import itertools
import re
import threading
import time
from collections import Counter
from dataclasses import dataclass

PAUSE_SECONDS = 0.2
# Longer than the ingress holds a request.
TIMEOUT_SECONDS = 90


@dataclass(frozen=True)
class Entrance:
    ip: str
    port: int
    host: str

    def get(self) -> int | str:
        """Returns the number of the release that responds, or the error."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.ip, self.port, timeout=TIMEOUT_SECONDS)) as connection:
                connection.request("GET", "/", headers={"Host": self.host})
                response = connection.getresponse()
                found = re.search(rb"release-(\d+)", response.read())
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
        return int(found[1]) if found and response.status == 200 else f"status {response.status}"


class Visitor(threading.Thread):
    def __init__(self, entrances: list[Entrance]) -> None:
        super().__init__(daemon=True)
        self.entrances, self.done = entrances, threading.Event()
        self.releases: Counter[int] = Counter()
        self.failures: list[str] = []
        self.start()

    def run(self) -> None:
        for entrance in itertools.cycle(self.entrances):
            result = entrance.get()
            if isinstance(result, int):
                self.releases[result] += 1
            else:
                self.failures.append(f"{time.strftime('%T')} {entrance.ip}:{entrance.port} {result}")
            if self.done.wait(PAUSE_SECONDS):
                return

    def finish(self) -> None:
        self.done.set()
        self.join()
