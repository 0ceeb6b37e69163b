"""The manual's Cassandra loses no row that a quorum has acknowledged, and decommissions a node when it is scaled down."""

import contextlib
import io
import itertools
import socket
import struct
from collections.abc import Iterator
from random import Random

from daemons import wait

from .example import Example, deployed
from .images import StandIn
from .ledger import Ledger

VERSION, PORT = "5.0.9", 29042
CONFIG = {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["cassandra", "-f"], "Volumes": {"/var/lib/cassandra": {}}}
IMAGE = StandIn(
    f"cassandra:{VERSION}",
    "cassandra",
    {"/opt/cassandra/lib": [f"org.apache.cassandra:cassandra-all:{VERSION}"]},
    CONFIG | {"Env": ["PATH=/opt/cassandra/bin:/opt/java/openjdk/bin:/usr/local/bin:/usr/bin:/bin"]},
    java=17,
    user="cassandra",
    uid=999,
    owned=("/etc/cassandra", "/var/lib/cassandra"),
)
# Opcodes and a consistency level of version 4 of the native protocol.
ERROR, STARTUP, QUERY, QUORUM = 0, 1, 7, 4
HEADER = struct.Struct(">BBhBi")
SCHEMA = [
    "CREATE KEYSPACE IF NOT EXISTS test WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS test.ledger (number int PRIMARY KEY)",
]


def exchange(stream: io.BufferedRWPair, opcode: int, body: bytes) -> bytes:
    stream.write(HEADER.pack(4, 0, 0, opcode, len(body)) + body)
    stream.flush()
    if len(header := stream.read(HEADER.size)) < HEADER.size:
        raise ConnectionError("the node closed the connection")
    *_, opcode, size = HEADER.unpack(header)
    response = stream.read(size)
    if opcode == ERROR or len(response) < size:
        raise OSError(response)
    return response


class Client:
    """Sends each statement through the published port of the next host."""

    def __init__(self, example: Example) -> None:
        self.example, self.requests = example, itertools.count()

    def execute(self, statement: str, seconds: float = 3) -> bytes:
        addresses = self.example.addresses()
        address = addresses[next(self.requests) % len(addresses)]
        with socket.create_connection((address, PORT), seconds) as connection, connection.makefile("rwb") as stream:
            exchange(stream, STARTUP, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")
            return exchange(stream, QUERY, struct.pack(">i", len(statement)) + statement.encode() + struct.pack(">HB", QUORUM, 0))

    def write(self, number: int) -> None:
        self.execute(f"INSERT INTO test.ledger (number) VALUES ({number})")

    def read(self) -> list[int]:
        response = self.execute("SELECT number FROM test.ledger", 30)
        # The column's name and type, and the number of rows, precede the cells.
        cells = response.split(b"\0\6number\0\x09", 1)[1][4:]
        return [number for _, number in struct.iter_unpack(">ii", cells)]


def ring(example: Example) -> list[str]:
    """Returns the state of each node, such as UN for up and normal."""
    lines = example.shell("cassandra", 1, "nodetool status").splitlines()
    return [line[:2] for line in lines if line[:1] in ("U", "D") and line[2:3] == " "]


def scale(example: Example, count: int) -> None:
    example.overrides["cassandra"]["deploy"] = {"replicas": count}
    example.up()
    wait(f"a ring of {count} nodes", lambda: ring(example) == ["UN"] * count, example.site.timeout)


@contextlib.contextmanager
def with_table(mesolith: str) -> Iterator[tuple[Example, Ledger]]:
    # By default, each change of the ring waits 30 seconds for gossip, several times.
    own = {"environment": {"MAX_HEAP_SIZE": "384M", "JVM_EXTRA_OPTS": "-Dcassandra.ring_delay_ms=10000"}, "ports": [f"{PORT}:9042"]}
    with deployed(mesolith, "cassandra", IMAGE, masters=1, cassandra=own) as example:
        assert ring(example) == ["UN"] * 3
        client = Client(example)
        for statement in SCHEMA:
            wait("the schema", lambda statement=statement: client.execute(statement, 30))
        yield example, Ledger(client.write, client.read)


def run(mesolith: str, _: Random) -> None:
    with with_table(mesolith) as (example, ledger):
        example.survive("cassandra", ledger)


def run_scaling(mesolith: str, _: Random) -> None:
    with with_table(mesolith) as (example, ledger):
        with ledger.load():
            ledger.await_writes(example.site.timeout)
            for count in 4, 3:
                with example.measured(f"scaling to {count} nodes", ledger):
                    scale(example, count)
        ledger.check(example.site.timeout)
