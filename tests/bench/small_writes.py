"""Measures one replicated write at a time over HTTP: UPDATE_WEIGHTS on three masters, and a put on three etcd members.

All clusters run together, and short rounds alternate between them. Needs Debian's `etcd-server`.
"""

import argparse
import base64
import http.client
import json
import os
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import free_ports
from daemons import get, start, wait, workspace

MEMBERS = 3
Write = Callable[[int], None]


def writer(port: int, path: str, call: Callable[[int], dict]) -> Write:
    """Returns a function that posts a call. It uses a plain socket, since `http.client` costs as much as the server."""
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    responses = connection.makefile("rb")

    def write(number: int) -> None:
        body = json.dumps(call(number))
        head = f"POST {path} HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        connection.sendall((head + body).encode())
        status, length = responses.readline(), 0
        assert status.startswith(b"HTTP/1.1 200"), status
        while (line := responses.readline().lower()) != b"\r\n":
            length = int(line.split(b":")[1]) if line.startswith(b"content-length:") else length
        responses.read(length)

    return write


def serves(port: int) -> bool:
    try:
        return bool(get(port, "/state-summary"))
    except (OSError, http.client.HTTPException):
        return False


def mesolith(directory: Path, binary: str) -> Write:
    first = free_ports(MEMBERS)
    ports = range(first, first + MEMBERS)
    for port in ports:
        start(directory, port, binary, "master", "--ip", "127.0.0.1", "--masters", ",".join(f"127.0.0.1:{it}" for it in ports))
    leader = wait("a leader", lambda: next(filter(serves, ports), None))

    def call(number: int) -> dict:
        # Each call changes the weight, or it would commit nothing.
        return {"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": [{"role": "bench", "weight": number}]}}

    return writer(leader, "/api/v1", call)


def etcd(directory: Path) -> Write:
    first = free_ports(2 * MEMBERS)
    ports = range(first, first + MEMBERS)
    members = ",".join(f"{port}=http://127.0.0.1:{port + MEMBERS}" for port in ports)
    for port in ports:
        client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + MEMBERS}"
        flags = {"name": str(port), "data-dir": str(directory / str(port)), "initial-cluster": members}
        flags |= {"listen-client-urls": client, "advertise-client-urls": client, "logger": "zap", "log-level": "panic"}
        flags |= {"listen-peer-urls": peer, "initial-advertise-peer-urls": peer}
        subprocess.Popen(["etcd", *(f"--{name}={value}" for name, value in flags.items())])

    def leads(port: int) -> bool:
        status = json.loads(get(port, "/v3/maintenance/status", {"ignored": 0}))
        return bool(status.get("leader") == status["header"]["member_id"])

    leader = wait("etcd's leader", lambda: next(filter(leads, ports), None))
    return writer(leader, "/v3/kv/put", lambda number: {"key": "YmVuY2g=", "value": base64.b64encode(str(number).encode()).decode()})


def median_ms(work: Write, numbers: range) -> float:
    times = []
    for number in numbers:
        began = time.perf_counter()
        work(number)
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


def spread(figures: list[float]) -> str:
    return f"{statistics.median(figures):.2f} ({min(figures):.2f}-{max(figures):.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", nargs="+", help="binaries to compare")
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--writes", type=int, default=300, help="writes per round")
    arguments = parser.parse_args()
    with workspace(arguments.mesolith[0]) as directory, open(directory / "syncs", "wb", buffering=0) as file:
        subjects = {binary: mesolith(directory, str(Path(binary).resolve())) for binary in arguments.mesolith}
        subjects |= {"etcd": etcd(directory), "fdatasync": lambda _: (file.write(bytes(256)), os.fdatasync(file))}
        times: dict[str, list[float]] = {name: [] for name in subjects}
        for first in range(1, arguments.rounds * arguments.writes, arguments.writes):
            for name, work in subjects.items():
                times[name].append(median_ms(work, range(first, first + arguments.writes)))
    for name, own in times.items():
        print(f"{name}: {spread(own)} ms; {spread([peer / it for peer, it in zip(times['etcd'], own, strict=True)])} times as fast as etcd")


if __name__ == "__main__":
    main()
