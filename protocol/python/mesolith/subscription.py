"""One subscription at the leader: its stream of events, and the connection for its calls."""

import contextlib
import http.client
import json
import socket
import threading
import urllib.parse
from collections.abc import Callable

from .cluster import Cluster
from .errors import Error, ResponseError
from .tasks import Json

PATH = "/api/v1/scheduler"
CONNECT_SECONDS = 10
RESPONSE_SECONDS = 30
REDIRECTS_MAX = 3
# After this many heartbeat intervals without an event, the leader counts as lost.
SILENT_INTERVALS = 2.5
CONNECTION_ERRORS = (OSError, http.client.HTTPException)

type Received = tuple[Subscription, Json | Exception]


def read_event(response: http.client.HTTPResponse) -> Json:
    """Reads one record of RecordIO: a length, a newline, and an event."""
    try:
        return dict(json.loads(response.read(int(response.readline(32)))))
    except ValueError:
        raise ConnectionError("the stream has ended") from None


class Subscription:
    def __init__(self, cluster: Cluster, master: str, call: Json) -> None:
        """Subscribes at a master, or at the leader that it redirects to."""
        self._cluster, self._tls, self.leader = cluster, cluster.tls(), master
        self._headers = {"Content-Type": "application/json", "Accept": "application/json", "User-Agent": "mesolith-python"}
        with contextlib.ExitStack() as stack:
            for _ in range(REDIRECTS_MAX):
                self._stream = stack.enter_context(contextlib.closing(self._connection(CONNECT_SECONDS)))
                self._stream.connect()
                self._socket: socket.socket = self._stream.sock
                self._response = stack.enter_context(self._request(self._stream, PATH, call))
                if self._response.status != http.HTTPStatus.TEMPORARY_REDIRECT:
                    break
                self.leader = urllib.parse.urlsplit(self._response.headers["Location"]).netloc
            else:
                raise ConnectionError("the masters disagree about the leader")
            if self._response.status != http.HTTPStatus.OK:
                text = self._response.read().decode(errors="replace")
                raise ResponseError(self._response.status, text, self._response.headers["Mesolith-Framework-Id"])
            event = read_event(self._response)
            if event["type"] != "SUBSCRIBED":
                raise Error(event["error"]["message"])
            self.framework_id: str = event["subscribed"]["framework_id"]["value"]
            self._socket.settimeout(SILENT_INTERVALS * event["subscribed"].get("heartbeat_interval_seconds", 15))
            self._headers["Mesos-Stream-Id"] = self._response.headers["Mesos-Stream-Id"]
            self._calls = self._connection(RESPONSE_SECONDS)
            stack.pop_all()

    def _connection(self, timeout: float) -> http.client.HTTPConnection:
        if self._tls:
            return http.client.HTTPSConnection(self.leader, timeout=timeout, context=self._tls)
        return http.client.HTTPConnection(self.leader, timeout=timeout)

    def _request(self, connection: http.client.HTTPConnection, path: str, body: Json | None) -> http.client.HTTPResponse:
        authorization = self._cluster.authorization()
        headers = self._headers | ({"Authorization": authorization} if authorization else {})
        connection.request("POST" if body else "GET", path, json.dumps(body).encode() if body else None, headers)
        return connection.getresponse()

    def _exchange(self, path: str, body: Json | None = None) -> bytes:
        is_reused = self._calls.sock is not None
        try:
            response = self._request(self._calls, path, body)
            content = response.read()
        except CONNECTION_ERRORS as error:
            self._calls.close()
            # The master closes idle connections. Every call of this library is safe to repeat.
            if is_reused and not isinstance(error, TimeoutError):
                return self._exchange(path, body)
            raise
        if response.status == http.HTTPStatus.TEMPORARY_REDIRECT:
            raise ConnectionError(f"{self.leader} is no longer the leader")
        if response.status >= http.HTTPStatus.MULTIPLE_CHOICES:
            raise ResponseError(response.status, content.decode(errors="replace"))
        return content

    def call(self, kind: str, fields: Json) -> None:
        """Sends a call, and waits until the leader has accepted it."""
        self._exchange(PATH, {"type": kind, "framework_id": {"value": self.framework_id}, **({kind.lower(): fields} if fields else {})})

    def framework(self) -> Json:
        """Returns the leader's view of the framework, with its active and completed tasks."""
        found = json.loads(self._exchange("/frameworks?" + urllib.parse.urlencode({"framework_id": self.framework_id})))["frameworks"]
        if not found:
            raise Error("cannot read the framework's tasks: the principal needs the permissions view_frameworks and view_tasks")
        return dict(found[0])

    def listen(self, deliver: Callable[[Received], None]) -> None:
        """Passes each event to `deliver` on a new thread, and finally the error that has ended the stream."""

        def read() -> None:
            with contextlib.closing(self._stream), self._response:
                try:
                    while True:
                        deliver((self, read_event(self._response)))
                except CONNECTION_ERRORS as error:
                    deliver((self, error))

        threading.Thread(target=read, name="mesolith-events", daemon=True).start()

    def close(self) -> None:
        self._calls.close()
        # This ends the reading thread. TLS's own method would change the state that the thread is using.
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
