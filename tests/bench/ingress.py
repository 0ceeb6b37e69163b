"""Compares the ingress's proxy with HAProxy: requests per second, latency and CPU time with keep-alive, and the memory of idle connections.
As root, it also measures a client of the ingress beside stalled downloads, with the proxy in a cgroup of 256 MB.

Both have one thread and the same nginx behind them, and short rounds alternate between them. Needs Debian's `haproxy`, `nginx-light`,
`wrk` and `nghttp2-client`.
"""

import argparse
import contextlib
import os
import re
import resource
import socket
import ssl
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import free_ports
from daemons import cli, wait, workspace
from web.pebble import self_signed

CONNECTIONS = 64
IDLE_CONNECTIONS = 10_000
STALLED_CONNECTIONS = 1000
MEMORY_LIMIT_MB = 256
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {{ worker_connections 16384; }}
http {{ access_log off; keepalive_requests 1000000000; client_body_temp_path .; proxy_temp_path .;
fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
server {{ listen 127.0.0.1:{port} sndbuf=64k; location / {{ return 200 "{body}"; }} location /large {{ root .; }} }} }}"""
# It does the work that the ingress does: it routes by host, and replaces the headers that name the client.
HAPROXY = """global
  nbthread 1
  maxconn {connections}
  ulimit-n {files}
  no strict-limits
defaults
  mode http
  timeout connect 2s
  timeout client 1h
  timeout server 300s
frontend in
  bind 127.0.0.1:{http}
  bind 127.0.0.1:{https} ssl crt {pem} alpn h2,http/1.1
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-real-ip %[src]
  http-request set-header x-forwarded-host %[req.hdr(host)]
  http-request set-header x-forwarded-proto %[ssl_fc,iif(https,http)]
  use_backend out if {{ req.hdr(host),field(1,:) -i localhost }}
backend out
  http-reuse always
  server one 127.0.0.1:{instance}
"""


class Proxy:
    """One of the two, on the last CPU. Everything else runs on the others."""

    def __init__(self, name: str, standalone: str, directory: Path, instance: int) -> None:
        self.name, self.http = name, free_ports(2)
        self.https, pem = self.http + 1, directory / "both.pem"
        if name == "HAProxy":
            files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
            ports = {"http": self.http, "https": self.https, "instance": instance}
            text = HAPROXY.format(connections=IDLE_CONNECTIONS + 100, files=files, pem=pem, **ports)
            (directory / "haproxy.cfg").write_text(text)
            command = ["haproxy", "-q", "-f", directory / "haproxy.cfg"]
        else:
            command = [standalone, str(self.http), str(self.https), "1", pem, f"127.0.0.1:{instance}"]
        self.process = subprocess.Popen(["taskset", "-c", str(os.cpu_count() - 1), *command])
        wait(name, lambda: socket.create_connection(("127.0.0.1", self.https)).close() is None)

    def cpu_seconds(self) -> float:
        return sum(int(it.read_text().split()[0]) for it in Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")) / 1e9

    def resident_mb(self) -> float:
        return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[1]) / 1024

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


def load(proxy: Proxy, protocol: str, seconds: int, log: Path) -> tuple[float, float, float]:
    """Returns the requests per second, the 99th percentile in milliseconds, and the proxy's CPU time per request in microseconds."""
    url = f"http://localhost:{proxy.http}/" if protocol == "HTTP/1.1" else f"https://localhost:{proxy.https}/"
    before = proxy.cpu_seconds()
    if protocol.startswith("HTTP/2"):
        log.unlink(missing_ok=True)
        cli("h2load", f"-D{seconds}", "-c8", f"-m{CONNECTIONS // 8}", f"--log-file={log}", f"--connect-to=127.0.0.1:{proxy.https}", url)
        rows = [line.split() for line in log.read_text().splitlines()]
        assert {it[1] for it in rows} == {"200"}
        count, p99 = len(rows), statistics.quantiles((int(it[2]) for it in rows), n=100)[98] / 1000
    else:
        text = cli("wrk", "-t1", f"-c{CONNECTIONS}", f"-d{seconds}s", "--latency", url).stdout
        assert "Non-2xx" not in text and "Socket errors" not in text, text
        value, unit = re.search(r"99%\s+([\d.]+)(\w+)", text).groups()
        count, p99 = int(re.search(r"(\d+) requests in", text)[1]), float(value) * {"us": 0.001, "ms": 1, "s": 1000}[unit]
    return count / seconds, p99, (proxy.cpu_seconds() - before) / count * 1e6


