"""Containers on three hosts reach each other by name, through updates and failures of everything else."""

import contextlib
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import SkipTest

from daemons import wait
from docker_run.images import save_all
from managed import GATEWAY, Host, Hosts
from overlay import HERE, define, overview, service, settled, shared, wait_joined

POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
CHECK = {"delay": 0, "interval": 0.2, "timeout": 20, "gracePeriod": 300, "maxFailures": 0}


def run(mesolith: str, rng: random.Random, outage_seconds: float = 0, flags: tuple[str, ...] = ()) -> None:
    missing = [it for it in ("nft", "busybox", "go", "javac", "musl-gcc") if not shutil.which(it)]
    if missing or not POSTGRES:
        raise SkipTest(f"needs {', '.join(missing) or 'PostgreSQL'}")
    with Hosts(mesolith, 3) as hosts:
        a, b, c = hosts
        save_all(hosts.registry)
        compilers = start_compilers(shared(hosts))
        _, token = a.init(*flags)
        b.join(token)
        c.join(token)
        wait_joined(hosts)
        hosts.cli("namespace", "create", "shop")
        hosts.cli("namespace", "create", "pay")
        with occupied(b, 8081):
            define(hosts, *database_and_client(hosts), shop_web(hosts, "one"), pay_api(hosts))
            check_published_ports(hosts)
        assert not any(it.wait() for it in compilers)
        check_names(hosts)
        check_policy(hosts)
        check_availability(hosts, outage_seconds)


def run_long(mesolith: str, rng: random.Random) -> None:
    run(mesolith, rng, outage_seconds=60)


def run_unencrypted(mesolith: str, rng: random.Random) -> None:
    run(mesolith, rng, flags=("--no-encryption",))


def start_compilers(output: Path) -> list[subprocess.Popen]:
    commands = [
        ["go", "build", "-o", output / "go-lookup", HERE / "lookup.go"],
        ["musl-gcc", "-static", "-o", output / "musl-lookup", HERE / "lookup.c"],
        ["javac", "-d", output, HERE / "Lookup.java"],
    ]
    return [subprocess.Popen(it, env=os.environ | {"CGO_ENABLED": "0"}, cwd=output) for it in commands]


@contextlib.contextmanager
def occupied(host: Host, port: int) -> Iterator[None]:
    """Runs a program on a port of a host."""
    (host.hosts.directory / "index.html").write_text("host program")
    with subprocess.Popen([*host.enter, "busybox", "httpd", "-f", "-p", str(port), "-h", host.hosts.directory]) as server:
        try:
            wait("the host program", lambda: page(host, port))
            yield
        finally:
            server.terminate()


def page(host: Host, port: int) -> str:
    with socket.create_connection((host.ip, port), timeout=30) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return connection.makefile().read().partition("\n\n")[2].strip()


def web(hosts: Hosts, name: str, text: str, **options: Any) -> dict:
    command = f"echo {text} > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"
    checks = [CHECK | {"probe": {"tcp": {"port": {"index": 0}}}}]
    definition = service(hosts, name, command, ports=[{"container": 8080}], healthChecks=checks, **options)
    return definition | {"update": {"withdrawal": 1.5}}


def shop_web(hosts: Hosts, version: str) -> dict:
    network = {"aliases": ["WWW_1"], "published": [{"port": 8081, "target": 8080}]}
    placement = {"constraints": [{"field": "hostname", "operator": "UNIQUE"}]}
    return web(hosts, "/shop/web", version, instances=2, network=network) | {"placement": placement}


def pay_api(hosts: Hosts, *allow: str) -> dict:
    return web(hosts, "/pay/api", "pay", on=hosts.all[2], network={"allow": allow})


def database_and_client(hosts: Hosts) -> tuple[dict, dict]:
    """Returns PostgreSQL on the second host, and on the first a client of it and of `web`."""
    a, b, _ = hosts
    command = (
        f"{POSTGRES}/initdb --no-sync --locale=C -U test -D /home/app/pg && echo 'host all all all trust' >> /home/app/pg/pg_hba.conf"
        f" && exec {POSTGRES}/postgres -D /home/app/pg -h 0.0.0.0 -k '' -c shared_buffers=8MB"
    )
    # The check uses the service's own name, which has no healthy instance yet.
    checks = [CHECK | {"interval": 1, "probe": {"command": {"shell": f"{POSTGRES}/pg_isready -h db -U test"}}}]
    database = service(hosts, "/shop/db", f"su app -c \"{command}\"", on=b, healthChecks=checks)
    client = service(hosts, "/shop/client", f"exec /usr/bin/python3 /test/client.py {POSTGRES}/psql", on=a)
    return database, client | {"dependencies": ["db", "web"]}


def check_published_ports(hosts: Hosts) -> None:
    a, b, c = hosts
    assert [page(it, 8081) for it in (a, b, c)] == ["one", "host program", "one"]
    assert "one" in c.run("busybox", "wget", "-qO-", "http://127.0.0.1:8081").stdout
    assert f"{b.name}: cannot publish port 8081/tcp of /shop/web" in hosts.cli("network", "show")
    for name, network, cause in (
        ("/shop/other", {"published": [{"port": 8081, "target": 1}]}, "/shop/web publishes port 8081/tcp"),
        ("/pay/other", {"published": [{"port": 8081, "target": 1}]}, "another service publishes"),
        ("/shop/other", {"published": [{"port": 5051, "target": 1}]}, "the cluster itself uses port 5051"),
        ("/shop/other", {"aliases": ["db"]}, "belongs to /shop/db"),
        ("/shop/other", {"aliases": ["www_1"]}, "belongs to /shop/web"),
        ("/shop/other", {"aliases": ["a; flush ruleset"]}, "names of letters"),
    ):
        status, body = hosts.request("PUT", "/api/workloads/services", {"services": [service(hosts, name, "true", network=network)]})
        assert status == 422 and cause in body, body


