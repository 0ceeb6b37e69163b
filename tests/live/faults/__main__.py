"""Does one fault after another to a cluster while tasks run, in namespaces of its own: started by scenarios/faults.py.

In the end the client's ledger must equal the journal of every master.
"""

import argparse
import os
import random
import threading
import time

from client import Client
from scenarios import crashes

from .cluster import FragileCluster
from .kinds import ALONE, OFTEN
from .restore import check_restore, take_backup

# How much time all tasks may take once nothing is wrong any more.
PATIENCE_SECONDS = 180
# A task that nothing was heard of for so long is asked about.
DOUBT_SECONDS = 5
# To a framework that is not aware of partitions a task out of reach is lost, and yet may end well.
CAPABILITIES = ("PARTITION_AWARE", "MULTI_ROLE")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith")
    parser.add_argument("directory")
    parser.add_argument("seed")
    parser.add_argument("faults", type=int)
    parser.add_argument("masters", type=int)
    parser.add_argument("agents", type=int)
    arguments = parser.parse_args()
    dice = random.Random(arguments.seed)
    shape = (arguments.masters, arguments.agents)
    with FragileCluster(arguments.mesolith, *shape, arguments.directory, dice) as cluster:
        marks = cluster.path("marks")
        os.mkdir(marks)
        backup = take_backup(cluster)
        with Client(cluster.addresses(), capabilities=CAPABILITIES) as client:
            client.wait("a registration", lambda: client.registrations)
            over = threading.Event()
            workers = [
                threading.Thread(target=work, args=(client, marks, dice, over), daemon=True),
                threading.Thread(target=doubt, args=(client, over), daemon=True),
            ]
            for worker in workers:
                worker.start()
            inject(cluster, arguments.seed, arguments.faults)
            cluster.wait_leader()
            over.set()
            again = crashes.launch_lost_again(cluster, client, marks)
            client.wait_ended(PATIENCE_SECONDS)
            crashes.confirm_all(cluster, client)
            crashes.check_marks(client, marks)
            print(f"  {len(client.tasks)} tasks ended, {again} launched under a new name", flush=True)
        check_journals(cluster, client, cluster.wait_equal())
        check_restore(cluster, backup, dice)


def work(client, marks, dice, over):
    """Launches tasks without end."""
    number = 0
    while not over.wait(dice.random() * 0.5):
        task_id = f"t{number}"
        client.run(task_id, crashes.command(task_id, marks, dice))
        number += 1


def doubt(client, over):
    """Asks about all tasks: what was said of them may have been lost on the way."""
    while not over.wait(DOUBT_SECONDS):
        client.ask()


def inject(cluster, seed, count):
    """Does so many faults to the cluster, some of them while others last."""
    lasting = []
    for number in range(1, count + 1):
        # Each has dice of its own: what was chosen before depends on who led.
        dice = random.Random(f"{seed} {number}")
        fault, seconds = dice.choice([*OFTEN, *ALONE]), dice.uniform(0.3, 8)
        if fault in ALONE:
            end(lasting)
            cluster.wait_leader()
        context = fault(cluster, dice)
        what = context.__enter__()
        print(f"  {number}/{count} {what or 'nobody is left to hurt'}, {seconds:.1f} s", flush=True)
        lasting.append((time.monotonic() + seconds, context))
        time.sleep(dice.uniform(0, 3))
        end(lasting, time.monotonic())
        cluster.check_members()
    end(lasting)


def end(lasting, until=float("inf")):
    """Ends the faults that have lasted until then; without a time, each when it has lasted as long as it should."""
    for fault in sorted(lasting, key=lambda fault: fault[0]):
        due, context = fault
        if due <= until:
            time.sleep(max(0, due - time.monotonic()))
            context.__exit__(None, None, None)
            lasting.remove(fault)


def check_journals(cluster, client, last):
    """Up to this entry all masters have the same whole history, it is sound, and it says what the client saw."""
    for name in cluster.masters | cluster.agents:
        cluster.kill(name)
    first = None
    for name in cluster.masters:
        cluster.verify(name)
        events = [dict(event, committed=True) for event in cluster.journal(name) if event["index"] <= last]
        first = first or events
        assert events == first, f"{name} has another history"
        crashes.compare(client, [event for event in events if "task_id" in event])
    print(f"  {len(first)} events on each of {len(cluster.masters)} masters, all of them sound", flush=True)


if __name__ == "__main__":
    main()