def idle_memory(proxy: Proxy, uses_tls: bool) -> float:
    """Returns the resident memory with connections that have each had one request."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def connect(_: int) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", proxy.https if uses_tls else proxy.http))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = context.wrap_socket(connection, server_hostname="localhost") if uses_tls else connection
        connection.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert connection.recv(4096).startswith(b"HTTP/1.1 200")
        return connection

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(16) as pool:
        for connection in pool.map(connect, range(IDLE_CONNECTIONS)):
            stack.enter_context(connection)
        time.sleep(2)
        assert len(os.listdir(f"/proc/{proxy.process.pid}/fd")) > IDLE_CONNECTIONS
        return proxy.resident_mb()


@contextlib.contextmanager
def limited(proxy: Proxy) -> Iterator[Path]:
    """Moves a proxy to a cgroup with the memory limit, and closes it afterwards. Yields the file of its peak usage."""
    root = Path("/sys/fs/cgroup")
    is_unified = (root / "cgroup.controllers").exists()
    group = (root if is_unified else root / "memory") / f"mesolith-bench-{os.getpid()}"
    group.mkdir()
    try:
        (group / ("memory.max" if is_unified else "memory.limit_in_bytes")).write_text(str(MEMORY_LIMIT_MB << 20))
        (group / "cgroup.procs").write_text(str(proxy.process.pid))
        # The proxy reads its limit once a second.
        time.sleep(2)
        yield group / ("memory.peak" if is_unified else "memory.max_usage_in_bytes")
    finally:
        proxy.close()
        group.rmdir()


def stall(proxy: Proxy, uses_http2: bool) -> socket.socket:
    """Requests a large file, with HTTP/2 on 128 streams, and reads nothing."""

    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload

    request = b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n"
    if uses_http2:
        streams = (frame(1, 5, 2 * it + 1, b"\x82\x86\x04\x06/large\x01\x09localhost") for it in range(128))
        request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + b"".join(streams)
    connection = socket.create_connection(("127.0.0.1", proxy.http))
    connection.sendall(request)
    return connection


def beside_stalled(proxy: Proxy, uses_http2: bool, rounds: int, seconds: int, log: Path) -> str:
    """Describes the p99 of normal clients, alone and beside stalled connections."""

    def p99() -> float:
        return statistics.median(load(proxy, "HTTP/1.1, TLS", seconds, log)[1] for _ in range(rounds))

    with limited(proxy) as peak, contextlib.ExitStack() as stack:
        alone = p99()
        for _ in range(STALLED_CONNECTIONS):
            stack.enter_context(stall(proxy, uses_http2))
        beside = p99()
        assert proxy.process.poll() is None, "the proxy has died"
        return f"p99 in ms: {beside:.1f}; alone {alone:.1f}; ratio {beside / alone:.2f}; peak MB: {int(peak.read_text()) >> 20}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("standalone", help="the example `standalone` of the crate `ingress`, built with --release")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="the duration of one run")
    parser.add_argument("--no-memory", action="store_true", help="skip the idle connections")
    parser.add_argument("--only-stalled", action="store_true", help="measure only beside stalled connections")
    arguments = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 16),) * 2)
    os.sched_setaffinity(0, range(max(os.cpu_count() - 1, 1)))
    with workspace(arguments.standalone) as directory:
        (directory / "both.pem").write_text("".join(it.read_text() for it in self_signed(directory / "localhost", "DNS:localhost")))
        instance = free_ports(1)
        (directory / "nginx.conf").write_text(NGINX.format(port=instance, body="x" * 1024))
        subprocess.Popen(["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"])
        wait("nginx", lambda: socket.create_connection(("127.0.0.1", instance)).close() is None)
        with open(directory / "large", "wb") as large:
            large.truncate(64 << 20)
        for version in (1, 2) if os.geteuid() == 0 else ():
            proxy = Proxy("Mesolith", arguments.standalone, directory, instance)
            result = beside_stalled(proxy, version == 2, max(arguments.rounds, 1), arguments.seconds, directory / "h2load.log")
            print(f"beside {STALLED_CONNECTIONS:,} stalled HTTP/{version} connections: {result}", flush=True)
        if arguments.only_stalled:
            return
        proxies = [Proxy(name, arguments.standalone, directory, instance) for name in ("Mesolith", "HAProxy")]
        for protocol in ("HTTP/1.1", "HTTP/1.1, TLS", "HTTP/2, TLS")[: 3 * arguments.rounds]:
            rounds = [[load(it, protocol, arguments.seconds, directory / "h2load.log") for it in proxies] for _ in range(arguments.rounds)]
            for index, measure in enumerate(("requests per second", "p99 in ms", "CPU per request in µs")):
                own, peer = (statistics.median(it[side][index] for it in rounds) for side in (0, 1))
                ratios = sorted(it[0][index] / it[1][index] for it in rounds)
                ratio = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})"
                print(f"{protocol}: {measure}: {own:,.1f}; HAProxy {peer:,.1f}; ratio {ratio}", flush=True)
            # Below 100%, the client and nginx limit the rate, and only the CPU time compares the proxies.
            own, peer = (statistics.median(it[side][0] * it[side][2] / 1e6 for it in rounds) for side in (0, 1))
            print(f"{protocol}: share of its core: {own:.0%}; HAProxy {peer:.0%}", flush=True)
        for uses_tls in () if arguments.no_memory else (False, True):
            sizes = []
            for name in "Mesolith", "HAProxy":
                with contextlib.closing(Proxy(name, arguments.standalone, directory, instance)) as proxy:
                    sizes.append(idle_memory(proxy, uses_tls))
            ratio = sizes[0] / sizes[1]
            print(f"idle connections{', TLS' * uses_tls}: MB: {sizes[0]:.1f}; HAProxy {sizes[1]:.1f}; ratio {ratio:.2f}", flush=True)


if __name__ == "__main__":
    main()
