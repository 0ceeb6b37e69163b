"""Cassandra: a node in the framework's own executor, with rows written and read. Health checks are framework messages."""

import tarfile
import time
from pathlib import Path
from typing import Any

from rest import get, request
from testbed import Testbed, classpath

PORT = 18080
API = f"http://127.0.0.1:{PORT}"
DISTRIBUTION = "apache-cassandra-2.1.4"


def run(testbed: Testbed, location: Path) -> None:
    archive = location / f"{DISTRIBUTION}-bin.tar.gz"
    testbed.execute(["tar", "xf", archive])
    client = testbed.compile("CqlClient.java", f"{DISTRIBUTION}/lib/*")
    environment = {
        "MESOS_ZK": testbed.zookeeper.url(),
        "CASSANDRA_ZK": testbed.zookeeper.url("/cassandra"),
        "HOST": "127.0.0.1",
        "PORT0": str(PORT),
        "CASSANDRA_NODE_COUNT": "1",
        "CASSANDRA_SEED_COUNT": "1",
        "CASSANDRA_HEALTH_CHECK_INTERVAL_SECONDS": "5",
        "CASSANDRA_BOOTSTRAP_GRACE_TIME_SECONDS": "5",
        "CASSANDRA_FILE_PATH": str(archive),
        "EXECUTOR_FILE_PATH": str(location / "cassandra-mesos-executor.jar"),
        "JRE_FILE_PATH": str(jre_archive(testbed)),
    }
    testbed.start_scheduler(["java", "-cp", classpath(location), "io.mesosphere.mesos.frameworks.cassandra.framework.Main"], environment)

    def cql(*statements: str) -> list[str]:
        return sorted(testbed.execute(["java", "-cp", f"{client}:{DISTRIBUTION}/lib/*", "CqlClient", *statements]).split())

    wait_for_health_check(testbed)
    cql(
        "CREATE KEYSPACE test WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE test.events (name text PRIMARY KEY)",
        "INSERT INTO test.events (name) VALUES ('first')",
    )
    rows = ["first"]
    for fault in testbed.faults(scheduler_restart=True):
        wait_for_health_check(testbed)
        rows.append(fault)
        assert cql(f"INSERT INTO test.events (name) VALUES ('{fault}')", "SELECT name FROM test.events") == sorted(rows)

    # One task represents the executor, and the other the server.
    request("POST", f"{API}/node/localhost/stop", b"")
    testbed.wait_for_tasks(1)
    request("POST", f"{API}/node/localhost/start", b"")
    testbed.wait_for_tasks(2)
    wait_for_health_check(testbed)
    assert cql("SELECT name FROM test.events") == sorted(rows)


def jre_archive(testbed: Testbed) -> Path:
    """Creates the JRE archive that executors download, as a wrapper around the installed JDK."""
    wrapper = testbed.write("java", '#!/bin/sh\nexec "$JAVA_HOME/bin/java" "$@"\n')
    wrapper.chmod(0o755)
    path = testbed.directory / "jre.tar.gz"
    with tarfile.open(path, "w:gz") as archive:
        archive.add(wrapper, "jre/bin/java")
    return path


def wait_for_health_check(testbed: Testbed) -> None:
    since = time.time() * 1000

    def is_healthy(node: dict[str, Any]) -> bool:
        details = node.get("healthCheckDetails") or {}
        return details.get("operationMode") == "NORMAL" and details["rpcServerRunning"] and node["lastHealthCheck"] > since

    testbed.wait("a new health check finds the node NORMAL", lambda: any(map(is_healthy, get(f"{API}/node/all")["nodes"])))
