"""The programs and the steps that the systems for jobs share, which consist of several services."""

import json
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from managed import Host

from .example import Example
from .images import FRUGAL, StandIn, cached, digest, jars, jdk
from .ledger import Ledger

# The first host has the only master of the cluster, and is neither drained nor killed.
WITH_MASTER = {"x-mesolith": {"constraints": ["hostname:LIKE:host1"]}}
ELSEWHERE = {"x-mesolith": {"constraints": ["hostname:UNLIKE:host1"]}}


def compile_jar(source: str, image: StandIn) -> Path:
    """Compiles a file of this directory against the jars of an image."""
    file, home = Path(__file__).with_name(source), jdk(image.java)
    libraries = ":".join(f"{jars(*it)}/*" for it in image.jars.values())

    def create(directory: Path) -> None:
        options = [f"-J{it}" for it in FRUGAL.split()]
        subprocess.run([home / "bin/javac", *options, "-proc:none", "-cp", libraries, "-d", directory / "classes", file], check=True)
        shutil.make_archive(directory / "job", "zip", directory / "classes")
        (directory / "job.zip").rename(directory / "job.jar")

    return cached(f"job-{digest(file.read_text(), libraries)}", create) / "job.jar"


def busiest(example: Example, services: tuple[str, ...], accepts: Callable[[list[str]], bool]) -> tuple[Host, str]:
    """Returns the host that runs the most of these services, among those whose services `accepts`, and their names."""
    rows = [it for it in json.loads(example.compose("ps", "--json")) if it["service"] in services]
    placement = [(host, [it["service"] for it in rows if host.name in it["hosts"]]) for host in example.hosts.all[1:]]
    host, own = max(((host, own) for host, own in placement if own and accepts(own)), key=lambda it: len(it[1]))
    return host, ", ".join(own)


def survive(example: Example, ledger: Ledger, *services: str, single: str = "") -> None:
    """Updates all services, drains a host, and kills a host. The host of `single`, without which work may pause, is killed too."""
    ledger.await_writes(example.site.timeout)
    with example.measured("update", ledger):
        example.update(*services)
    host, names = busiest(example, services, lambda own: not single or single in own)
    with example.measured(f"drain of {names}", ledger):
        example.drain(host)
    host, names = busiest(example, services, lambda own: single not in own)
    with example.measured(f"killed host of {names}", ledger), example.killed(host):
        ledger.await_writes(example.site.timeout)
    if single:
        host, names = busiest(example, services, lambda own: single in own)
        with example.measured(f"killed host of {names}", ledger), example.killed(host):
            time.sleep(5)
