"""Clients of code/server.py, which record its acknowledged commits outside the cluster."""

import contextlib
import http.client
import json
import socket
import ssl
import threading
import time
from collections.abc import Iterator

from daemons import TIMEOUT, wait

NAME = "shop.example.org"
ACCOUNTS = 997
PAUSE = 0.05


class Ledger:
    """The commits of each database. `addresses` are those of the ingress, which must have a certificate of `ca`."""

    def __init__(self, databases: list[str], addresses: list[str], ca: str, hostname: str = NAME) -> None:
        self.hostname = hostname
        self.acknowledged, self.addresses = dict.fromkeys(databases, 0), addresses
        self.context, self.lost = ssl.create_default_context(cadata=ca), []
        for name in databases:
            wait(f"the tables of {name}", lambda name=name: self.request("POST", f"/{name}/0")[0] == 200)

    def request(self, method: str, path: str) -> tuple[int, bytes]:
        self.addresses = self.addresses[1:] + self.addresses[:1]
        with contextlib.closing(http.client.HTTPConnection(self.hostname)) as connection:
            plain = socket.create_connection((self.addresses[0], 443), 3)
            plain.settimeout(30)
            connection.sock = self.context.wrap_socket(plain, server_hostname=self.hostname)
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, response.read()

    def send(self, name: str) -> int | None:
        """Sends the next commit, and returns the status of the response."""
        status, number = None, self.acknowledged[name] + 1
        with contextlib.suppress(OSError, http.client.HTTPException):
            status, _ = self.request("POST", f"/{name}/{number}")
        if status == 200:
            self.acknowledged[name] = number
        return status

    def write(self, name: str, stop: threading.Event) -> None:
        while not stop.wait(PAUSE):
            if (status := self.send(name)) == 409:
                self.lost.append(f"{name} lacks commit {self.acknowledged[name]}")
                return
            if status != 200:
                time.sleep(0.3)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        stop = threading.Event()
        threads = [threading.Thread(target=self.write, args=(it, stop)) for it in self.acknowledged]
        for thread in threads:
            thread.start()
        try:
            self.await_commits()
            yield
            self.await_commits()
        finally:
            stop.set()
            for thread in threads:
                thread.join()

    def await_commits(self, timeout: float = TIMEOUT) -> None:
        """Waits until each database has accepted further commits, which it does only if it has the last one."""
        before = dict(self.acknowledged)
        wait("new commits", lambda: self.lost or all(self.acknowledged[name] > it + 2 for name, it in before.items()), timeout)
        assert not self.lost, self.lost

    def check(self, first: dict[str, int], last: dict[str, int]) -> dict[str, int]:
        """Checks that each database has exactly a prefix of the commits, and returns its length.

        The prefix has those of `first`, and at most one unacknowledged commit beyond `last`.
        """
        lengths = {}
        for name in self.acknowledged:
            body = wait(f"the content of {name}", lambda name=name: (it := self.request("GET", f"/{name}"))[0] == 200 and it[1])
            content, balances = json.loads(body), [0] * ACCOUNTS
            length = lengths[name] = len(content["transfers"])
            for number in range(1, length + 1):
                balances[number * 31 % ACCOUNTS] -= number
                balances[number * 577 % ACCOUNTS] += number
            assert first[name] <= length <= last[name] + 1, (name, first[name], length, last[name])
            assert content == {"faults": [], "transfers": list(range(1, length + 1)), "balances": balances}, f"{name} is inconsistent"
        return lengths
