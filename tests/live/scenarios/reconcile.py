"""Reconciles one task, all tasks, and an unknown task."""

from client import Client, Ledger
from cluster import Cluster


def run(mesolith, rng):
    with Cluster(mesolith, masters=1, agents=1) as cluster, Client(cluster.addresses()) as client:
        client.wait("a registration", lambda: client.registrations)
        client.run("runs", "sleep 600")
        client.run("ends", "true")
        client.wait_state("runs", "TASK_RUNNING")
        client.wait_state("ends", "TASK_FINISHED")
        reconcile(client, ["runs"], {"runs": "TASK_RUNNING"})
        reconcile(client, [], {"runs": "TASK_RUNNING"})
        never = Ledger({"task_id": {"value": "never-was"}})
        client.tasks["never-was"] = never
        reconcile(client, ["never-was"], {"never-was": "TASK_LOST"})
        reconcile(client, ["runs", "never-was"], {"runs": "TASK_RUNNING", "never-was": "TASK_LOST"})


def reconcile(client, task_ids, expected):
    """Reconciles these tasks, or all, and waits for exactly the expected states."""
    answers = {}
    with client.changed:
        known = {task_id: len(task.master_updates) for task_id, task in client.tasks.items()}
        assert client.call(client.driver.reconcileTasks, [client.tasks[it].info for it in task_ids])

    def complete():
        for task_id, task in client.tasks.items():
            for state, reason in task.master_updates[known[task_id] :]:
                assert reason == "REASON_RECONCILIATION", reason
                answers[task_id] = state
        return answers.keys() >= expected.keys()

    client.wait(f"answers {expected}", complete)
    assert answers == expected, answers
