"""A cluster that sends plaintext switches to WireGuard once every encrypted link works, unless an operator has chosen plaintext."""

import json
import random
import shutil
from unittest import SkipTest

from daemons import wait
from managed import Hosts
from overlay import overview, wait_joined

WALL = "table ip wall { chain in { type filter hook input priority 0; udp dport 51873 drop; }; }"


def run(mesolith: str, rng: random.Random) -> None:
    missing = [it for it in ("nft", "wg") if not shutil.which(it)]
    if missing:
        raise SkipTest(f"needs {', '.join(missing)}")
    for flags, tunnel in (([], "WireGuard"), (["--no-encryption"], "VXLAN")):
        with Hosts(mesolith, 2) as hosts:
            a, b = hosts
            b.join(a.init(*flags)[0])
            wait_joined(hosts)
            assert f"through {tunnel}" in hosts.cli("network", "show") and "warning" not in b.log(), b.log()
            assert ("msl-wg" in b.run("ip", "link").stdout) == (not flags)
    with Hosts(mesolith, 2) as hosts:
        check_switch(hosts)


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
