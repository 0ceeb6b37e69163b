"""Kills the leader under a client that knows one address, using the recipes of docs/reference/cluster/masters.md as printed."""

import re
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path
from unittest import SkipTest

from client import Client
from cluster import Cluster, free_ports

GUIDE = Path(__file__).parents[3] / "docs/reference/cluster/masters.md"


def run(mesolith, rng):
    with Cluster(mesolith, masters=3, agents=1) as cluster:
        # Choose the port while all masters listen, because the port of a restarting master would look free.
        port = free_ports(1)
        leader = cluster.masters[cluster.leader()]["address"]
        survive(cluster, leader, lambda client: follow(client, cluster))
        if not shutil.which("haproxy"):
            raise SkipTest("haproxy is not installed; the pymesos recipe passed")
        with tempfile.NamedTemporaryFile("w", suffix=".cfg") as file:
            file.write(configuration(port, cluster.addresses()))
            file.flush()
            proxy = subprocess.Popen(["haproxy", "-q", "-f", file.name], stderr=subprocess.DEVNULL)
            try:
                survive(cluster, f"127.0.0.1:{port}", lambda client: None)
            finally:
                proxy.terminate()
                proxy.wait()


def survive(cluster, address, prepare):
    """Checks that a client configured with `address` reaches the next leader, and that its tasks keep running."""
    with Client([address], name=address) as client:
        prepare(client)
        client.run("stays", "sleep 600")
        client.wait_state("stays", "TASK_RUNNING")
        leader = cluster.leader()
        cluster.kill(leader)
        client.wait("another leader", lambda: client.registrations > 1, 60)
        client.run("comes", "true")
        client.wait_state("comes", "TASK_FINISHED")
        assert client.tasks["stays"].state == "TASK_RUNNING", client.summary()
    cluster.start(leader)


def follow(client, cluster):
    guide = {}
    exec(block("python"), guide)  # noqa: S102
    threading.Thread(target=guide["follow"], args=(client.driver, cluster.addresses()), daemon=True).start()


def configuration(port, masters):
    text = block("haproxy").replace("bind :5050", f"bind 127.0.0.1:{port}")
    for number, master in enumerate(masters, 1):
        text = text.replace(f"10.0.0.{number}:5050", master)
    return text


def block(language):
    """Returns the guide's first code block in this language."""
    return re.search(rf"```{language}\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
