"""Queries every master with dig while tasks start, change health and are killed, and while masters fail."""

import re
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path
from random import Random
from unittest import SkipTest

from client import Client
from cluster import Cluster

HOST = "127.0.0.1"
FORWARDED = "192.0.2.99"
# More SRV records than fit in a datagram.
PORT_COUNT = 60


def run(mesolith: str, rng: Random) -> None:
    if not shutil.which("dig"):
        raise SkipTest("dig is not installed")
    with Cluster(mesolith, masters=3, agents=1, dns=True) as cluster, Client(cluster.addresses(), name="live") as client:
        client.run("web", "sleep 600", discovery=discovery([("http", 8080)]))
        client.wait_state("web", "TASK_RUNNING")
        check_names(cluster)
        check_health_and_kill(cluster, client)
        check_truncation(cluster, client)
        check_malformed_queries(cluster, rng)
        check_forwarding(cluster)
        check_failures(cluster)


def discovery(ports: list[tuple[str, int]]) -> dict:
    listed = [{"name": name, "number": number, "protocol": "tcp"} for name, number in ports]
    return {"visibility": "CLUSTER", "ports": {"ports": listed}}


def dns_port(cluster: Cluster, master: str) -> int:
    command = cluster.masters[master]["command"]
    return int(command[command.index("--dns-port") + 1])


def dig(cluster: Cluster, master: str, query: str) -> str:
    command = ["dig", "-r", f"@{HOST}", "-p", str(dns_port(cluster, master)), *query.split()]
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout


def expect(cluster: Cluster, query: str, pattern: str, masters: list[str] | None = None) -> None:
    """Waits until dig's output matches on the given masters, by default on all that run."""
    for master in masters or [name for name, it in cluster.masters.items() if it["pid"]]:
        deadline = time.monotonic() + 60
        while not re.search(pattern, output := dig(cluster, master, query)):
            assert time.monotonic() < deadline, f"{master}: no {pattern!r} for {query}:\n{output}"
            time.sleep(0.1)


def leader_pattern(cluster: Cluster, leader: str) -> str:
    return rf"^0 1 {cluster.masters[leader]['address'].split(':')[1]} leader\.mesos\.\n$"


def wait_for_leader(cluster: Cluster) -> str:
    deadline = time.monotonic() + 60
    while not (leader := cluster.leader()):
        assert time.monotonic() < deadline, "no leader"
        time.sleep(0.1)
    return leader


def check_names(cluster: Cluster) -> None:
    for query in ["web.live.mesos", "+tcp WEB.Live.mesos", "web.live.slave.mesos", "leader.mesos", "slave.mesos"]:
        expect(cluster, query, rf"(?s)flags: qr aa.*\s3\s+IN\s+A\s+{HOST}\n")
    expect(cluster, "+short _http._web._tcp.live.mesos SRV", r"^0 1 8080 web-\w{5}-s0\.live\.mesos\.\n$")
    target = dig(cluster, "master-1", "+short _web._tcp.live.mesos SRV").split()[-1]
    expect(cluster, f"+short {target}", f"^{HOST}\n$")
    expect(cluster, "web.live.mesos AAAA", r"(?s)status: NOERROR.*ANSWER: 0.*SOA")
    expect(cluster, "missing.live.mesos", r"(?s)status: NXDOMAIN.*SOA")
    expect(cluster, "example.test", "status: REFUSED")


def check_health_and_kill(cluster: Cluster, client: Client) -> None:
    healthy = Path(cluster.directory) / "healthy"
    check = {
        "type": "COMMAND",
        "command": {"value": f"test -e {healthy}"},
        "delay_seconds": 0,
        "interval_seconds": 0.2,
        "grace_period_seconds": 600,
        "consecutive_failures": 100000,
    }
    grace = {"grace_period": {"nanoseconds": 600 * 10**9}}
    client.run("api", "trap '' TERM; sleep 600", health_check=check, kill_policy=grace)
    client.wait_state("api", "TASK_RUNNING")
    expect(cluster, "api.live.mesos", "status: NXDOMAIN")
    for change, status in [(healthy.touch, "NOERROR"), (healthy.unlink, "NXDOMAIN"), (healthy.touch, "NOERROR")]:
        change()
        expect(cluster, "api.live.mesos", f"status: {status}")
    client.call(client.driver.killTask, {"value": "api"})
    expect(cluster, "api.live.mesos", "status: NXDOMAIN")
    assert client.tasks["api"].state == "TASK_RUNNING", "the name goes before the task ends"
    masters = ",".join(cluster.addresses())
    subprocess.run([cluster.mesolith, "task", "kill", "--master", masters, "--grace-period", "0secs", "api"], check=True)


