"""Kills the leader, then checks the results of `mesolith replay` against what the client observed."""

import json
import os
import shutil
import subprocess

from client import Client
from cluster import Cluster


def run(mesolith, rng):
    with Cluster(mesolith, masters=3, agents=2) as cluster:
        with Client(cluster.addresses()) as client:
            client.wait("a registration", lambda: client.registrations)
            client.run("stays", "sleep 600")
            client.run("fails", "exit 3")
            client.wait_state("stays", "TASK_RUNNING")
            client.wait_state("fails", "TASK_FAILED")
            leaders = [cluster.leader()]
            cluster.kill(leaders[0])
            client.wait("another leader", lambda: cluster.leader())
            leaders.append(cluster.leader())
            client.run("later", "true")
            client.wait_state("later", "TASK_FINISHED")
            assert client.call(client.driver.killTask, {"value": "stays"})
            client.wait_state("stays", "TASK_KILLED")
            framework = client.framework_id
            task_agents = {name: task.info["agent_id"]["value"] for name, task in client.tasks.items()}
        cluster.start(leaders[0])
        has_caught_up = lambda: any(it["event"] == "FrameworkRemoved" for it in cluster.journal(leaders[0]))
        client.wait("the restarted master to catch up", has_caught_up)
        cluster.stop()
        for master in cluster.masters.values():
            check_queries(mesolith, master["work_dir"], framework, task_agents, leaders)
        histories = [master["work_dir"] for master in cluster.masters.values()]
        assert "same history" in replay(mesolith, "compare", *histories)
        check_tampering(mesolith, cluster)


def check_queries(mesolith, journal, framework, task_agents, leaders):
    def of(verb, *arguments):
        return replay(mesolith, verb, journal, *arguments)

    # The sequence of leaders.
    led = events(of("log", "--event", "LeaderElected", "--json"))
    assert [f"master-{it['leader']}" for it in led][-2:] == leaders, led
    # The agent and cause of each launch.
    for task, agent in task_agents.items():
        launched = [it for it in events(of("log", "--task", task, "--json")) if it["event"] == "TaskLaunched"]
        assert [(it["agent_id"], it["cause"]) for it in launched] == [(agent, "Accept")], launched
    # The reason for each termination.
    assert "status 3" in of("why", "fails").splitlines()[-1]
    assert "TASK_KILLED" in of("why", "stays").splitlines()[-1]
    assert "became leader" in of("why", "stays")
    # The state at the second election, and the changes since.
    change = led[-1]["index"]
    then = json.loads(of("state", "--at", str(change), "--json"))
    assert "stays" in json.dumps(then) and "later" not in json.dumps(then), then
    assert "later" in of("diff", str(change), "now")
    # The events of one entry.
    index = events(of("log", "--task", "later", "--json"))[0]["index"]
    assert "TaskLaunched" in of("show", str(index))
    # The reason why a request that exceeds every agent got no offer.
    before = str(events(of("log", "--event", "FrameworkRemoved", "--json"))[-1]["index"] - 1)
    why_not = of("why-not", "--framework", framework, "--needs", "cpus:100000", "--at", before)
    assert "TOO_SMALL" in why_not, why_not
    assert "sound" in of("verify")


def check_tampering(mesolith, cluster):
    """Alters an entry in a copy of the journal, and checks that verification names it."""
    directory = next(iter(cluster.masters.values()))["work_dir"]
    copy = os.path.join(cluster.directory, "copy")
    shutil.copytree(directory, copy)
    with open(os.path.join(copy, "tail.redb"), "r+b") as file:
        # Free pages may contain the text too.
        altered = file.read().replace(b"sleep 600", b"sleep 601")
        file.seek(0)
        file.write(altered)
    launched = events(replay(mesolith, "log", directory, "--task", "stays", "--json"))[0]["index"]
    found = subprocess.run([mesolith, "replay", "verify", copy], check=False, stderr=subprocess.PIPE, text=True)
    assert found.returncode == 1 and f"entry {launched} " in found.stderr, found


def replay(mesolith, verb, *arguments):
    command = [mesolith, "replay", verb, *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout


def events(lines):
    return [json.loads(line) for line in lines.splitlines()]
