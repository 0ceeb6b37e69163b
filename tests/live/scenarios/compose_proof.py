"""The shop runs on three managed hosts as it does with Docker Compose, and no request fails while it changes.

`DOCKER_COMPOSE` names Docker Compose's binary. Everything runs in private PID, mount and network namespaces.
"""

import os
import random
import shutil
from unittest import SkipTest

from contained import run_package
from shop.images import missing_packages

TOOLS = {"dockerd": "docker.io", "ip": "iproute2", "nft": "nftables"}


def run_benchmark(mesolith: str, rng: random.Random) -> None:
    run(mesolith, rng, "benchmark")


def run(mesolith: str, _: random.Random, mode: str = "proof") -> None:
    missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)] + missing_packages()
    if missing or os.geteuid() != 0 or "DOCKER_COMPOSE" not in os.environ:
        raise SkipTest(f"needs {', '.join(missing) or 'root and DOCKER_COMPOSE'}")
    run_package("shop", mesolith, mode)
