"""The fuzzer's framework. It holds its offers and acknowledges updates, so that fuzzed calls have valid targets."""

import json
import socket
import threading
import time

from .calls import framework_info
from .wire import exchange, request

JSON = {"Content-Type": "application/json", "Accept": "application/json"}


class Scheduler:
    def __init__(self, address):
        self.address = address
        self.framework = None
        self.lock = threading.Lock()
        self.subscribe()

    def subscribe(self):
        """Subscribes as a new framework."""
        host, port = self.address.rsplit(":", 1)
        self.offers, self.is_open = {}, True
        self.subscribed = threading.Event()
        self.socket = socket.create_connection((host, int(port)), 20)
        # The failover timeout keeps its tasks running when its stream closes.
        info = framework_info(failover_timeout=600.0)
        body = json.dumps({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}).encode()
        self.socket.sendall(request("POST", "/api/v1/scheduler", JSON, body))
        self.socket.settimeout(None)
        threading.Thread(target=self._listen, args=(self.socket, self.subscribed), daemon=True).start()
        assert self.subscribed.wait(20), "the fuzzer's own framework is not subscribed"

    def close(self):
        self.socket.close()

    def context(self):
        with self.lock:
            return {"framework": self.framework, "offers": sorted(self.offers)}

    def headers(self):
        return {**JSON, "Mesos-Stream-Id": self.stream}

    def call(self, call):
        call = {"framework_id": {"value": self.framework}, **call}
        body = json.dumps(call).encode()
        return exchange(self.address, request("POST", "/api/v1/scheduler", self.headers(), body))

    def wait_offers(self, seconds=5):
        deadline = time.monotonic() + seconds
        while not self.offers and self.is_open and time.monotonic() < deadline:
            time.sleep(0.02)

    def _listen(self, connection, subscribed):
        file = connection.makefile("rb")
        try:
            for line in iter(file.readline, b"\r\n"):
                name, _, value = line.decode().strip().partition(": ")
                if name.lower() == "mesos-stream-id":
                    self.stream = value
            for event in records(chunks(file)):
                self._handle(event, subscribed)
        except (OSError, ValueError):
            pass
        finally:
            if connection is self.socket:
                self.is_open = False

    def _handle(self, event, subscribed):
        kind = event["type"]
        with self.lock:
            if kind == "SUBSCRIBED":
                self.framework = event["subscribed"]["framework_id"]["value"]
                subscribed.set()
            elif kind == "OFFERS":
                for offer in event["offers"]["offers"]:
                    self.offers[offer["id"]["value"]] = offer["agent_id"]["value"]
            elif kind == "RESCIND":
                self.offers.pop(event["rescind"]["offer_id"]["value"], None)
        if kind == "UPDATE" and "uuid" in event["update"]["status"]:
            status = event["update"]["status"]
            named = {name: status[name] for name in ("agent_id", "task_id", "uuid")}
            self.call({"type": "ACKNOWLEDGE", "acknowledge": named})

    def discard_offers(self, offers):
        """Discards offers that a call has used."""
        with self.lock:
            for offer in offers:
                self.offers.pop(offer, None)


def chunks(file):
    """Yields the chunks of a chunked body."""
    while True:
        size = int(file.readline().strip() or b"0", 16)
        if not size:
            return
        yield file.read(size)
        file.readline()


def records(parts):
    """Yields the events of a RecordIO stream."""
    buffer = b""
    for part in parts:
        buffer += part
        while b"\n" in buffer:
            size, _, rest = buffer.partition(b"\n")
            if len(rest) < int(size):
                break
            yield json.loads(rest[: int(size)])
            buffer = rest[int(size) :]
