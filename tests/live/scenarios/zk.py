"""Masters publish their leader with --zk, and agents and the CLI find it. The kazoo client inspects ZooKeeper."""

import json
import os
import random
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import Cluster
from jvm import WAIT_SECONDS, Faults, get, python_package, wait
from zookeeper import ZooKeeper

PATH = "/prod/mesos"
LOGIN = "mesos:zk-password"


@contextmanager
def connect(zookeeper: ZooKeeper) -> Iterator[Any]:
    sys.path.append(str(python_package("kazoo==2.10.0")))
    from kazoo.client import KazooClient

    client = KazooClient(zookeeper.address, timeout=WAIT_SECONDS, auth_data=[("digest", LOGIN)])
    client.start(WAIT_SECONDS)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def run(mesolith: str, rng: random.Random) -> None:
    with ZooKeeper() as zookeeper:
        url = zookeeper.url(PATH, LOGIN)
        # No session expires during the test, so only a new leader can remove an entry.
        variables = {"MESOLITH_ZK": url, "MESOLITH_ZK_SESSION_TIMEOUT": "10mins"}
        with mock.patch.dict(os.environ, variables), Cluster(mesolith, masters=3, agents=1) as cluster:
            faults = Faults(cluster, zookeeper)
            faults.kill_agent()
            command = cluster.member("agent-1")["command"]
            command[command.index("--master") + 1] = url
            faults.recover()
            with connect(zookeeper) as client:
                check_entries(faults, client)
            check_outage(faults)
            assert get(cluster, "/flags")["flags"]["zk"] == zookeeper.url(PATH)
            with urllib.request.urlopen(f"http://{cluster.member('agent-1')['address']}/flags") as response:
                assert json.load(response)["flags"]["master"] == zookeeper.url(PATH)
            assert not any(LOGIN in Path(member["log"]).read_text() for member in (cluster.masters | cluster.agents).values())


def check_entries(faults: Faults, client: Any) -> None:
    cluster = faults.cluster
    first, info = wait_published(cluster, client)
    assert info["ip"] == 16777343 and info["version"] == "1.11.0", info
    assert info["address"] == {"hostname": info["hostname"], "ip": "127.0.0.1", "port": info["port"]}, info
    acls, stat = client.get_acls(first)
    assert stat.ephemeralOwner and {(acl.id.scheme, *acl.acl_list) for acl in acls} == {("world", "READ"), ("digest", "ALL")}, acls

    client.delete(first)
    second, _ = wait_published(cluster, client)
    assert second > first
    faults.kill_leader()
    assert "ran" in execute(cluster, faults.zookeeper.url(PATH)).stdout
    assert wait_published(cluster, client)[0] > second
    faults.recover()

    contents = (json.dumps(info | {"id": "another-cluster"}).encode(), b"not JSON")
    foreign = [client.create(f"{PATH}/json.info_", data, sequence=True) for data in contents] + [client.create(f"{PATH}/log_replicas")]
    faults.kill_leader()
    wait_published(cluster, client, *foreign)
    for path in foreign:
        assert client.exists(path), path
        client.delete(path)
    faults.recover()


def check_outage(faults: Faults) -> None:
    cluster, url = faults.cluster, faults.zookeeper.url(PATH)
    assert "no leader is published" in execute(cluster, faults.zookeeper.url("/other")).stderr
    faults.kill_zookeeper()
    faults.kill_leader()
    assert f"cannot find the leader at {url}" in execute(cluster, url).stderr
    assert "ran" in execute(cluster, ",".join(cluster.addresses())).stdout
    faults.recover()
    with connect(faults.zookeeper) as client:
        wait_published(cluster, client)


def wait_published(cluster: Cluster, client: Any, *ignored: str) -> tuple[str, dict]:
    """Waits until the only entry is the leader's, and returns its path and content."""
    from kazoo.exceptions import NoNodeError

    def published() -> tuple[str, dict] | None:
        try:
            paths = {f"{PATH}/{name}" for name in client.get_children(PATH)} - set(ignored)
            entries = [(path, json.loads(client.get(path)[0])) for path in paths]
        except NoNodeError:
            return None
        pid = f"master@{cluster.member(wait('a leader', cluster.leader))['address']}"
        return entries[0] if [info["pid"] for _, info in entries] == [pid] else None

    return wait("the leader's entry", published)


def execute(cluster: Cluster, master: str) -> subprocess.CompletedProcess:
    command = [cluster.mesolith, "execute", "--master", master, "echo ran"]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)
