"""On three managed hosts, no request, WebSocket or PostgreSQL session fails during a rolling update, a drain, restarts of the agents,
the leader's death and a minute without masters."""

import json
import random
import shutil
from unittest import SkipTest

from daemons import wait
from docker_run.images import save_all
from managed import Host, Hosts
from overlay import define, service, settled, shared, wait_joined
from web.clients import Chat, Load, Site, application

from scenarios.ingress import stop_masters
from scenarios.network import CHECK, POSTGRES, database_and_client

OUTAGE_SECONDS = 60
WITHDRAWAL_SECONDS = 10


def routed(hosts: Hosts, name: str, version: int, on: Host | None = None) -> dict:
    """Returns a service at NAME.test, with three instances unless it is on one host."""
    application(shared(hosts))
    checks = [CHECK | {"interval": 1, "probe": {"tcp": {"port": {"index": 0}}}}]
    command = f"VERSION={version} exec /usr/bin/python3 -IS /shared/app.py 8080"
    definition = service(hosts, f"/shop/{name}", command, on=on, instances=1 if on else 3, ports=[{"container": 8080}], healthChecks=checks)
    definition["template"]["routes"] = [{"host": f"{name}.test"}]
    definition["placement"]["constraints"].append({"field": "hostname", "operator": "GROUP_BY"})
    return definition | {"update": {"withdrawal": WITHDRAWAL_SECONDS}}


class Clients:
    """Through every host: requests, a WebSocket to `chat` and one to `web`. In a container: requests and a session by short name."""

    def __init__(self, hosts: Hosts) -> None:
        ca = hosts.cli("ingress", "ca")
        self.sites, chats = ([Site(name, it.ip, ca=ca) for it in hosts] for name in ("web.test", "chat.test"))
        wait("the routes", lambda: all(it.get()[0] == 200 for it in self.sites + chats))
        self.load, self.file = Load(self.sites), shared(hosts) / "client.json"
        self.steady, self.moving = [Chat(it) for it in chats], [Chat(it) for it in self.sites]

    def inner(self) -> dict:
        return json.loads(self.file.read_text())

    def check(self, after: str) -> None:
        rounds = wait("the container's report", self.inner)["rounds"]
        for it in (self.load, *self.steady, *self.moving):
            it.check(after)
        wait("more queries", lambda: self.inner()["rounds"] > rounds + 10)
        report = self.inner()
        assert not report["failures"] and len(report["backends"]) == 1 and report["backends"][0].isdigit(), (after, report)
        assert not any(it.reconnections for it in self.steady), after
        echoes, closed = sum(it.echoes for it in self.steady + self.moving), self.reconnections()
        counts = f"{self.load.counts.total()} requests, {report['rounds']} queries, {echoes} echoes, closes {closed}"
        print(f"  after {after}: {counts}", flush=True)

    def reconnections(self) -> list[int]:
        return [it.reconnections for it in self.moving]


def run(mesolith: str, rng: random.Random) -> None:
    if not (shutil.which("nft") and shutil.which("busybox") and POSTGRES):
        raise SkipTest("needs nftables, busybox and PostgreSQL")
    with Hosts(mesolith, 3) as hosts:
        a, b, c = hosts
        save_all(hosts.registry)
        _, token = a.init()
        b.join(token)
        c.join(token)
        wait_joined(hosts)
        hosts.cli("namespace", "create", "shop")
        define(hosts, *database_and_client(hosts), routed(hosts, "web", 1), routed(hosts, "chat", 1, on=a))
        clients = Clients(hosts)
        with clients.load:
            clients.check("the start")
            replace_instances(hosts, clients)
            before = clients.reconnections()
            kill_daemons(hosts, clients)
            assert clients.reconnections() == before


def replace_instances(hosts: Hosts, clients: Clients) -> None:
    def used() -> set[str]:
        return {it["host"] for it in json.loads(hosts.cli("service", "show", "shop/web", "--json"))["instances"]}

    define(hosts, routed(hosts, "web", 2))
    wait("a Close frame on each WebSocket to an old instance", lambda: all(it.reconnections or it.failure for it in clients.moving))
    clients.check("a rolling update")
    assert {it.get()[1][0] for it in clients.sites for _ in range(3)} == {"2"}
    assert [it[0] for it in clients.inner()["pages"]] == ["1", "2"]
    drained = hosts.all[2].name
    assert drained in used()
    hosts.cli("agent", "drain", drained, "--wait")
    assert drained not in used()
    clients.check("a drain")


def kill_daemons(hosts: Hosts, clients: Clients) -> None:
    for host in hosts:
        agent, registrations = host.daemon("agent"), host.log().count("registered with the leader")
        host.crash("agent")
        wait("a new agent", lambda it=host, before=registrations: it.log().count("registered with the leader") > before)
        assert host.daemon("agent") != agent
    wait_joined(hosts)
    clients.check("the restart of each agent")
    leader = hosts.leader()
    master = leader.daemon("master")
    leader.kill_master()
    wait("the killed master's return", lambda: leader.daemon("master") not in (None, master) and settled(hosts))
    wait_joined(hosts)
    clients.check("the leader's death")
    stop_masters(hosts, OUTAGE_SECONDS)
    wait_joined(hosts)
    clients.check("a minute without masters")
