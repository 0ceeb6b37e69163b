"""After every command of an operator that exits with 0, a project has the code and the rows that a model expects.

`OPERATION_SEEDS` selects sequences, such as `1-200` or `7,12`.
"""

import os
import random

from contained import run_package
from daemons import require
from operations.generate import has_failover


def play(mesolith: str, seeds: str) -> None:
    require(busybox="busybox-static", ip="iproute2", nft="nftables", restic="restic", rsync="rsync")
    ranges = [part.split("-") for part in seeds.split(",") if part]
    numbers = [seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)]
    # A database with `failover` needs a cluster with three masters.
    groups = [[str(seed) for seed in numbers if has_failover(seed) == wanted] for wanted in (False, True)]
    for group in filter(None, groups) if numbers else [[]]:
        run_package("operations", mesolith, *group)


def run(mesolith: str, _: random.Random) -> None:
    play(mesolith, "")


def run_proof(mesolith: str, _: random.Random) -> None:
    play(mesolith, os.environ.get("OPERATION_SEEDS", "1-200"))
