"""Kafka: a broker in the framework's own executor, with records written and read by Kafka's console clients."""

from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from rest import get, request
from testbed import Testbed

API = "http://127.0.0.1:17000"
BROKER_PORT = 9092


def run(testbed: Testbed, location: Path) -> None:
    (jar,), (archive,) = location.glob("kafka-mesos*.jar"), location.glob("kafka*.tgz")
    # The scheduler serves both files from its working directory.
    for file in (jar, archive):
        (testbed.directory / file.name).symlink_to(file)
    testbed.execute(["tar", "xf", archive])
    client = ["java", "-cp", f"{archive.stem}/libs/*"]
    command = ["java", "-Xmx512m", "-cp", jar, "ly.stealth.mesos.kafka.cli.Cli", "scheduler", "--master", testbed.zookeeper.url()]
    command += ["--zk", testbed.zookeeper.address, "--api", API, "--bind-address", "127.0.0.1"]
    testbed.start_scheduler(command)
    call("broker/add", broker=0, cpus=1, mem=1024, heap=512, port=BROKER_PORT, bindAddress="127.0.0.1")
    start_broker(testbed)
    call("topic/add", topic="events")
    records = []

    def write_and_read(record: str) -> None:
        broker = f"127.0.0.1:{BROKER_PORT}"
        producer = ["kafka.tools.ConsoleProducer", "--broker-list", broker, "--sync", "--request-timeout-ms", "60000"]
        testbed.execute([*client, *producer, "--topic", "events"], stdin=f"{record}\n")
        records.append(record)
        consumer = ["kafka.tools.ConsoleConsumer", "--bootstrap-server", broker, "--partition", "0", "--offset", "earliest"]
        assert testbed.execute([*client, *consumer, "--topic", "events", "--max-messages", str(len(records))]).split() == records

    write_and_read("first")
    for fault in testbed.faults(scheduler_restart=True):
        write_and_read(fault)
        # This request and its response travel as framework messages. The executor logs the request first.
        assert "[frameworkMessage] log" in call("broker/log", broker=0)["content"]

    call("broker/stop", broker=0, timeout="0s")
    testbed.wait_for_tasks(0)
    start_broker(testbed)


def start_broker(testbed: Testbed) -> None:
    call("broker/start", broker=0, timeout="0s")
    testbed.wait("the broker runs", lambda: (get(f"{API}/api/broker/list")["brokers"][0].get("task") or {}).get("state") == "running")


def call(path: str, **parameters: object) -> Any:
    return request("POST", f"{API}/api/{path}", urlencode(parameters).encode(), "application/x-www-form-urlencoded")
