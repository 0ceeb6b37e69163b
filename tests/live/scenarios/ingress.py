"""No request through the ingress of three hosts fails while services, agents and masters change, and Pebble issues and renews one
certificate for all three across failovers."""

import contextlib
import json
import random
import signal
import time

from cluster import kill
from daemons import require, wait
from managed import GATEWAY, Hosts
from web.clients import Load, Site, WebSocket, application
from web.pebble import Pebble

TOOLS = {"pebble": "pebble", "openssl": "openssl", "nft": "nftables"}
# Pebble's certificates are renewed after half of this.
LIFETIME_SECONDS = 15


def run_long(mesolith: str, rng: random.Random) -> None:
    run(mesolith, rng, outage_seconds=60)


def run(mesolith: str, rng: random.Random, outage_seconds: int = 2) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 3) as hosts, contextlib.ExitStack() as stack:
        first, *others = hosts
        pebble = stack.enter_context(contextlib.closing(Pebble(hosts.directory, GATEWAY, [it.ip for it in hosts], LIFETIME_SECONDS)))
        resources = "--agent-flag=--resources=cpus:4;mem:4096"
        _, token = first.init(resources)
        for host in others:
            host.join(token, resources)
        command = application(hosts.directory)

        def deploy(version: int) -> None:
            flags = ["--network=cluster", "--port=http:8080", "--health-http=/", "--host=web.test", f"--env=VERSION={version}"]
            hosts.cli("service", "run", "shop/web", "-n3", "--constraint=hostname:GROUP_BY", *flags, "--", f"{command} 8080")

        chat = ["--host=chat.example.org", "--network=host", f"--constraint=hostname:IS:{first.name}", "--detach"]
        hosts.cli("service", "run", "shop/chat", *chat, "--", f"{command} $PORT")
        deploy(1)
        ca = hosts.cli("ingress", "ca")
        sites, chats = ([Site(name, it.ip, ca=ca) for it in hosts] for name in ("web.test", "chat.example.org"))
        wait("the routes", lambda: all(it.get()[0] == 200 for it in sites + chats))
        assert sites[0].get("/a?b") == (200, f"1 {GATEWAY} /a?b")
        assert pebble.count("/dir") == 1, "only Pebble's own announcement names its directory"
        sockets = [WebSocket(it) for it in chats]
        load = stack.enter_context(Load(sites))

        def check(after: str) -> None:
            load.check(after)
            for it in sockets:
                it.check()

        issued = issue_across_failover(hosts, pebble)
        check("a leader kill and an agent restart")
        deploy(2)
        check("a rolling update")
        assert {it.get()[1][0] for it in sites for _ in range(3)} == {"2"}
        wait("one renewed certificate", lambda: shared_certificate(hosts, pebble) not in (None, issued))
        replace_lost_account(hosts, pebble)
        hosts.cli("ingress", "acme", "disable")
        drain(hosts)
        check("a drain")
        stop_masters(hosts, outage_seconds)
        check("a time without masters")
        assert "ReleaseInstances" in hosts.cli("replay", "log", "--json", first.work_dir / "master")


def shared_certificate(hosts: Hosts, pebble: Pebble) -> bytes | None:
    """Returns the certificate if all hosts serve the same. Fails unless Pebble has issued it."""
    root = pebble.root()
    served = {Site("chat.example.org", it.ip, ca=root).certificate() for it in hosts}
    return served.pop() if len(served) == 1 else None


def issue_across_failover(hosts: Hosts, pebble: Pebble) -> bytes:
    """Kills the daemons of the leader's host while Pebble validates the challenge."""
    pebble.root()
    leader = hosts.leader()
    hosts.cli("ingress", "acme", "enable", "--accept-terms", f"--directory={pebble.directory}", f"--server-ca={pebble.certificate}")
    wait("the validation", pebble.requested.is_set)
    leader.stop(signal.SIGKILL)
    pebble.released.set()
    leader.start()
    certificate = wait("one certificate on all hosts", lambda: shared_certificate(hosts, pebble))
    first_order, *_ = pebble.log.read_text().split("Issued certificate")
    assert first_order.count("Added order") == 1, first_order
    assert not pebble.count("web.test"), "a private name must not be ordered"
    return certificate


def replace_lost_account(hosts: Hosts, pebble: Pebble) -> None:
    def is_renewed() -> bytes | None:
        if "the order failed" in hosts.cli("ingress", "show"):
            hosts.cli("ingress", "certificate", "renew", "chat.example.org")
        return shared_certificate(hosts, pebble)

    pebble.restart()
    hosts.cli("ingress", "certificate", "renew", "chat.example.org")
    wait("a certificate for a new account", is_renewed)
    assert "accountDoesNotExist" in "".join(it.log() for it in hosts)


def drain(hosts: Hosts) -> None:
    def used() -> set[str]:
        return {it["host"] for it in json.loads(hosts.cli("service", "show", "shop/web", "--json"))["instances"]}

    drained = max(used())
    hosts.cli("agent", "drain", drained)
    wait("the drain", lambda: drained not in used())


def stop_masters(hosts: Hosts, seconds: int) -> None:
    """Kills all masters, and keeps their supervisors from restarting them for a while."""
    for host in hosts:
        host.process.send_signal(signal.SIGSTOP)
        kill(host.daemon("master"))
    time.sleep(seconds)
    for host in hosts:
        host.process.send_signal(signal.SIGCONT)

    def is_served() -> bool:
        shown = hosts.cli("ingress", "show", "--json", check=False)
        overview = json.loads(shown.stdout or "{}")
        proxies, services = overview.get("proxies", []), overview.get("services", [])
        return [it["problems"] for it in proxies] == [[]] * 3 and any(it["traffic"]["requests"] for it in services)

    wait("the reports of all proxies", is_served)
