"""A scheduler on the Python library starts each task once, although it and the leader are killed."""

import os
import random
import subprocess
import sys
from collections import Counter
from pathlib import Path

from cluster import Cluster, wait

LIBRARY = Path(__file__).parents[3] / "protocol/python"
COUNT = 24
# It runs two tasks at a time, so that each fault finds completed, active and unlaunched ones.
SCHEDULER = f"""
import sys
from mesolith import Framework, State, Task

TASKS = [Task(f"t{{n}}", f"echo t{{n}} >>{{sys.argv[1]}}; sleep 0.2", cpus=0.01, mem=16) for n in range({COUNT})]
framework = Framework("once")

def on_offers(offers):
    for offer in offers:
        offer.refuse_seconds = 0.1
        for task in TASKS:
            if task.name not in framework.tasks and len(framework.active()) < 2:
                offer.launch(task)

def on_update(status):
    assert not status.state.is_terminal or status.state in (State.FINISHED, State.DROPPED), status.info
    if len(framework.tasks) == len(TASKS) and not framework.active():
        framework.teardown()

framework.run(on_offers, on_update)
"""


def run(mesolith: str, _: random.Random) -> None:
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        starts = Path(cluster.path("starts"))
        starts.touch()
        variables = {"PYTHONPATH": str(LIBRARY), "MESOLITH_MASTER": ",".join(cluster.addresses()), "XDG_CONFIG_HOME": cluster.directory}

        def start() -> subprocess.Popen:
            return subprocess.Popen([sys.executable, "-c", SCHEDULER, starts], env=os.environ | variables)

        def await_starts(count: int) -> None:
            wait(f"{count} starts", lambda: scheduler.poll() is not None or len(starts.read_text().split()) >= count, 120)
            assert not scheduler.poll()

        scheduler = start()
        await_starts(4)
        scheduler.kill()
        scheduler = start()
        await_starts(9)
        cluster.kill(leader := cluster.wait_leader())
        await_starts(14)
        cluster.start(leader)
        cluster.wait_equal()
        cluster.kill(cluster.wait_leader())
        scheduler.kill()
        scheduler = start()
        assert scheduler.wait(120) == 0
        assert Counter(starts.read_text().split()) == {f"t{it}": 1 for it in range(COUNT)}, starts.read_text()
