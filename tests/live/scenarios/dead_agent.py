"""A killed agent becomes unreachable after the ping timeouts. A restart within them, or a master outage, costs no task."""

import os
import random
import time
from unittest import mock

from client import Client
from cluster import Cluster

PING_SECONDS = 2
PINGS = 5
TIMEOUT_SECONDS = PING_SECONDS * PINGS
FLAGS = {"MESOLITH_AGENT_PING_TIMEOUT": f"{PING_SECONDS}secs", "MESOLITH_MAX_AGENT_PING_TIMEOUTS": str(PINGS)}


def run(mesolith: str, rng: random.Random) -> None:
    with (
        mock.patch.dict(os.environ, FLAGS),
        Cluster(mesolith, masters=1, agents=1) as cluster,
        Client(cluster.addresses(), capabilities=("MULTI_ROLE", "PARTITION_AWARE")) as client,
    ):
        client.wait("a registration", lambda: client.registrations)
        client.run("service", "exec sleep 600")
        client.wait_state("service", "TASK_RUNNING")

        cluster.kill("agent-1")
        wait_for_events(cluster, "AgentDisconnected", 1)
        cluster.start("agent-1")
        wait_for_events(cluster, "AgentReregistered", 1)

        # The agent's deadline passes while there is no leader to reregister with.
        cluster.kill("agent-1")
        wait_for_events(cluster, "AgentDisconnected", 2)
        cluster.kill("master-1")
        time.sleep(TIMEOUT_SECONDS + 1)
        cluster.start("master-1")
        wait_for_events(cluster, "LeaderElected", 2)
        cluster.start("agent-1")
        wait_for_events(cluster, "AgentReregistered", 2)
        client.wait("a resubscription", lambda: client.registrations > 1, 60)
        assert count_events(cluster, "AgentUnreachable") == 0, client.tasks["service"].updates

        # The reregistration timeout has its default of ten minutes, so only the ping timeouts can end this wait.
        cluster.kill("agent-1")
        client.wait_state("service", "TASK_UNREACHABLE", 60)
        cluster.start("agent-1")
        client.wait_state("service", "TASK_RUNNING")
        assert count_events(cluster, "TaskLaunched") == 1


def count_events(cluster: Cluster, name: str) -> int:
    return sum(entry["event"] == name for entry in cluster.journal("master-1"))


def wait_for_events(cluster: Cluster, name: str, count: int) -> None:
    deadline = time.monotonic() + 30
    while count_events(cluster, name) < count:
        assert time.monotonic() < deadline, f"the journal has fewer than {count} {name} events"
        time.sleep(0.1)
