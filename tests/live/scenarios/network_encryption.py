"""No packet between the hosts of a new cluster reveals a request. One that sends plaintext switches once every encrypted link works."""

import contextlib
import json
import random
import socket

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts
from overlay import define, overview, service, shared, wait_joined

ALL_PROTOCOLS = socket.htons(socket.ETH_P_ALL)
MARKER = "marker-of-a-cookie"
WALL = "table ip wall { chain in { type filter hook input priority 0; udp dport 51873 drop; }; }"


def run(mesolith: str, rng: random.Random) -> None:
    require(nft="nftables", busybox="busybox-static")
    for flags, tunnel in (([], "WireGuard"), (["--no-encryption"], "VXLAN")):
        with Hosts(mesolith, 2) as hosts:
            a, b = hosts
            save_all(hosts.registry)
            b.join(a.init(*flags)[0])
            wait_joined(hosts)
            assert f"through {tunnel}" in hosts.cli("network", "show") and "warning" not in b.log(), b.log()
            assert ("msl-wg" in b.run("ip", "link").stdout) == (not flags)
            assert is_readable_on_the_wire(hosts) == bool(flags)
    with Hosts(mesolith, 2) as hosts:
        check_switch(hosts)


def is_readable_on_the_wire(hosts: Hosts) -> bool:
    """Sends a marker between containers on two hosts, and searches for it in the frames of the link."""
    a, b = hosts
    (shared(hosts) / "marker").write_text(MARKER)
    client = "until [ -e /shared/go ] && wget -qO /shared/copy http://server/marker; do sleep 0.2; done; exec sleep 1d"
    define(hosts, service(hosts, "/server", "exec httpd -f -p 80 -h /shared", on=a), service(hosts, "/client", client, on=b))
    frames, copy = [], shared(hosts) / "copy"
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, ALL_PROTOCOLS) as link:
        link.bind((b.name, 0))
        (shared(hosts) / "go").touch()

        def has_arrived() -> bool:
            is_copied = copy.exists() and copy.read_text() == MARKER
            with contextlib.suppress(BlockingIOError):
                while True:
                    frames.append(link.recv(1 << 16))
            return is_copied

        wait("the response", has_arrived)
    assert frames
    return any(MARKER.encode() in frame for frame in frames)


def check_switch(hosts: Hosts) -> None:
    a, b = hosts
    # The network is on before the cluster is managed, so it starts in plaintext like that of an earlier release.
    b.run("nft", WALL)
    a.run("nft", WALL)
    b.join(a.init("--master-flag=--cluster-network")[0])
    wait("the condition", lambda: any("open UDP port 51873" in it for it in conditions(hosts)))
    assert "through VXLAN" in hosts.cli("network", "show")
    for host in hosts:
        host.run("nft", "delete table ip wall")
    wait("the switch", lambda: "through WireGuard" in hosts.cli("network", "show"))
    wait("the tunnels", lambda: all(it["isCurrent"] for it in overview(hosts)["hosts"]))
    wait("the end of the condition", lambda: not conditions(hosts))
    hosts.cli("network", "configure", "--encryption=off")
    assert all("msl-wg" not in it.run("ip", "link").stdout for it in hosts)


def conditions(hosts: Hosts) -> list[str]:
    listed = json.loads(hosts.request("GET", "/api/conditions")[1])["conditions"]
    return [it["cause"] for it in listed if it["code"] == "network-unencrypted"]
