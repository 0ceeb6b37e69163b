"""The manual's Kafka loses no acknowledged record, and its update is compared with a rolling restart by hand."""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

from daemons import wait

from .example import Example, deployed
from .images import FRUGAL, StandIn, cached, digest, jars, jdk
from .ledger import Ledger

VERSION, SLOTS = "4.4.0", (1, 2, 3)
ARTIFACTS = [f"org.apache.kafka:{it}:{VERSION}" for it in ("kafka_2.13", "kafka-tools")]
ARTIFACTS += [f"org.apache.logging.log4j:log4j-{it}:2.25.5" for it in ("core", "slf4j-impl")]
VOLUMES = ("/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config")
IMAGE = StandIn(
    f"apache/kafka:{VERSION}",
    "kafka",
    {"/opt/kafka/libs": ARTIFACTS},
    {"User": "appuser", "Cmd": ["/etc/kafka/docker/run"], "Volumes": {it: {} for it in VOLUMES}, "ExposedPorts": {"9092/tcp": {}}},
    user="appuser",
    owned=("/opt/kafka/config", *VOLUMES),
)
# The listener for outside clients, as in docs/guides/data-systems.md.
OUTSIDE = {
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093,OUTSIDE://:9094",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka-{{.Task.Slot}}:9092,OUTSIDE://{{.Node.Hostname}}:2909{{.Task.Slot}}",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT",
}
TOPICS = "/opt/kafka/bin/kafka-topics.sh --bootstrap-server 127.0.0.1:9092"
CLIENT = Path(__file__).with_name("KafkaClient.java")


def client_command() -> list[str]:
    """Compiles the client, and returns the words that precede its options."""
    home, libraries = jdk(IMAGE.java), f"{jars(*ARTIFACTS)}/*"
    javac = [home / "bin/javac", "-proc:none", "-cp", libraries, CLIENT, "-d"]
    classes = cached(f"classes-{digest(CLIENT.read_text(), VERSION)}", lambda it: subprocess.run([*javac, it], check=True))
    return [home / "bin/java", *FRUGAL.split(), "-Xmx128m", "-cp", f"{classes}:{libraries}"]


@contextlib.contextmanager
def connect(example: Example, command: list[str]) -> Iterator[Ledger]:
    names = example.directory / "hosts"
    names.write_text("".join(f"{it.ip} {it.name}\n" for it in example.hosts))
    servers = ",".join(f"{host.name}:2909{slot}" for host, slot in zip(example.hosts, SLOTS, strict=False))
    words = [*command, f"-Djdk.net.hosts.file={names}", "KafkaClient", servers]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def send(request: object) -> list[str]:
            print(request, file=client.stdin, flush=True)
            words = client.stdout.readline().split()
            if words[:1] != ["ok"]:
                raise OSError(" ".join(words))
            return words[1:]

        try:
            yield Ledger(send, lambda: [int(it) for it in send("read")])
        finally:
            client.kill()


def restart_by_hand(example: Example) -> None:
    """Terminates one broker at a time, the active controller last, and waits until it is back and all replicas are in sync."""
    controller = json.loads(example.shell("kafka", 1, "cat /var/lib/kafka/data/__cluster_metadata-0/quorum-state"))["leaderId"]

    def is_back(slot: int) -> bool:
        time.sleep(3)
        script = f"test ! -e /dev/shm/old && test -e /dev/shm/in-sync && {TOPICS} --describe --under-replicated-partitions"
        result = example.shell("kafka", slot, script, check=False)
        return result.returncode == 0 and "Partition" not in result.stdout

    for slot in sorted(SLOTS, key=lambda it: it == controller):
        example.shell("kafka", slot, "touch /dev/shm/old; kill 1")
        wait(f"broker {slot} to be in sync", lambda slot=slot: is_back(slot), example.site.timeout)
    example.up()


def run(mesolith: str, _: Random) -> None:
    command = client_command()
    with deployed(mesolith, "kafka", IMAGE, masters=1, kafka={"environment": OUTSIDE, "ports": ["29091-29093:9094"]}) as example:
        example.shell("kafka", 1, f"{TOPICS} --create --topic ledger --partitions 6")
        with connect(example, command) as ledger:
            example.survive("kafka", ledger)
            with ledger.load(), example.measured("rolling restart by hand", ledger):
                restart_by_hand(example)
            ledger.check(example.site.timeout)
