"""A TCP relay on loopback that delays every byte."""

import queue
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress


class Relay:
    """Forwards `port` to `target`. Connecting takes one round trip, and each direction half of one."""

    def __init__(self, port: int, target: int) -> None:
        self.target = target
        self.round_trip_ms = 0.0
        self.listener = socket.create_server(("127.0.0.1", port))
        spawn(self._accept)

    def close(self) -> None:
        shutdown(self.listener)
        self.listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                spawn(self._connect, self.listener.accept()[0])

    def _connect(self, client: socket.socket) -> None:
        time.sleep(self.round_trip_ms / 1000)
        with client, suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as server:
            responses = spawn(self._forward, server, client)
            self._forward(client, server)
            responses.join()

    def _forward(self, source: socket.socket, sink: socket.socket) -> None:
        pending = queue.SimpleQueue()
        sender = spawn(deliver, pending, sink)
        with suppress(OSError):
            while data := source.recv(1 << 16):
                pending.put((time.monotonic() + self.round_trip_ms / 2000, data))
        pending.put(None)
        sender.join()


def deliver(pending: queue.SimpleQueue, sink: socket.socket) -> None:
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for due, data in iter(pending.get, None):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(data)
    shutdown(sink)


def shutdown(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def spawn(target: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=target, args=arguments, daemon=True)
    thread.start()
    return thread
