"""Runs a package as the first process of private PID, mount and network namespaces, so that nothing outlives it."""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest import SkipTest

from cluster import new_directory, remove_cgroups
from managed import GATEWAY, Hosts
from scenarios.faults import kill_namespaces


def run_package(package: str, mesolith: str, *arguments: str) -> None:
    """Runs `python -m PACKAGE MESOLITH DIRECTORY ARGUMENT...`."""
    if os.geteuid() != 0:
        raise SkipTest("needs root")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net"]
    directory = Path(new_directory())
    process = subprocess.Popen([*namespaces, sys.executable, "-m", package, mesolith, directory, *arguments], cwd=Path(__file__).parent)
    try:
        status = process.wait()
    finally:
        kill_namespaces(process)
        for name in [directory.name, *(it.read_text() for it in directory.glob("cgroups"))]:
            remove_cgroups(f"{name}*")
    assert status == 0, f"status {status}; files are kept in {directory}"
    shutil.rmtree(directory)


def answer_nxdomain(server: socket.socket) -> None:
    while True:
        query, client = server.recvfrom(4096)
        server.sendto(query[:2] + b"\x81\x83" + query[4:], client)


@contextlib.contextmanager
def private_hosts(mesolith: str, directory: Path, count: int) -> Iterator[Hosts]:
    """Creates hosts within `run_package`. They do not see this machine's Docker, and their name server knows no name."""
    assert os.getpid() == 1, "the namespaces are not private; use tests/live/run"
    for path in filter(os.path.isdir, ("/run", "/etc/docker")):
        subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
    resolver = Path("/etc/resolv.conf").resolve()
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    (directory / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
    subprocess.run(["mount", "--bind", directory / "resolv.conf", resolver], check=True)
    with Hosts(mesolith, count) as hosts:
        (directory / "cgroups").write_text(hosts.directory.name)
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((GATEWAY, 53))
        threading.Thread(target=answer_nxdomain, args=[server], daemon=True).start()
        yield hosts
