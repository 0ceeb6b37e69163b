"""Status 0 means that a release serves, a good release fails no request, and a bad one leaves the old version serving.

`ROLLOUT_SEEDS` selects sequences, such as `1-200` or `7,12`, and `ROLLOUT_JOBS` is the number that run at a time.
`DJANGO_PATH` names a directory with the packages `django` and `gunicorn`, and `GITEA` Gitea's binary.
"""

import os
import random
from unittest import SkipTest

from contained import run_package
from daemons import require


def play(mesolith: str, mode: str, default_seeds: str = "") -> None:
    require(busybox="busybox-static", ip="iproute2", nft="nftables")
    ranges = [part.split("-") for part in os.environ.get("ROLLOUT_SEEDS", default_seeds).split(",") if default_seeds]
    run_package("rollouts", mesolith, mode, *(str(seed) for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)))


def run(mesolith: str, _: random.Random) -> None:
    play(mesolith, "samples")


def run_proof(mesolith: str, _: random.Random) -> None:
    play(mesolith, "seeds", "1-200")


def run_swarm(mesolith: str, _: random.Random) -> None:
    require(dockerd="docker.io")
    play(mesolith, "swarm")


def run_applications(mesolith: str, _: random.Random) -> None:
    require(git="git")
    if not {"DJANGO_PATH", "GITEA"} <= os.environ.keys():
        raise SkipTest("needs DJANGO_PATH and GITEA")
    play(mesolith, "applications", "1")
