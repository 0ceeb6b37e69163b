"""A site's users, who record from outside the cluster what they saw."""

import contextlib
import http.client
import socket
import ssl
import threading
import time
from typing import Self

PAUSE_SECONDS, PATIENCE_SECONDS = 1, 12


class Users:
    """Sends a request every second, without waiting for the previous one."""

    def __init__(self, address: str, domain: str) -> None:
        self.address, self.domain = address, domain
        # With a context, the requests use HTTPS.
        self.context: ssl.SSLContext | None = None
        # When each was sent, and whether it succeeded.
        self.results: list[tuple[float, bool]] = []
        self.is_done = threading.Event()

    def __enter__(self) -> Self:
        threading.Thread(target=self.visit, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_done.set()

    def visit(self) -> None:
        while not self.is_done.wait(PAUSE_SECONDS):
            threading.Thread(target=self.request, daemon=True).start()

    def request(self) -> None:
        sent_at, status, context = time.time(), None, self.context
        connection = http.client.HTTPConnection(self.domain)
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.sock = socket.create_connection((self.address, 443 if context else 80), PATIENCE_SECONDS)
            if context:
                connection.sock = context.wrap_socket(connection.sock, server_hostname=self.domain)
            connection.request("GET", "/")
            status = connection.getresponse().status
        self.results.append((sent_at, status == 200))

    def have_succeeded(self, seconds: float) -> bool:
        """Returns whether the latest requests with a result, over that many seconds, have all succeeded."""
        latest = sorted(self.results)[-int(seconds / PAUSE_SECONDS):]
        return len(latest) >= seconds / PAUSE_SECONDS and all(is_good for _, is_good in latest)

    def outage_seconds(self, since: float) -> float:
        """Returns the longest time in which no request succeeded."""
        longest, began = 0.0, None
        for sent_at, is_good in sorted(result for result in self.results if result[0] >= since):
            began = None if is_good else began or sent_at
            longest = max(longest, sent_at - (began or sent_at))
        return longest
