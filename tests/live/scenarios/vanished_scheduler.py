"""A v1 or v0 scheduler whose host stops responding is disconnected and loses its offers, and an idle one is not."""

import contextlib
import ctypes
import http.client
import json
import os
import random
import socket
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import SkipTest

from daemons import TIMEOUT, cli, get, start, wait, workspace

CLONE_NEWNET = 0x40000000
MASTER, AGENT = 5050, 5051
SCHEDULER_HOST = "127.0.0.2"
CONNECTION_TIMEOUT_SECONDS = 2
FAILOVER_SECONDS = 3600.0


@contextlib.contextmanager
def v1_scheduler() -> Iterator[None]:
    info = {"user": "root", "name": "v1", "failover_timeout": FAILOVER_SECONDS}
    call = json.dumps({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}})
    connection = http.client.HTTPConnection("127.0.0.1", MASTER, timeout=TIMEOUT, source_address=(SCHEDULER_HOST, 0))
    with contextlib.closing(connection):
        connection.request("POST", "/api/v1/scheduler", call, {"Content-Type": "application/json"})
        response = connection.getresponse()
        assert response.status == 200
        yield


@contextlib.contextmanager
def v0_scheduler() -> Iterator[None]:
    # FrameworkInfo with user, name and failover_timeout, as field 1 of the message.
    info = b"\x0a\x04root\x12\x02v0\x21" + struct.pack("<d", FAILOVER_SECONDS)
    body = bytes([0x0A, len(info)]) + info
    with (
        socket.create_server((SCHEDULER_HOST, 0)) as listener,
        socket.create_connection(("127.0.0.1", MASTER), TIMEOUT, (SCHEDULER_HOST, 0)) as connection,
    ):
        pid = f"scheduler@{SCHEDULER_HOST}:{listener.getsockname()[1]}"
        head = f"POST /master/mesos.internal.RegisterFrameworkMessage HTTP/1.1\r\nLibprocess-From: {pid}\r\n"
        connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        yield


def framework(name: str) -> dict:
    return next((it for it in json.loads(get(MASTER, "/frameworks"))["frameworks"] if it["name"] == name), {})


def run(mesolith: str, _rng: random.Random) -> None:
    # A network namespace belongs to the thread that creates it, and to the processes that the thread starts.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(run_in_namespace, mesolith).result()


def run_in_namespace(mesolith: str) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise SkipTest(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    cli("ip", "link", "set", "lo", "up")
    with workspace(mesolith) as directory:
        timeout = f"--scheduler-connection-timeout={CONNECTION_TIMEOUT_SECONDS}secs"
        start(directory, MASTER, mesolith, "master", "--ip", "127.0.0.1", timeout)
        start(directory, AGENT, mesolith, "agent", "--ip", "127.0.0.1", "--master", f"127.0.0.1:{MASTER}")
        wait("the agent", lambda: json.loads(get(MASTER, "/slaves"))["slaves"])
        for name, scheduler in ("v1", v1_scheduler), ("v0", v0_scheduler):
            with scheduler():
                check(name)


def check(name: str) -> None:
    wait(f"an offer to the {name} scheduler", lambda: framework(name).get("offers"))
    time.sleep(2 * CONNECTION_TIMEOUT_SECONDS)
    assert framework(name)["connected"], "an idle scheduler was disconnected"
    for direction in "--source", "--destination":
        cli("iptables", "--append", "INPUT", direction, SCHEDULER_HOST, "--jump", "DROP")
    wait(f"the disconnection of the {name} scheduler", lambda: not framework(name)["connected"])
    assert framework(name)["offers"] == []
    cli("iptables", "--flush", "INPUT")
