"""Drains one agent over HTTP while the leader is killed, and another with the CLI."""

import json
import subprocess
import time
import urllib.request

from client import Client
from cluster import Cluster

TASKS = 6


def run(mesolith, rng):
    with Cluster(mesolith, masters=3, agents=2) as cluster:
        with Client(cluster.addresses(), capabilities=("MULTI_ROLE", "PARTITION_AWARE")) as client:
            client.wait("a registration", lambda: client.registrations)
            for number in range(TASKS):
                client.run(f"t{number}", "trap '' TERM; while :; do sleep 0.2; done", cpus=0.1)
            for number in range(TASKS):
                client.wait_state(f"t{number}", "TASK_RUNNING")
            # The shells need a moment to set their traps.
            time.sleep(0.5)
            first = min(used_agents(client))
            drain_by_http(cluster, first, seconds=4)
            leader = cluster.leader()
            assert agent(cluster, first)["drain_info"]["state"] == "DRAINING"
            agent_state = own_state(cluster, first)
            assert agent_state["drain_config"]["max_grace_period"]["nanoseconds"] == 4 * 10**9, agent_state
            cluster.kill(leader)
            client.wait(
                "the drain's end under the new leader",
                lambda: (agent(cluster, first) or {}).get("drain_info", {}).get("state") == "DRAINED",
                60,
            )
            assert cluster.leader() != leader
            cluster.start(leader)
            for task in client.tasks.values():
                if task.info["agent_id"]["value"] == first:
                    check(task, ("TASK_KILLED", "REASON_AGENT_DRAINING"))
            second = next(each for each in agents(cluster) if each != first)
            # Make sure that the second agent has a task, however the first tasks were placed.
            client.run("last", "sleep 600")
            client.wait_state("last", "TASK_RUNNING")
            assert client.tasks["last"].info["agent_id"]["value"] == second, "offers of a drained agent"
            output = operate(
                cluster, "drain", second, "--max-grace-period", "1secs", "--mark-gone", "--wait", "--json"
            )
            assert json.loads(output) == {"agent_id": second, "state": "GONE"}, output
            check(client.tasks["last"], ("TASK_GONE_BY_OPERATOR", "REASON_AGENT_DRAINING"))
            assert second not in agents(cluster)
            # The counters survive the failover.
            counters = metrics(cluster)
            assert counters["master/slave_registrations"] == 2, counters
            assert counters["master/tasks_killed"] == count_on(client, first), counters
            assert counters["master/tasks_gone_by_operator"] == count_on(client, second), counters
            operate(cluster, "reactivate", first)
            client.run("again", "true")
            client.wait_state("again", "TASK_FINISHED")
            assert client.tasks["again"].info["agent_id"]["value"] == first
        cluster.stop()
        for master in cluster.masters:
            cluster.verify(master)


def used_agents(client):
    return {task.info["agent_id"]["value"] for task in client.tasks.values()}


def count_on(client, agent_id):
    return sum(task.info["agent_id"]["value"] == agent_id for task in client.tasks.values())


def metrics(cluster):
    address = cluster.masters[cluster.leader()]["address"]
    with urllib.request.urlopen(f"http://{address}/metrics/snapshot", timeout=2) as response:
        return json.load(response)


def check(task, expected):
    state, _, reason = task.updates[-1]
    assert (state, reason) == expected, task.updates


def post(cluster, call):
    """Sends an operator call to the leader. Returns None if there is no leader."""
    for address in cluster.addresses():
        request = urllib.request.Request(
            f"http://{address}/api/v1",
            json.dumps(call).encode(),
            {"Content-Type": "application/json", "Accept": "application/json"},
        )
        try:
            with urllib.request.urlopen(request, timeout=2) as response:
                body = response.read()
                return json.loads(body) if body else {}
        except OSError:  # down, or redirecting to the leader
            continue
    return None


def agents(cluster):
    response = post(cluster, {"type": "GET_AGENTS"})
    found = response["get_agents"].get("agents", []) if response else []
    return {each["agent_info"]["id"]["value"]: each for each in found}


def agent(cluster, agent_id):
    return agents(cluster).get(agent_id)


def own_state(cluster, agent_id):
    """Returns the agent's own /state."""
    address = agent(cluster, agent_id)["pid"].split("@")[1]
    with urllib.request.urlopen(f"http://{address}/state", timeout=2) as response:
        return json.load(response)


def drain_by_http(cluster, agent_id, seconds):
    call = {"agent_id": {"value": agent_id}, "max_grace_period": {"seconds": seconds}}
    response = post(cluster, {"type": "DRAIN_AGENT", "drain_agent": call})
    assert response == {}, response


def operate(cluster, verb, agent_id, *flags):
    masters = ",".join(cluster.addresses())
    command = [cluster.mesolith, "agent", verb, agent_id, "--master", masters, *flags]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=60).stdout