def check_truncation(cluster: Cluster, client: Client) -> None:
    client.run("wide", "sleep 600", discovery=discovery([(f"p{it}", 9000 + it) for it in range(PORT_COUNT)]))
    query = "_wide._tcp.live.mesos SRV"
    expect(cluster, query, rf"(?s)Truncated, retrying in TCP mode.*ANSWER: {PORT_COUNT},")
    for options, limit in [("+noedns", 512), ("+bufsize=4096", 1232)]:
        output = dig(cluster, "master-1", f"+ignore {options} {query}")
        assert "flags: qr aa tc" in output, output
        assert not re.search("malformed|extra bytes", output), output
        assert int(output.split("MSG SIZE  rcvd:")[1]) <= limit, output


def check_malformed_queries(cluster: Cluster, rng: Random) -> None:
    address = (HOST, dns_port(cluster, "master-1"))
    with socket.socket(type=socket.SOCK_DGRAM) as sender, socket.create_connection(address) as stalled:
        stalled.sendall(b"\xff")
        for _ in range(5000):
            sender.sendto(b"\0\1\0\0\0\1\0\0\0\0\0\0"[: rng.randrange(13)] + rng.randbytes(rng.randrange(100)), address)
        for transport in ["+notcp", "+tcp"]:
            expect(cluster, f"+short {transport} web.live.mesos", f"^{HOST}\n$")


def check_forwarding(cluster: Cluster) -> None:
    """Restarts a follower with a mock resolver, for the client 127.0.0.2 only."""
    resolver = socket.socket(type=socket.SOCK_DGRAM)
    resolver.bind((HOST, 0))
    threading.Thread(target=resolve, args=(resolver,), daemon=True).start()
    leader = wait_for_leader(cluster)
    follower = next(name for name in cluster.masters if name != leader)
    cluster.kill(follower)
    flags = ["--dns-forward-networks", "127.0.0.2/32", "--dns-resolvers", f"{HOST}:{resolver.getsockname()[1]}"]
    cluster.masters[follower]["command"] += flags
    cluster.start(follower)
    expect(cluster, "+short +noedns -b 127.0.0.2 example.test", f"^{FORWARDED}\n$", [follower])
    expect(cluster, "example.test", "status: REFUSED", [follower])
    expect(cluster, "+short web.live.mesos", f"^{HOST}\n$")


def resolve(resolver: socket.socket) -> None:
    """Answers every query without EDNS with one address."""
    record = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4" + socket.inet_aton(FORWARDED)
    while True:
        query, client = resolver.recvfrom(512)
        resolver.sendto(query[:2] + b"\x81\x80\0\1\0\1\0\0\0\0" + query[12:] + record, client)


def check_failures(cluster: Cluster) -> None:
    for _ in range(2):
        leader = wait_for_leader(cluster)
        expect(cluster, "+short _leader._tcp.mesos SRV", leader_pattern(cluster, leader))
        cluster.kill(leader)
    # The last master answers without a quorum, but not after a restart: its state could be outdated by then.
    survivor = next(name for name, it in cluster.masters.items() if it["pid"])
    expect(cluster, "+short web.live.mesos", f"^{HOST}\n$")
    cluster.kill(survivor)
    cluster.start(survivor)
    expect(cluster, "web.live.mesos", "status: SERVFAIL")
    cluster.start(leader)
    expect(cluster, "+short web.live.mesos", f"^{HOST}\n$")
