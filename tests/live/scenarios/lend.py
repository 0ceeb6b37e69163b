"""Oversubscription: revocable resources are offered separately, and only revocable tasks are preempted under load."""

import json
import time
import urllib.request

from client import Client, Ledger, scalar
from cluster import Cluster

CAPABILITIES = ("MULTI_ROLE", "PARTITION_AWARE", "REVOCABLE_RESOURCES")
FIXED = ["--resource-estimator", "fixed", "--oversubscribed-resources", "cpus:2;mem:256"]
# The load is always at least 0, so this threshold always triggers.
BUSY = ["--qos-controller", "load", "--load-threshold-5min", "0"]


class Watcher(Client):
    """Holds revocable offers, and records whether each offer has revocable resources, regular ones or both."""

    def __init__(self, *arguments, **more):
        self.kinds = []
        self.revocable_offers = {}
        super().__init__(*arguments, **more)

    def registered(self, driver, framework_id, master_info):
        with self.changed:
            self.revocable_offers.clear()
            super().registered(driver, framework_id, master_info)

    def resourceOffers(self, driver, offers):
        with self.changed:
            regular = []
            for offer in offers:
                kinds = {"revocable" in resource for resource in offer["resources"]}
                self.kinds.append(kinds)
                if kinds == {True}:
                    self.revocable_offers[offer["id"]["value"]] = offer
                else:
                    regular.append(offer)
            super().resourceOffers(driver, regular)

    def offerRescinded(self, driver, offer_id):
        with self.changed:
            self.revocable_offers.pop(offer_id["value"], None)
            super().offerRescinded(driver, offer_id)

    def run_revocable(self, task_id, cpus):
        """Launches a task on a revocable offer."""
        with self.changed:
            _, offer = self.revocable_offers.popitem()
            resources = [dict(scalar("cpus", cpus), revocable={}), dict(scalar("mem", 8), revocable={})]
            info = {
                "task_id": {"value": task_id},
                "name": task_id,
                "command": {"shell": True, "value": "exec sleep 600"},
                "resources": resources,
                "agent_id": offer["agent_id"],
            }
            self.tasks[task_id] = Ledger(info)
            self.tasks[task_id].launch_sent = True
            self.call(self.driver.launchTasks, [offer["id"]], [info], {"refuse_seconds": 0})


def run(mesolith, rng):
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        plain_command = list(cluster.agents["agent-1"]["command"])
        restart(cluster, plain_command + FIXED)
        addresses = cluster.addresses()
        with Watcher(addresses, "capable", capabilities=CAPABILITIES) as capable, Watcher(addresses, "plain") as plain:
            capable.wait("a revocable offer", lambda: capable.revocable_offers)
            capable.run_revocable("revocable", cpus=1.5)
            capable.wait_state("revocable", "TASK_RUNNING")
            plain.run("regular", "exec sleep 600")
            plain.wait_state("regular", "TASK_RUNNING")
            # The agent's first process may have been killed before it received its id.
            agent_id = capable.tasks["revocable"].info["agent_id"]["value"]
            agent = find_agent(cluster, agent_id)
            assert agent["resources"]["cpus_revocable"] == 2, agent["resources"]
            assert agent["used_resources"]["cpus_revocable"] == 1.5, agent["used_resources"]
            leader = cluster.leader()
            cluster.kill(leader)
            capable.wait("another leader", lambda: cluster.leader() not in (None, leader))
            capable.wait("the rest, from the new leader", lambda: capable.revocable_offers, 60)
            rest = next(iter(capable.revocable_offers.values()))["resources"]
            assert {it["name"]: it["scalar"]["value"] for it in rest} == {"cpus": 0.5, "mem": 248}, rest
            restart(cluster, plain_command + FIXED + BUSY)
            capable.wait_state("revocable", "TASK_GONE")
            reason = capable.tasks["revocable"].updates[-1][2]
            assert reason == "REASON_CONTAINER_PREEMPTED", reason
            restart(cluster, plain_command)
            capable.wait("no revocable resources", lambda: not capable.revocable_offers and revocable_cpus(cluster, agent_id) == 0)
            assert plain.tasks["regular"].state == "TASK_RUNNING", plain.tasks["regular"].updates
            assert {True, False} not in capable.kinds, "revocable resources are offered separately"
            assert all(kinds == {False} for kinds in plain.kinds), "revocable resources require the capability"
            cluster.start(leader)
        names = [it["event"] for it in cluster.journal(leader)]
        assert "AgentOversubscribed" in names, names
        cluster.stop()
        for master in cluster.masters:
            cluster.verify(master)


def restart(cluster, command):
    """Restarts the agent with another command line while its tasks keep running."""
    pid = cluster.agents["agent-1"]["pid"]
    cluster.kill("agent-1")
    # Its port is free once it has exited.
    deadline = time.monotonic() + 10
    while not has_ended(pid) and time.monotonic() < deadline:
        time.sleep(0.02)
    cluster.agents["agent-1"]["command"] = command
    cluster.start("agent-1")


def has_ended(pid):
    try:
        with open(f"/proc/{pid}/stat", "rb") as stat:
            return stat.read().rsplit(b")", 1)[1].split()[0] == b"Z"
    except OSError:
        return True


def find_agent(cluster, agent_id):
    """Returns an agent from the leader's /state, or None if there is no leader or no such agent."""
    for address in cluster.addresses():
        try:
            with urllib.request.urlopen(f"http://{address}/state", timeout=2) as response:
                agents = json.load(response)["slaves"]
                return next((each for each in agents if each["id"] == agent_id), None)
        except OSError:
            continue
    return None


def revocable_cpus(cluster, agent_id):
    """Returns an agent's revocable CPUs, or None if the agent is not listed."""
    agent = find_agent(cluster, agent_id)
    return agent["resources"].get("cpus_revocable", 0) if agent else None
