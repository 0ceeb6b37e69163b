"""A host that is cut off from the masters delivers nothing to the next owner of an instance's address."""

import random
import shutil
import socket
from unittest import SkipTest

from daemons import wait
from docker_run.images import save_all
from managed import Host, Hosts
from overlay import define, overview, service, shared, wait_joined
from soak import machines

PUBLISHED = 8081
CLIENT = "while sleep 0.2; do timeout 2 wget -qO- http://web:8080 2>/dev/null || echo failed; done >> /shared/client.log"


def run(mesolith: str, rng: random.Random) -> None:
    missing = [it for it in ("nft", "busybox") if not shutil.which(it)]
    if missing:
        raise SkipTest(f"needs {', '.join(missing)}")
    with Hosts(mesolith, 3) as hosts:
        master, stale, holder = hosts
        save_all(hosts.registry)
        token, _ = master.init()
        holder.assign_boot_id()
        for host in (stale, holder):
            host.join(token)
        wait_joined(hosts)
        for team in ("red", "blue"):
            hosts.cli("namespace", "create", team)
        red = site(hosts, "red", holder, published=[{"port": PUBLISHED, "target": 8080}])
        red["template"]["routes"] = [{"host": "red.test", "allowHttp": True, "hold": 0}]
        define(hosts, red, service(hosts, "/red/client", CLIENT, on=stale))
        address = endpoint(hosts, "red")
        wait("red through the route and the port", lambda: [get(stale, port) for port in (80, PUBLISHED)] == ["red"] * 2)
        wait("red by its name", lambda: lookups(hosts)[-1:] == ["red"])

        stale.run("nft", "table ip cut { chain out { type filter hook output priority 0; tcp dport 5050 drop; }; }")
        hosts.cli("service", "remove", "red/web")
        wait("the removal", lambda: all(it["id"] != "/red/web" for it in overview(hosts)["services"]))
        machines.power_off(holder)
        machines.power_on(holder)
        holder.wait_ready()
        define(hosts, site(hosts, "blue", holder))
        assert endpoint(hosts, "blue") == address, "the reboot has made the host reuse the address"
        wait("the tunnel", lambda: reaches_name_server(hosts, stale, holder))

        count = len(lookups(hosts))
        responses = [get(stale, port) for port in (80, PUBLISHED)]
        wait("requests by name", lambda: len(lookups(hosts)) > count + 2)
        assert "blue" not in responses + lookups(hosts), (responses, lookups(hosts)[count:])
        assert not (shared(hosts) / "blue.log").read_text()
        stale.run("nft", "delete table ip cut")
        wait("blue from the host", lambda: fetch(stale, f"http://{address}:8080") == "blue")


def site(hosts: Hosts, team: str, host: Host, **network: object) -> dict:
    """Returns a service that responds with its team's name, and logs each request."""
    command = f"echo {team} > /tmp/index.html; exec httpd -f -v -p 8080 -h /tmp 2> /shared/{team}.log"
    return service(hosts, f"/{team}/web", command, on=host, network=network, ports=[{"container": 8080}])


def endpoint(hosts: Hosts, team: str) -> str:
    return wait("the endpoint", lambda: [at for it in overview(hosts)["services"] if it["id"] == f"/{team}/web" for at in it["endpoints"]])[0]


def get(host: Host, port: int) -> str:
    try:
        with socket.create_connection((host.ip, port), timeout=10) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: red.test\r\nConnection: close\r\n\r\n")
            return connection.makefile().read().partition("\n\n")[2].strip()
    except OSError as error:
        return str(error)


def fetch(host: Host, url: str) -> str:
    return host.run("timeout", "5", "busybox", "wget", "-qO-", url, check=False).stdout.strip()


def lookups(hosts: Hosts) -> list[str]:
    return (shared(hosts) / "client.log").read_text().split()


def reaches_name_server(hosts: Hosts, client: Host, server: Host) -> bool:
    [subnet] = [it["subnet"] for it in overview(hosts)["hosts"] if it["name"] == server.name and it["subnet"]]
    gateway = subnet.replace(".0/22", ".1")
    return client.run("timeout", "2", "busybox", "nc", gateway, "8453", input="", check=False).returncode == 0
