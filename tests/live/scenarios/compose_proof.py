"""The shop runs on three managed hosts as it does with Docker Compose, and no request fails while it changes.

`DOCKER_COMPOSE` names Docker Compose's binary. Everything runs in private PID, mount and network namespaces.
"""

import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import SkipTest

from cluster import new_directory, remove_cgroups
from shop.images import missing_packages

from scenarios.faults import kill_namespaces

TOOLS = {"dockerd": "docker.io", "ip": "iproute2", "nft": "nftables"}


def run_benchmark(mesolith: str, rng: random.Random) -> None:
    run(mesolith, rng, "benchmark")


def run(mesolith: str, _: random.Random, mode: str = "proof") -> None:
    missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)] + missing_packages()
    if missing or os.geteuid() != 0 or "DOCKER_COMPOSE" not in os.environ:
        raise SkipTest(f"needs {', '.join(missing) or 'root and DOCKER_COMPOSE'}")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net"]
    directory = Path(new_directory())
    process = subprocess.Popen([*namespaces, sys.executable, "-m", "shop", mesolith, directory, mode], cwd=Path(__file__).parents[1])
    try:
        status = process.wait()
    finally:
        kill_namespaces(process)
        for name in [directory.name, *(it.read_text() for it in directory.glob("cgroups"))]:
            remove_cgroups(f"{name}*")
    assert status == 0, f"status {status}; files are kept in {directory}"
    shutil.rmtree(directory)
