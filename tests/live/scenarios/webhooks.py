"""Failures reach a webhook although its receiver is down and the leader is killed, and only on allowed hosts."""

import http.server
import json
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from builtin import User, user_of
from daemons import wait


class Receiver(http.server.ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.status, self.location = 200, ""
        self.accepted: list[dict] = []


class Handler(http.server.BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body, status = json.loads(self.rfile.read(int(self.headers["content-length"]))), self.server.status
        if status == 200:
            self.server.accepted.append(body)
        self.send_response(status)
        self.send_header("location", self.server.location)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def run(mesolith: str, rng: random.Random) -> None:
    with user_of(mesolith, 3, 1) as user, receiver() as first, receiver() as second:
        check_hosts(user, first, second)
        check_failover(user, first)
        check_success(user, first)


def listed(user: User) -> dict:
    (webhook,) = json.loads(user.run("webhook", "list", "--json").stdout)["webhooks"]
    return webhook


def check_hosts(user: User, first: Receiver, second: Receiver) -> None:
    url = f"http://localhost:{first.server_port}/token"
    assert "is not allowed" in user.run("webhook", "set", "ops", url, status=1).stderr
    user.run("webhook", "allow", "localhost")
    user.run("webhook", "set", "ops", url)
    assert "private address" in user.run("webhook", "test", "ops", status=1).stderr
    first.status, first.location = 307, f"http://{second.address}/"
    user.run("webhook", "allow", first.address)
    wait("the rejected redirect", lambda: "cannot follow a redirect" in listed(user)["failure"])
    assert not second.accepted and "token" not in user.run("webhook", "list").stdout
    user.run("webhook", "allow", second.address)
    wait("the test", lambda: [it["kind"] for it in second.accepted] == ["test"] and not listed(user)["pending"])


def check_failover(user: User, server: Receiver) -> None:
    server.status = 503
    user.run("job", "run", "backup", "--count", "3", "--", "test $MESOLITH_JOB_INDEX = 0", status=1)
    user.apply({"id": "web", "cmd": "false", "cpus": 0.1, "mesolith": {"deadlineSeconds": 1}}, status=1)
    wait("the failed deliveries", lambda: listed(user)["pending"] == 2 and "503" in (listed(user)["failure"] or ""))
    user.cluster.kill(user.leader())
    server.status = 200
    wait("the deliveries", lambda: listed(user)["pending"] == 0)
    by_kind = {it["kind"]: it for it in server.accepted}
    assert (by_kind["run-failed"]["job"], by_kind["run-failed"]["failedIndexes"]) == ("backup", "1-2"), by_kind
    assert by_kind["deployment-failed"]["service"] == "/web", by_kind


def check_success(user: User, server: Receiver) -> None:
    user.run("webhook", "set", "ops", f"http://{server.address}/", "--on", "run-succeeded")
    user.run("job", "run", "report", "--", "true")
    (body,) = wait("the success", lambda: [it for it in server.accepted if it["kind"] == "run-succeeded"])
    assert (body["job"], body["run"]) == ("report", 1), body
