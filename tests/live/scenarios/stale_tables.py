"""Through partitions, reboots and reused addresses, no request reaches another workload than the one that it was meant for.

Each request has its target's name as the path, and each container logs what it receives.
"""

import contextlib
import random
import re
import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from daemons import require, wait
from docker_run.images import save_all
from managed import Host, Hosts
from overlay import define, overview, service, shared, wait_joined
from soak import machines

TEAMS = ["red", "blue"]
ROUNDS = 4
CUT = "table ip cut { chain out { type filter hook output priority 0; tcp dport 5050 drop; }; }"
# It requests every service that its team has ever had, and then counts the pass.
CLIENT = """while sleep 0.2; do
for name in $(cat /shared/{team}.names); do timeout 2 wget -qO /dev/null http://$name:8080/$name.by-name 2>/dev/null & done
wait; echo >>/shared/{team}-{host}.passes; done"""


@dataclass(frozen=True)
class Site:
    team: str
    name: str
    host: Host
    port: int
    address: str


class Cluster:
    def __init__(self, hosts: Hosts, rng: random.Random) -> None:
        self.hosts, self.rng, self.agents = hosts, rng, hosts.all[1:]
        self.sites: list[Site] = []
        self.running: list[Site] = []
        for team in TEAMS:
            hosts.cli("namespace", "create", team)
            (shared(hosts) / f"{team}.names").touch()
            clients = [(f"/{team}/{host.name}", CLIENT.format(team=team, host=host.name), host) for host in self.agents]
            define(hosts, *(service(hosts, name, command, on=host) for name, command, host in clients))

    def start(self, host: Host) -> Site:
        team, port = self.rng.choice(TEAMS), 8100 + len(self.sites)
        name = f"{team}{port}"
        command = f"exec httpd -f -vv -p 8080 -h /tmp 2>>/shared/{name}.log"
        network = {"published": [{"port": port, "target": 8080}]}
        definition = service(self.hosts, f"/{team}/{name}", command, on=host, network=network, ports=[{"container": 8080}])
        definition["template"]["routes"] = [{"host": f"{name}.test", "allowHttp": True, "hold": 0}]
        define(self.hosts, definition)
        site = Site(team, name, host, port, wait("the endpoint", lambda: self.endpoints().get(f"/{team}/{name}"))[0])
        self.sites.append(site)
        self.running.append(site)
        with open(shared(self.hosts) / f"{team}.names", "a") as names:
            print(name, file=names)
        return site

    def stop(self, site: Site) -> None:
        self.hosts.cli("service", "remove", f"{site.team}/{site.name}")
        wait("the removal", lambda: f"/{site.team}/{site.name}" not in self.endpoints())
        self.running.remove(site)

    def endpoints(self) -> dict[str, list[str]]:
        return {it["id"]: it["endpoints"] for it in overview(self.hosts)["services"]}

    def received(self, site: Site) -> set[str]:
        return set(re.findall(r"url:/(\S+)", (shared(self.hosts) / f"{site.name}.log").read_text()))

    def request_all(self) -> None:
        """Requests every service that has ever existed, by each way and from each host. Then checks the logs."""
        files = [shared(self.hosts) / f"{team}-{host.name}.passes" for team in TEAMS for host in self.agents]
        before = wait("the clients", lambda: all(it.exists() for it in files) and [it.stat().st_size for it in files])
        with ThreadPoolExecutor(16) as pool:
            ways = [(host, site, way) for host in self.hosts for site in self.sites for way in ("route", "port")]
            list(pool.map(lambda it: get(*it), ways))
        wait("a whole pass of each client", lambda: all(it.stat().st_size > size + 1 for it, size in zip(files, before, strict=True)))
        for site in self.sites:
            assert all(path.startswith(f"{site.name}.") for path in self.received(site)), (site, self.received(site))

    def is_served(self) -> bool:
        self.request_all()
        ways = ["by-name", *(f"{way}-{host.name}" for host in self.hosts for way in ("route", "port"))]
        return all(self.received(site) == {f"{site.name}.{way}" for way in ways} for site in self.running)

    def reuse_addresses(self) -> bool:
        """Replaces services while a host has an outdated table. Returns whether another service got an address of that table."""
        stale, holder = self.rng.sample(self.agents, 2)
        self.start(holder)
        wait("every way to work", self.is_served)
        stale.run("nft", CUT)
        stopped = [it for it in self.running if it.host is holder]
        for site in stopped:
            self.stop(site)
        if is_rebooted := self.rng.random() < 0.75:
            machines.power_off(holder)
            machines.power_on(holder)
            holder.wait_ready()
        started = [self.start(holder) for _ in range(self.rng.randint(1, 3))]
        wait("the tunnel", lambda: is_linked(self.hosts, stale, holder))
        self.request_all()
        stale.run("nft", "delete table ip cut")
        return is_rebooted and bool({it.address for it in stopped} & {it.address for it in started})


def run(mesolith: str, rng: random.Random) -> None:
    require(nft="nftables", busybox="busybox-static")
    with Hosts(mesolith, 3) as hosts:
        save_all(hosts.registry)
        token, _ = hosts.all[0].init()
        for host in hosts.all[1:]:
            host.assign_boot_id()
            host.join(token)
        wait_joined(hosts)
        cluster = Cluster(hosts, rng)
        reused = [cluster.reuse_addresses() for _ in range(ROUNDS)]
        while not any(reused):
            assert len(reused) < 3 * ROUNDS, "no round has reused an address"
            reused.append(cluster.reuse_addresses())
        wait("every way to work", cluster.is_served)
        print(f"{sum(reused)} of {len(reused)} rounds reused an address of an outdated table; {len(cluster.sites)} services")


def get(host: Host, site: Site, way: str) -> None:
    with contextlib.suppress(OSError), socket.create_connection((host.ip, 80 if way == "route" else site.port), timeout=3) as connection:
        connection.sendall(f"GET /{site.name}.{way}-{host.name} HTTP/1.1\r\nHost: {site.name}.test\r\nConnection: close\r\n\r\n".encode())
        connection.recv(1)


def is_linked(hosts: Hosts, client: Host, server: Host) -> bool:
    [subnet] = [it["subnet"] for it in overview(hosts)["hosts"] if it["name"] == server.name and it["subnet"]]
    gateway = subnet.replace(".0/22", ".1")
    return client.run("timeout", "2", "busybox", "nc", gateway, "8453", input="", check=False).returncode == 0
