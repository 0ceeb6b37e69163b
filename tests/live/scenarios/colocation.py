"""Measures services and batch on one core: see the package `colocated`."""

import os
import random
import shutil
from unittest import SkipTest

from contained import run_package
from jvm import pyspark_runtime

TOOLS = {"busybox": "busybox-static", "cc": "gcc", "nft": "nftables"}


def measure(mesolith: str, name: str, tools: dict[str, str]) -> None:
    missing = [package for tool, package in (TOOLS | tools).items() if not shutil.which(tool)]
    if missing or len(os.sched_getaffinity(0)) < 2:
        raise SkipTest(f"needs {', '.join(missing) or 'two cores'}")
    run_package("colocated", mesolith, name)


def run_latency(mesolith: str, _: random.Random) -> None:
    measure(mesolith, "latency", {"dockerd": "docker.io"})


def run_experiment(mesolith: str, _: random.Random) -> None:
    pyspark_runtime.install()
    for layout in ("static", "shared"):
        measure(mesolith, layout, {"java": "default-jre-headless"})
