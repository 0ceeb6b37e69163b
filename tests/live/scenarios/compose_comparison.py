"""Generated projects behave on a cluster as under Docker Compose, apart from the differences that the manual lists.

`DOCKER_COMPOSE` names Docker Compose's binary. `COMPARISON_SEEDS` selects sequences, such as `1-500` or `7,12`.
`COMPARISON_CACHE` names a directory that keeps Docker's observations, and the seeds that have matched with each binary, so a
run resumes. With `COMPARISON_ONLY_DOCKER=1`, it only fills that cache.
"""

import os
import random
from unittest import SkipTest

from contained import run_package
from daemons import require

DEFAULT_SEEDS = "1,2,36,49,67,253,448,497"


def run(mesolith: str, _: random.Random) -> None:
    require(dockerd="docker.io", busybox="busybox-static", ip="iproute2", nft="nftables")
    if "DOCKER_COMPOSE" not in os.environ:
        raise SkipTest("needs DOCKER_COMPOSE")
    ranges = [it.split("-") for it in os.environ.get("COMPARISON_SEEDS", DEFAULT_SEEDS).split(",")]
    run_package("comparison", mesolith, *(str(seed) for it in ranges for seed in range(int(it[0]), int(it[-1]) + 1)))
