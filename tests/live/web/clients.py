"""Clients that reach a host name at a chosen ingress host."""

import collections
import contextlib
import http.client
import shutil
import socket
import ssl
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from daemons import TIMEOUT, wait

# WebSocket frames.
PING, ECHO, GOING_AWAY = b"\x81\x84\0\0\0\0ping", b"\x81\x04ping", b"\x88\x02\x03\xe9"


def application(directory: Path) -> str:
    """Installs the application where tasks can read it, and returns its command without the port."""
    return f"exec /usr/bin/env python3 -I -S {shutil.copy(Path(__file__).with_name('app.py'), directory)}"


@dataclass
class Site:
    """A host name at one address. Without a CA, its certificate is not verified."""

    name: str
    ip: str
    port: int = 443
    ca: str | None = None

    def connect(self) -> http.client.HTTPConnection:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.ca:
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            context.load_verify_locations(cadata=self.ca)
        else:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPConnection(self.name)
        connection.auto_open = 0
        connection.sock = context.wrap_socket(socket.create_connection((self.ip, self.port), TIMEOUT), server_hostname=self.name)
        return connection

    def get(self, path: str = "/") -> tuple[int, str]:
        with contextlib.closing(self.connect()) as connection:
            return exchange(connection, path)

    def certificate(self) -> bytes:
        with contextlib.closing(self.connect()) as connection:
            return connection.sock.getpeercert(binary_form=True)


def exchange(connection: http.client.HTTPConnection, path: str = "/", **headers: str) -> tuple[int, str]:
    connection.request("POST", path, b"body", headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


class WebSocket:
    """A connection to the application's echo."""

    def __init__(self, site: Site) -> None:
        self.connection = site.connect()
        upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="
        self.connection.sock.sendall(f"GET / HTTP/1.1\r\nHost: {site.name}\r\n{upgrade}\r\n\r\n".encode())
        self.frames = self.connection.sock.makefile("rb")
        status = self.frames.readline()
        assert status.startswith(b"HTTP/1.1 101"), status
        while self.frames.readline().strip():
            pass

    def check(self) -> None:
        self.connection.sock.sendall(PING)
        assert self.frames.read(6) == ECHO

    def close(self) -> None:
        self.frames.close()
        self.connection.close()


class Chat(threading.Thread):
    """Keeps a WebSocket busy. It reconnects after a Close frame with the status 1001, and any other end is a failure."""

    def __init__(self, site: Site) -> None:
        super().__init__(daemon=True)
        self.site, self.websocket, self.echoes, self.reconnections = site, WebSocket(site), 0, 0
        self.failure: Exception | None = None
        self.start()

    def run(self) -> None:
        try:
            while True:
                self.websocket.connection.sock.sendall(PING)
                head = self.websocket.frames.read(4)
                if head == GOING_AWAY:
                    self.websocket.close()
                    self.websocket, self.reconnections = WebSocket(self.site), self.reconnections + 1
                else:
                    assert head + self.websocket.frames.read(2) == ECHO, head
                    self.echoes += 1
                time.sleep(0.1)
        except (OSError, AssertionError) as error:
            self.failure = error

    def check(self, after: str) -> None:
        earlier = self.echoes
        wait("more echoes", lambda: self.failure or self.echoes > earlier + 1)
        assert not self.failure, f"the WebSocket through {self.site.ip} failed during {after}: {self.failure!r}"


class Load:
    """Sends POST requests to each site without retries: slow ones on one connection, and fast ones on new connections."""

    def __init__(self, sites: list[Site], pause: float = 0) -> None:
        self.pause = pause
        self.counts: collections.Counter = collections.Counter()
        self.failures: list[str] = []
        self.is_running = True
        self.threads = [threading.Thread(target=self.run, args=(site, reuses), daemon=True) for site in sites for reuses in (True, False)]

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_running = False
        for thread in self.threads:
            thread.join()

    def run(self, site: Site, reuses: bool) -> None:
        connection = None
        while self.is_running:
            try:
                connection = connection if reuses and connection and connection.sock else site.connect()
                status, body = exchange(connection, Delay="0.2" if reuses else "0")
                if status != 200:
                    self.failures.append(f"{site.ip}: {status} {body}")
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"{site.ip}: {error!r}")
                connection = None
            self.counts[threading.current_thread()] += 1
            time.sleep(self.pause if reuses and connection else 0.05)

    def check(self, after: str) -> None:
        """Waits for two more requests of every client, and fails if any request has failed."""
        earlier = self.counts.copy()
        wait("more requests", lambda: all(self.counts[it] >= earlier[it] + 2 for it in self.threads))
        assert not self.failures, f"{len(self.failures)} requests failed during {after}: {self.failures[:5]}"