def inside(hosts: Hosts, script: str) -> str:
    """Runs a script in the client's container."""
    [instance] = json.loads(hosts.request("GET", "/api/workloads/services/shop/client")[1])["instances"]
    return hosts.cli("task", "exec", instance["tasks"][0]["id"], "--", "sh", "-c", script).strip()


def addresses(hosts: Hosts) -> dict[str, dict]:
    return {it["id"]: it for it in overview(hosts)["services"]}


def check_names(hosts: Hosts) -> None:
    services = addresses(hosts)
    database, front = services["/shop/db"]["address"], services["/shop/web"]
    programs = [
        "/usr/bin/getent ahostsv4 db | head -n 1 | cut -d ' ' -f 1",
        "nslookup -type=a db.shop.cluster.internal | sed -n 's/^Address: //p'",
        "/shared/go-lookup db",
        "/shared/musl-lookup db",
        f"{Path(shutil.which('java')).resolve()} -cp /shared Lookup db",
    ]
    assert inside(hosts, "; ".join(programs)).split() == [database] * len(programs)
    assert inside(hosts, "wget -qO- http://www_1:8080") == "one"
    assert set(inside(hosts, "/usr/bin/getent ahostsv4 tasks.web | cut -d ' ' -f 1").split()) == set(front["endpoints"])
    job = hosts.cli("job", "run", "shop.fetch", "--image=plain", "--", "wget -qO- http://web:8080")
    assert "one" in job, job


def explain(hosts: Hosts, target: str) -> tuple[str, bool]:
    result = hosts.cli("network", "explain", "shop/client", target, "--json", check=False)
    steps = json.loads(result.stdout)
    step = next((it for it in steps if not it["ok"]), steps[-1])
    assert result.returncode == (not step["ok"]), result
    return step["subject"], step["ok"]


def check_policy(hosts: Hosts) -> None:
    a, b, c = hosts
    api = addresses(hosts)["/pay/api"]
    closed = [f"{api['address']} 8080", f"{api['endpoints'][0]} 8080", f"{a.ip} 5050", f"{a.ip} 5051", f"{b.ip} 5051"]
    with socket.create_server((GATEWAY, 0)) as outside:
        targets = [*closed, f"{GATEWAY} {outside.getsockname()[1]}"]
        connects = "import socket, sys; print(socket.socket().connect_ex((sys.argv[1], int(sys.argv[2]))) == 0)"
        results = inside(hosts, "; ".join(f"/usr/bin/python3 -Sc '{connects}' {it}" for it in targets))
    assert results.split() == ["False"] * len(closed) + ["True"], results
    assert inside(hosts, "/shared/musl-lookup api.pay.cluster.internal || echo missing") == "missing"
    for target, expected in (("cache", "name"), ("/pay/api", "policy"), ("db:5433", "port")):
        assert explain(hosts, target) == (expected, False), target
    assert explain(hosts, "db:5432") == ("port", True)

    define(hosts, pay_api(hosts, "/shop"))
    assert addresses(hosts)["/pay/api"] == api, "a change of the policy restarts nothing"
    wait("the permission", lambda: inside(hosts, "wget -qO- http://api.pay.cluster.internal:8080 || true") == "pay")

    # Only the test's packets are dropped, so that the client's requests continue.
    c.run("nft", 'table ip cut { chain in { type filter hook input priority -10; udp dport 8453 iifname "msl-*" drop; }; }')
    assert explain(hosts, "/pay/api") == ("tunnel", False)
    c.run("nft", "delete table ip cut")
    assert explain(hosts, "/pay/api") == ("tunnel", True)
    hosts.cli("service", "remove", "pay/api")


def check_availability(hosts: Hosts, outage_seconds: float) -> None:
    a, b, c = hosts

    def report() -> dict:
        return json.loads((shared(hosts) / "client.json").read_text())

    def check(after: str) -> None:
        rounds = report()["rounds"]
        wait(f"requests after {after}", lambda: report()["rounds"] > rounds + 10)
        assert not report()["failures"] and len(report()["backends"]) == 1 and report()["backends"][0].isdigit(), (after, report())

    def flush() -> None:
        for host in (a, b):
            host.run("nft", "flush ruleset")

    check("the start")
    # This puts a new instance on the host that is drained next.
    hosts.cli("agent", "deactivate", a.name)
    define(hosts, shop_web(hosts, "two"))
    hosts.cli("agent", "reactivate", a.name)
    check("a rolling update")
    assert report()["pages"] == ["one", "two"], report()
    hosts.cli("agent", "drain", c.name, "--wait")
    check("a drain")
    flush()
    check("a firewall flush")
    a.crash("agent")
    hosts.leader().kill_master()
    check("an agent's and the leader's death")
    wait("a new leader", lambda: settled(hosts))
    check("a failover")

    for host in hosts:
        host.stop(signal.SIGKILL)
    check("the death of all masters and agents")
    # One master is no quorum, so the agent has only the view that it has persisted.
    stamp = a.run("nft", "list chain ip mesolith stamp").stdout
    a.start(detach=True)
    wait("the agent's rules", lambda: a.run("nft", "list chain ip mesolith stamp").stdout != stamp)
    a.run("nft", "flush ruleset")
    time.sleep(outage_seconds)
    check("an agent's restart without masters")
    b.start(detach=True)
    c.start(detach=True)
    wait_joined(hosts)
    check("the masters' return")
