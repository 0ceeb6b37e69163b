"""Each task runs exactly once, with the expected environment and exit status."""

from client import Client
from cluster import Cluster


def run(mesolith, rng):
    with Cluster(mesolith, masters=1, agents=2) as cluster:
        marks = cluster.directory + "/marks"
        with Client(cluster.addresses()) as client:
            client.wait("a registration", lambda: client.registrations)
            for number in range(40):
                client.run(f"mark-{number}", f"echo $MESOS_TASK_ID >> {marks}; sleep 0.{rng.randrange(5)}")
            client.run("status-3", "exit 3")
            client.run("no-such-program", "no-such-program-anywhere")
            client.wait_ended(60)
            states = {task_id: task.state for task_id, task in client.tasks.items()}
            assert states.pop("status-3") == "TASK_FAILED", states
            assert states.pop("no-such-program") == "TASK_FAILED", states
            assert set(states.values()) == {"TASK_FINISHED"}, states
            check_updates(client)
        with open(marks) as file:
            written = sorted(file.read().split())
        assert written == sorted(states), f"{len(written)} marks of {len(states)} tasks"
        cluster.stop()
        cluster.verify("master-1")


def check_updates(client):
    """Checks that each task was starting, running and terminal in this order, and that each update was acknowledged."""
    for task_id, task in client.tasks.items():
        states = [state for state, _, _ in task.updates]
        assert states[:2] == ["TASK_STARTING", "TASK_RUNNING"], f"{task_id}: {states}"
        assert len(states) == 3, f"{task_id}: {states}"
        assert len(task.acknowledged) == 3, f"{task_id}: {task.acknowledged}"
