"""Elasticsearch: a node without Docker, with documents indexed and searched. The scheduler uses ZooKeeperState."""

import json
from pathlib import Path

from cluster import kill
from rest import get, request
from testbed import Testbed, classpath

PORT = 13100
NODE = "http://127.0.0.1:9200"
SETTINGS = {
    "network.bind_host": "127.0.0.1",
    "network.publish_host": "127.0.0.1",
    "index.number_of_shards": 1,
    "cluster.routing.allocation.disk.threshold_enabled": False,
}


def run(testbed: Testbed, location: Path) -> None:
    settings = testbed.write("elasticsearch.yml", json.dumps(SETTINGS))
    command = ["java", "-Xmx512m", "-cp", classpath(location), "org.apache.mesos.elasticsearch.scheduler.Main"]
    command += ["--zookeeperMesosUrl", testbed.zookeeper.url(), "--frameworkUseDocker", "false", "--webUiPort", str(PORT)]
    command += ["--elasticsearchNodes", "1", "--elasticsearchRam", "768", "--elasticsearchPorts", "9200,9100"]
    command += ["--elasticsearchSettingsLocation", settings, "--dataDir", testbed.directory / "data"]
    testbed.start_scheduler(command, {"JAVA_OPTS": "-Xmx512m"})
    testbed.wait("the node is healthy", lambda: get(f"{NODE}/_cluster/health")["status"] == "green")
    documents = set()

    def write_and_read(text: str) -> None:
        request("POST", f"{NODE}/events/event?refresh=true", {"text": text})
        documents.add(text)
        assert search() == documents
        assert {task["id"] for task in get(f"http://127.0.0.1:{PORT}/v1/tasks")} == testbed.running_tasks()

    write_and_read("first")
    for fault in testbed.faults(scheduler_restart=True):
        write_and_read(fault)

    before = testbed.running_tasks()
    (node,) = get(f"{NODE}/_nodes/process")["nodes"].values()
    kill(node["process"]["id"])
    testbed.wait("the scheduler replaces the killed node", lambda: testbed.running_tasks() - before)
    testbed.wait("the new node has every document", lambda: search() == documents)


def search() -> set[str]:
    return {hit["_source"]["text"] for hit in get(f"{NODE}/events/_search")["hits"]["hits"]}
