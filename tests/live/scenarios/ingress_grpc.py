"""The client and server of `grpcio` work through the ingress: trailers, errors, large messages, streams, deadlines and an update."""

import importlib
import importlib.util
import queue
import random
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import SkipTest

from cluster import Cluster
from daemons import TIMEOUT, wait

from scenarios.ingress_local import Local

LARGE = 3 << 20


def run(mesolith: str, rng: random.Random) -> None:
    if not importlib.util.find_spec("grpc"):
        raise SkipTest("grpcio is not installed")
    grpc = importlib.import_module("grpc")

    def outcome(call: Callable[[], Any]) -> tuple[str, str]:
        try:
            call()
        except grpc.RpcError as error:
            return error.code().name, error.details()
        return "OK", ""

    with Cluster(mesolith, masters=1, agents=1) as cluster:
        local = Local(cluster)
        program = shutil.copy(Path(__file__).parents[1] / "web/grpc_app.py", local.directory)
        local.command = f"PYTHONPATH={Path(grpc.__file__).parents[1]} exec {sys.executable} {program} $PORT"
        flags = ["--host=localhost/Test", "--h2c", "--withdrawal=10mins", "--health-command=bash -c \": </dev/tcp/127.0.0.1/$PORT\""]
        local.deploy("rpc", *flags, "-eVERSION=1")
        credentials = grpc.ssl_channel_credentials(local.run("ingress", "ca").encode())
        options = [("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
        with grpc.secure_channel(f"localhost:{local.https}", credentials, options) as channel:
            echo, chat = channel.unary_unary("/Test/Echo"), channel.stream_stream("/Test/Chat")
            wait("the route", lambda: outcome(lambda: echo(b"", timeout=TIMEOUT))[0] == "OK")
            message = rng.randbytes(LARGE)
            response, call = echo.with_call(message, metadata=[("note-bin", b"\0\xff")], timeout=TIMEOUT)
            assert response == b"1" + message and dict(call.trailing_metadata())["note-bin"] == b"\0\xff"
            assert outcome(lambda: channel.unary_unary("/Test/Fail")("100 % ä".encode())) == ("FAILED_PRECONDITION", "100 % ä")
            for method in ("/Test/Absent", "/Unrouted/Echo"):
                assert outcome(lambda it=method: channel.unary_unary(it)(b""))[0] == "UNIMPLEMENTED"
            calls = [echo.future(b"%d" % it, timeout=TIMEOUT) for it in range(500)]
            assert [it.result() for it in calls] == [b"1%d" % it for it in range(500)]
            silent: queue.Queue = queue.Queue()
            assert outcome(lambda: next(chat(iter(silent.get, None), timeout=0.2)))[0] == "DEADLINE_EXCEEDED"
            silent.put(None)
            check_update(local, flags, echo, chat)
            local.run("service", "scale", "rpc", "0")
            assert outcome(lambda: echo(b""))[0] == "UNAVAILABLE"


def check_update(local: Local, flags: list[str], echo: Callable, chat: Callable) -> None:
    """No call fails, and a stream keeps its instance until the client cancels it."""
    sent: queue.Queue = queue.Queue()
    stream, (old,) = chat(iter(sent.get, None)), local.instances("rpc")
    sent.put(b"before")
    assert next(stream) == b"1before"
    local.deploy("rpc", *flags, "-eVERSION=2", "--detach")
    wait("the withdrawal", lambda: {echo(b"", timeout=TIMEOUT) for _ in range(50)} == {b"2"})
    assert local.instances("rpc")[old] == "withdrawn"
    sent.put(b"after")
    assert next(stream) == b"1after"
    stream.cancel()
    sent.put(None)
    wait("the old instance to stop", lambda: echo(b"", timeout=TIMEOUT) and old not in local.instances("rpc"))
