"""Masters limited to 1 GiB keep launching tasks during 1,000 stalled uploads on all protocols, with and without authentication."""

import base64
import contextlib
import json
import random
import resource
import socket
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import SkipTest

from cluster import free_ports
from daemons import TIMEOUT, cli, get, start, wait, workspace

UPLOADS = 1000
MEMORY_BYTES = 1 << 30
BODY = memoryview(bytes(15_000_000))
# Within the master's initial HTTP/2 stream window, so that the sender needs no flow control.
HTTP2_BODY_BYTES = 4_000_000
FRAME_BYTES = 16_384
DATA, HEADERS, SETTINGS = 0, 1, 4
AUTHENTICATION = [f"--authenticate-{realm}" for realm in ("http-readonly", "http-readwrite", "frameworks", "agents")]
OPERATOR = {"Authorization": "Basic " + base64.b64encode(b"ops:secret").decode()}

Upload = Callable[[socket.socket], None]


def http1(path: str) -> Upload:
    def upload(connection: socket.socket) -> None:
        head = f"POST {path} HTTP/1.1\r\nHost: x\r\nLibprocess-From: s@127.0.0.1:1\r\nContent-Length: {len(BODY) + 1}\r\n\r\n"
        connection.sendall(head.encode())
        connection.sendall(BODY)

    return upload


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def http2(path: str) -> Upload:
    fields = {":method": "POST", ":scheme": "http", ":authority": "x", ":path": path, "content-type": "application/grpc"}
    block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in fields.items())
    message_header = struct.pack(">BI", 0, len(BODY))
    data = frame(DATA, 0, 1, bytes(FRAME_BYTES)) * (HTTP2_BODY_BYTES // FRAME_BYTES)
    request = frame(SETTINGS, 1, 0) + frame(HEADERS, 4, 1, block) + frame(DATA, 0, 1, message_header) + data

    def upload(connection: socket.socket) -> None:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0))
        connection.recv(1024)
        connection.sendall(request)

    return upload


PROTOCOLS = [
    http1("/api/v1/scheduler"),
    http1("/master/mesos.scheduler.Call"),
    http2("/api/v1"),
    http2("/mesolith.agents.Agents/Session"),
    http2("/mesolith.quorum.Quorum/Append"),
]


def stall(port: int, upload: Upload) -> socket.socket:
    """Sends a request without its end, and returns the open connection."""
    connection = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT)
    # The master may close the connection of an evicted upload.
    with contextlib.suppress(ConnectionError):
        upload(connection)
    return connection


def memory_cgroup(name: str) -> Path:
    """Creates a cgroup without swap. Leaving the workspace of the same name removes it."""
    is_v1 = Path("/sys/fs/cgroup/memory").is_dir()
    cgroup = Path("/sys/fs/cgroup/memory" if is_v1 else "/sys/fs/cgroup") / name
    limits = {"limit_in_bytes": MEMORY_BYTES, "swappiness": 0} if is_v1 else {"max": MEMORY_BYTES}
    try:
        cgroup.mkdir()
        for file, value in limits.items():
            (cgroup / f"memory.{file}").write_text(str(value))
    except OSError as error:
        raise SkipTest(f"cannot create a memory cgroup: {error}") from error
    if (swap := cgroup / "memory.swap.max").exists():
        swap.write_text("0")
    return cgroup


def run(mesolith: str, _rng: random.Random) -> None:
    _, hard = limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        for is_authenticated in False, True:
            with workspace(mesolith) as directory:
                check(mesolith, directory, is_authenticated)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def check(mesolith: str, directory: Path, is_authenticated: bool) -> None:
    cgroup = memory_cgroup(directory.name)
    credential = {"principal": "ops", "secret": "secret"}
    (directory / "credential").write_text(json.dumps(credential))
    (directory / "credentials").write_text(json.dumps({"credentials": [credential]}))
    client = ["--credential", str(directory / "credential")] if is_authenticated else []
    flags = [*client, "--credentials", str(directory / "credentials"), *AUTHENTICATION] if is_authenticated else []
    first = free_ports(4)
    *ports, agent = range(first, first + 4)
    addresses = ",".join(f"127.0.0.1:{port}" for port in ports)
    masters = {port: start(directory, port, mesolith, "master", "--ip", "127.0.0.1", "--masters", addresses, *flags) for port in ports}
    isolation = ["--isolation", "filesystem/posix", "--launcher", "posix"]
    start(directory, agent, mesolith, "agent", "--ip", "127.0.0.1", "--master", addresses, *isolation, *client)

    def metric(port: int, name: str) -> float:
        return json.loads(get(port, "/metrics/snapshot", **OPERATOR))[name]

    def launch() -> None:
        assert cli(mesolith, "execute", "--master", addresses, *client, "echo launched").stdout == "launched\n"

    leader = wait("a leader", lambda: next((port for port in ports if metric(port, "master/elected")), None))
    (cgroup / "cgroup.procs").write_text(str(masters[leader].pid))
    log = (directory / f"{leader}.log").read_text()
    assert ("from /backup" in log, "read sandbox files" in log) == (not is_authenticated, not is_authenticated), log

    # Followers receive the Raft traffic, so their quorum service is flooded too.
    targets = [(leader, PROTOCOLS[number % len(PROTOCOLS)]) for number in range(UPLOADS)]
    targets[100:100] = [(port, PROTOCOLS[-1]) for port in ports if port != leader for _ in range(100)]
    with ThreadPoolExecutor(64) as pool, contextlib.ExitStack() as connections:
        uploads = [pool.submit(stall, *target) for target in targets]
        launches = 0
        while not all(upload.done() for upload in uploads):
            launch()
            launches += 1
        for upload in uploads:
            connections.enter_context(upload.result())
        launch()
        assert all(master.poll() is None for master in masters.values()), "a master was killed"
        assert is_authenticated or metric(leader, "master/request_memory_evictions") > 0
    wait("the release of the uploads", lambda: metric(leader, "master/request_memory_bytes") == 0)
    peak = Path(f"/proc/{masters[leader].pid}/status").read_text().split("VmHWM:")[1].split()[0]
    print(f"  authentication {is_authenticated}: {launches} launches during the flood, peak RSS {int(peak) >> 10} MiB", flush=True)
