"""Runs the scheduler of docs/reference/frameworks/scheduler-api.md as printed, against a follower."""

import random
import subprocess
import sys
from pathlib import Path

from cluster import Cluster

GUIDE = Path(__file__).parents[3] / "docs/reference/frameworks/scheduler-api.md"


def run(mesolith: str, rng: random.Random) -> None:
    script = GUIDE.read_text().split("```python\n")[1].split("```")[0]
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        leader = cluster.leader()
        follower = next(master["address"] for name, master in cluster.masters.items() if name != leader)
        states = subprocess.check_output([sys.executable, "-c", script, follower], text=True, timeout=120).split()
        # An update is repeated if its acknowledgement is slow.
        assert list(dict.fromkeys(states)) == ["TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED"], states
        output = subprocess.check_output([mesolith, "task", "log", "hello", "--master", follower], text=True, timeout=60)
        assert output == "hello\n", output
