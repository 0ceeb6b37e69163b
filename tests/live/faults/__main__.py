"""Injects a series of faults into a cluster while tasks, services and a job run.

scenarios/faults.py starts it in new namespaces. At the end the client's ledger must match the journal of every master.
"""

import argparse
import os
import random
import threading
import time

from client import Client
from scenarios import crashes

from .cluster import FragileCluster
from .kinds import EXCLUSIVE, OVERLAPPING
from .restore import check_restore, take_backup
from .workloads import Workloads, is_built_in

# How long all tasks may take after the last fault.
TIMEOUT_SECONDS = 180
# The interval of task reconciliation.
RECONCILE_SECONDS = 5
# Without PARTITION_AWARE an unreachable task is reported as TASK_LOST, although it may still finish.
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
    rng = random.Random(arguments.seed)
    shape = (arguments.masters, arguments.agents)
    with FragileCluster(arguments.mesolith, *shape, arguments.directory, rng) as cluster:
        marks = cluster.path("marks")
        os.mkdir(marks)
        backup = take_backup(cluster)
        workloads = Workloads(cluster, random.Random(f"{arguments.seed} workloads"))
        workloads.start()
        with Client(cluster.addresses(), capabilities=CAPABILITIES) as client:
            client.wait("a registration", lambda: client.registrations)
            stop = threading.Event()
            workers = [
                threading.Thread(target=launch_tasks, args=(client, marks, rng, stop), daemon=True),
                threading.Thread(target=reconcile_periodically, args=(client, stop), daemon=True),
            ]
            for worker in workers:
                worker.start()
            inject(cluster, arguments.seed, arguments.faults)
            cluster.wait_leader()
            stop.set()
            workloads.check()
            again = crashes.relaunch_lost(cluster, client, marks)
            client.wait_ended(TIMEOUT_SECONDS)
            crashes.wait_acknowledged(cluster, client)
            crashes.check_marks(client, marks)
            print(f"  {len(client.tasks)} tasks ended, {again} launched under a new name", flush=True)
        check_journals(cluster, client, cluster.wait_equal())
        check_restore(cluster, backup, rng)


def launch_tasks(client, marks, rng, stop):
    """Launches tasks until `stop` is set."""
    number = 0
    while not stop.wait(rng.random() * 0.5):
        task_id = f"t{number}"
        client.run(task_id, crashes.command(task_id, marks, rng))
        number += 1


def reconcile_periodically(client, stop):
    """Reconciles all tasks periodically, because calls and updates may have been lost."""
    while not stop.wait(RECONCILE_SECONDS):
        client.reconcile()


def inject(cluster, seed, count):
    """Injects `count` faults, some of which overlap."""
    active = []
    for number in range(1, count + 1):
        # Each fault has its own generator, because the earlier choices depend on which master was the leader.
        rng = random.Random(f"{seed} {number}")
        fault, seconds = rng.choice([*OVERLAPPING, *EXCLUSIVE]), rng.uniform(0.3, 8)
        if fault in EXCLUSIVE:
            end(active)
            cluster.wait_leader()
        context = fault(cluster, rng)
        description = context.__enter__()
        print(f"  {number}/{count} {description or 'no healthy daemon is left'}, {seconds:.1f} s", flush=True)
        active.append((time.monotonic() + seconds, context))
        time.sleep(rng.uniform(0, 3))
        end(active, time.monotonic())
        cluster.check_members()
    end(active)


def end(active, until=float("inf")):
    """Ends the faults that are due by `until`. By default, waits for each to be due."""
    for fault in sorted(active, key=lambda fault: fault[0]):
        due, context = fault
        if due <= until:
            time.sleep(max(0, due - time.monotonic()))
            context.__exit__(None, None, None)
            active.remove(fault)


def check_journals(cluster, client, last):
    """Checks that up to entry `last` all journals are equal and intact, and match the client's ledger."""
    for name in cluster.masters | cluster.agents:
        cluster.kill(name)
    first = None
    for name in cluster.masters:
        cluster.verify(name)
        events = [dict(event, committed=True) for event in cluster.journal(name) if event["index"] <= last]
        first = first or events
        assert events == first, f"{name} has a different history"
        crashes.compare(client, [event for event in events if "task_id" in event and not is_built_in(event["task_id"])])
    print(f"  {len(first)} events on each of {len(cluster.masters)} masters, all intact", flush=True)


if __name__ == "__main__":
    main()
