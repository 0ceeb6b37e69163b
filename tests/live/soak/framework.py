"""A pymesos framework that keeps competing for offers when its master is cut off."""

import contextlib
import socket
from collections.abc import Callable
from typing import Any

from client import MASTER_CHECK_SECONDS, Client, is_healthy


class Framework(Client):
    """A call to a silent master holds the driver's lock until its timeout, and a change of master needs that lock."""

    # The default of Mesos. Unfiltered offers of spare memory would count toward its share.
    decline_seconds = accept_seconds = 5

    def __init__(self, masters: list[str], role: str, **credential: str) -> None:
        super().__init__(masters, role=role, capabilities=("PARTITION_AWARE", "MULTI_ROLE"), **credential)
        self.abandoned_stream = None
        # This request would block too, after a redirect to the silent master.
        self.driver._get_version = lambda _: None
        # Its tasks are all alike, so a new one is no reason to clear the filters.
        self.driver.reviveOffers = lambda: None

    def call(self, call: Callable, *arguments: Any) -> bool:
        return self.driver._stream_id != self.abandoned_stream and super().call(call, *arguments)

    def _watch(self) -> None:
        while not self.stopping.wait(MASTER_CHECK_SECONDS):
            stream, master = self.driver._stream_id, self.driver._master
            if not master or is_healthy(master):
                continue
            alive = next((it for it in self.masters if it != master and is_healthy(it)), None)
            if alive and stream == self.driver._stream_id:
                self.abandoned_stream = stream
                with contextlib.suppress(AttributeError, OSError):
                    self.driver._conn.sock.shutdown(socket.SHUT_RDWR)
                self.driver.change_master(alive)
