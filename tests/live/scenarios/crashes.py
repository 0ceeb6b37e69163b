"""Kills the leader and the agents repeatedly with SIGKILL while tasks run.

At the end the client's ledger must match the journal: no task is lost or launched twice, and every acknowledgement is
recorded. Each task counts its own starts in a marker file.
"""

import base64
import os
import threading
import time

from client import TERMINAL, Client
from cluster import Cluster

TASKS = 150
KILLS = 8
MASTERS = 3
AGENTS = 2
# How long all tasks may take, including the crashes.
TIMEOUT_SECONDS = 180


def run(mesolith, rng):
    with Cluster(mesolith, MASTERS, AGENTS) as cluster:
        marks = os.path.join(cluster.directory, "marks")
        os.mkdir(marks)
        with Client(cluster.addresses()) as client:
            client.wait("a registration", lambda: client.registrations)
            work = threading.Thread(target=launch_all, args=(client, marks, rng))
            work.start()
            for _ in range(KILLS):
                crash(cluster, rng)
            work.join()
            relaunched = relaunch_lost(cluster, client, marks)
            client.wait_ended(TIMEOUT_SECONDS)
            wait_acknowledged(cluster, client)
            check_marks(client, marks)
            states = [task.state for task in client.tasks.values()]
            finished = states.count("TASK_FINISHED")
            assert finished + states.count("TASK_FAILED") == TASKS, client.summary()
            print(f"  {KILLS} kills, {TASKS} tasks ended, {relaunched} launched under a new name", flush=True)
        check_journals(cluster, client)


def command(task_id, marks, rng):
    """Returns a command that appends to the task's marker file, sleeps, and exits with 0 or 3."""
    wait, status = rng.random() * 3, 3 if rng.random() < 0.2 else 0
    return f"echo $$ >> {marks}/{task_id}; sleep {wait:.2f}; exit {status}"


def launch_all(client, marks, rng):
    for number in range(TASKS):
        task_id = f"t{number}"
        client.run(task_id, command(task_id, marks, rng))
        time.sleep(rng.random() * 0.2)


def crash(cluster, rng):
    """Kills the leader or an agent, waits, and starts it again."""
    time.sleep(1 + rng.random() * 2)
    victim = rng.choice(["leader", "leader", *cluster.agents])
    if victim == "leader":
        victim = cluster.leader()
        if victim is None:
            return
    cluster.kill(victim)
    time.sleep(rng.random() * 2)
    cluster.start(victim)


def never_started(cluster, task):
    """Returns whether a task cannot have started.

    Its offer was invalid, the current leader never received it, or its agent was killed before it received its id.
    """
    reasons = ["REASON_INVALID_OFFERS", "REASON_RECONCILIATION"] + ["REASON_AGENT_REMOVED"] * cluster.killed_unregistered
    is_rejected = task.ended and task.updates[-1][2] in reasons
    return is_rejected or task.state in ("TASK_DROPPED", "TASK_UNKNOWN")


def relaunch_lost(cluster, client, marks):
    """Relaunches the tasks that never started under new ids, as frameworks do. Returns their number."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    relaunched = 0
    while time.monotonic() < deadline:
        with client.changed:
            rejected = [it for it, task in client.tasks.items() if never_started(cluster, task)]
            for task_id in rejected:
                relaunched += 1
                task = client.tasks.pop(task_id)
                info = task.info
                ran = os.path.exists(f"{marks}/{task_id}")
                assert not ran, f"{task_id} ran and was reported lost: {task.updates}"
                name = f"{task_id}-again"
                script = info["command"]["value"]
                client.run(name, script.replace(f"{marks}/{task_id};", f"{marks}/{name};"))
            if not rejected and all(task.ended for task in client.tasks.values()):
                break
            client.changed.wait(1)
    return relaunched


def wait_acknowledged(cluster, client):
    """Waits until the master lists no active task, so that every terminal update is acknowledged.

    The client cannot know this: the response to an acknowledgement may be lost with the leader that committed it.
    """
    client.wait("all terminal updates to be acknowledged", lambda: cluster.live_tasks() == [], 60)


def check_marks(client, marks):
    """Checks that each task ran exactly once."""
    unmarked = {it: (task.updates, task.message) for it, task in client.tasks.items() if not os.path.exists(f"{marks}/{it}")}
    assert not unmarked, f"{len(unmarked)} of {len(client.tasks)} tasks ended and never ran: {unmarked}"
    for task_id in client.tasks:
        with open(f"{marks}/{task_id}") as file:
            starts = len(file.readlines())
        assert starts == 1, f"{task_id} was started {starts} times"
    unexpected = set(os.listdir(marks)) - set(client.tasks)
    assert not unexpected, f"unknown tasks ran: {unexpected}"


def check_journals(cluster, client):
    """Checks that all journals are consistent and intact, and match the client's ledger."""
    # The master that was killed last may still lag, so each journal must be a prefix of the longest.
    cluster.stop()
    journals = {name: cluster.journal(name) for name in cluster.masters}
    for name in journals:
        cluster.verify(name)
    longest = max(journals.values(), key=len)
    for name, journal in journals.items():
        committed = [event for event in journal if event["committed"]]
        same = [dict(event, committed=True) for event in longest[: len(committed)]]
        assert [dict(event, committed=True) for event in committed] == same, f"{name} has a different history"
    compare(client, [event for event in longest if "task_id" in event])


def compare(client, events):
    launched, terminal_states, journaled, journaled_acknowledgements, closed = {}, {}, {}, {}, set()
    for event in events:
        task_id = event["task_id"]
        if event["event"] == "TaskLaunched":
            launched[task_id] = launched.get(task_id, 0) + 1
        if event["event"] == "TaskUpdated":
            journaled.setdefault(task_id, set()).add(event.get("uuid"))
            if event["state"] in TERMINAL:
                terminal_states[task_id] = event["state"]
                if not event.get("uuid"):
                    closed.add(task_id)
        if event["event"] == "TaskAcknowledged":
            journaled_acknowledgements.setdefault(task_id, set()).add(event["uuid"])
    twice = [task_id for task_id, count in launched.items() if count > 1]
    assert not twice, f"launched twice: {twice}"
    # Only tasks that never reached their agent were relaunched under new ids and removed from the ledger.
    ran = {task_id for task_id in launched if terminal_states.get(task_id) not in ("TASK_DROPPED", "TASK_LOST")}
    assert ran == client.tasks.keys(), ran ^ client.tasks.keys()
    for task_id, task in client.tasks.items():
        assert terminal_states[task_id] == task.state, f"{task_id}: {terminal_states[task_id]} and {task.state}"
        if task_id in closed:
            # The master reported it terminal while its agent was disconnected. Later updates are forwarded but not journaled.
            continue
        seen = {base64.b64decode(uuid).hex() for _, uuid, _ in task.updates if uuid}
        unknown = seen - journaled[task_id]
        assert not unknown, f"{task_id}: updates {unknown} are not in the journal"
        acknowledged = {base64.b64decode(uuid).hex() for uuid in task.acknowledged}
        missing = acknowledged - journaled_acknowledgements.get(task_id, set())
        assert not missing, f"{task_id}: acknowledgements {missing} are not in the journal"
