"""The image, the web application and its clients, and the CPU time of containers."""

import contextlib
import io
import json
import math
import os
import socket
import tarfile
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from daemons import TIMEOUT, cli, wait
from docker_run.images import add, build_layer, save
from managed import Hosts
from scenarios.eviction import cgroup
from tenants.site import Site

CLIENT_CORE, HOST_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
SCALE = float(os.environ.get("COLOCATION_SCALE", "1"))
PORT = 8080


def build_image(hosts: Hosts) -> None:
    program, layer = hosts.directory / "work", io.BytesIO(build_layer())
    cli("cc", "-O1", "-static", "-o", program, Path(__file__).with_name("work.c"))
    with tarfile.open(fileobj=layer, mode="a") as tar:
        add(tar, "bin/work", program.read_bytes())
    hosts.registry.mkdir(exist_ok=True)
    save(hosts.registry, "work", {"Env": ["PATH=/bin"], "Cmd": ["work"]}, layer.getvalue())


@contextlib.contextmanager
def on_host_core() -> Iterator[None]:
    """Confines the processes that start in the block."""
    os.sched_setaffinity(0, {HOST_CORE})
    yield
    os.sched_setaffinity(0, {CLIENT_CORE})


def confine(hosts: Hosts) -> None:
    """Gives the hosts' containers the core of their daemons."""
    for host in hosts:
        for file in sorted(cgroup(host, "cpuset").glob("**/cpuset.cpus"), key=lambda file: -len(file.parts)):
            file.write_text(str(HOST_CORE))


def deploy(site: Site, name: str, **keys: object) -> None:
    """Deploys the server as a member's Compose project."""
    file = site.directory / f"{name}.yaml"
    file.write_text(json.dumps({"services": {"app": {"image": "work"} | keys}}))
    site.ann.run("compose", "--namespace=zebra", "-p", name, "-f", file, "up", "-d")


def deploy_site(site: Site) -> str:
    """Deploys the web application, which declares no resources, and returns its address."""
    deploy(site, "web", ports=[f"{PORT}:{PORT}"])
    wait("the site", lambda: request(site.host.ip, 0))
    return site.host.ip


def request(address: str, due: float) -> float:
    """Returns the milliseconds from the time at which a request was due to its response."""
    with socket.create_connection((address, PORT), TIMEOUT) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        if b" 200 " not in connection.recv(100):
            raise ConnectionError("the server sent no response")
        return (time.monotonic() - due) * 1000


def send(address: str, offsets: Iterable[float]) -> list[tuple[float, float]]:
    """Sends a request at each offset in seconds, without waiting for earlier ones. Returns the offsets with the latencies."""
    # Other programs on the clients' core must not delay them.
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    began, pending = time.monotonic(), []
    with ThreadPoolExecutor(64) as pool:
        for offset in offsets:
            time.sleep(max(0, began + offset - time.monotonic()))
            pending.append((offset, pool.submit(request, address, began + offset)))
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    return [(offset, future.result()) for offset, future in pending]


def percentile(values: Iterable[float], percent: int) -> float:
    ordered = sorted(values)
    return ordered[math.ceil(len(ordered) * percent / 100) - 1]


def cpu_seconds(hosts: Hosts) -> float:
    """Returns what all containers have used, without the daemons."""
    groups = [cgroup(host, "cpuacct") for host in hosts]
    if (groups[0] / "cpuacct.usage").exists():
        return sum(int((group / "cpuacct.usage").read_text()) for group in groups) / 1e9
    return sum(int((group / "cpu.stat").read_text().split()[1]) for group in groups) / 1e6
