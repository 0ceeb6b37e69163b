"""On three managed hosts, a member's replicas spread again without a failed request, jobs pack, and maintenance loses nothing."""

import json
import random
import signal
import time
from collections.abc import Callable

from daemons import require, wait
from managed import Host, Hosts
from tenants.site import Site
from web import clients

RESOURCES = "cpus:4;mem:2048;disk:2048"
# A host receives replicas after up to a minute.
MOVE_SECONDS = 240
# It opens its port only after two seconds.
SERVER = (
    "mkdir -p /tmp/cgi-bin; "
    r"printf '#!/bin/sh\ncat >/dev/null; echo Connection: close; echo Content-Length: 3; echo; echo ok' >/tmp/cgi-bin/index.cgi; "
    "chmod +x /tmp/cgi-bin/index.cgi; sleep 2; exec busybox httpd -f -p 8080 -h /tmp"
)


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + MOVE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(2)


def deploy(site: Site, replicas: int) -> None:
    web = {"image": "plain", "command": ["sh", "-c", SERVER], "init": True, "x-mesolith": {"ingress": [{"host": "web.test", "port": 8080}]}}
    web["deploy"] = {"replicas": replicas, "placement": {"preferences": [{"spread": "node.hostname"}]}}
    directory = site.directory / "site"
    directory.mkdir(exist_ok=True)
    (directory / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))
    site.bob.run("compose", "--namespace=blog", "up", "--wait", cwd=directory)


def layout(site: Site, service: str = "site/web") -> list[int]:
    used = [instance["host"] for instance in site.bob.workloads("GET", f"services/blog/{service}")["instances"]]
    return [used.count(host.name) for host in site.hosts]


def job(site: Site, name: str, *words: str) -> None:
    site.bob.run("job", "run", f"blog.{name}", "--image=plain", *words)


def hosts_of(site: Site, name: str) -> list[str]:
    return [placement["host"] for placement in json.loads(site.bob.run("why", f"blog.{name}", "--json").stdout)["placements"]]


def check_spread(site: Site) -> None:
    deploy(site, 3)
    outside = clients.Site("web.test", site.host.ip, ca=site.hosts.cli("ingress", "ca"))
    wait("the route", lambda: outside.get()[0] == 200)
    for host in site.hosts.all[1:]:
        host.join(site.hosts.token(), f"--agent-flag=--resources={RESOURCES}")

    def is_even() -> bool:
        counts = layout(site)
        assert 3 <= sum(counts) <= 4, counts
        return counts == [1, 1, 1]

    with clients.Load([outside], pause=0.05) as load:
        eventually("an even spread", is_even)
        load.check("two moves")
    report = site.bob.run("why", "blog/site/web").stdout
    print(f"  {load.counts.total()} requests, of which none failed", flush=True)
    assert report.startswith("No incidents") and report.count("moved there to restore the spread") == 2, report
    # The preference must not wait for the third host.
    site.hosts.cli("agent", "deactivate", "host3")
    deploy(site, 6)
    site.hosts.cli("agent", "reactivate", "host3")
    deploy(site, 3)
    eventually("the surplus to stop", lambda: sum(layout(site)) == 3)
    assert layout(site) == [1, 1, 1]


def check_packing(site: Site) -> None:
    job(site, "small", "--detach", "--count=3", "--cpus=1", "--", "sleep 600")
    eventually("three tasks", lambda: len(hosts_of(site, "small")) == 3)
    assert len(set(hosts_of(site, "small"))) == 1
    job(site, "large", "--cpus=3.9", "--", "true")
    report = site.bob.run("why", "blog.small").stdout
    assert "a tighter fit" in report, report
    site.bob.run("job", "stop", "blog.small")
    eventually("its CPUs", lambda: site.bob.workloads("GET", "runs/blog.small/1")["running"] == 0)


def check_maintenance(site: Site, host: Host) -> None:
    there, machine = f"--constraint=hostname:IS:{host.name}", f"{host.name}/{host.ip}"
    job(site, "result", there, "--", "echo 42")
    site.hosts.cli("reserve", host.name, "cpus:3.9", "--role=blog", env=site.hosts.environment)
    site.bob.run("service", "run", "blog/db", "--image=plain", "--cpus=1", "--volume=data=32", there, "--", "sleep 900")
    job(site, "victim", "--detach", there, "--", "sleep 900")
    agent = site.healthy("blog/db")["instances"][0]["agentId"]
    site.hosts.cli("maintenance", "schedule", machine, "--start-in=20mins")
    job(site, "long", "--time-limit=8h", "--cpus=1", "--", "true")
    assert hosts_of(site, "long") in (["host1"], ["host2"])
    assert "still runs tasks" in site.hosts.cli("maintenance", "start", machine, check=False).stderr

    def reason() -> str:
        return site.bob.workloads("GET", "services/blog/db")["reason"] or ""

    eventually("the database to stop", lambda: "maintenance" in reason())
    eventually("the replica to leave", lambda: layout(site)[2] == 0)
    host.stop(signal.SIGKILL)
    eventually("the condition", lambda: "down for maintenance" in site.hosts.cli("status", check=False).stdout)
    assert "maintenance" in reason() and "lost" not in reason(), reason()
    host.assign_boot_id()
    host.start(detach=True)
    eventually("its agent", lambda: host.log().count("registered with the leader") > 1)
    site.hosts.cli("maintenance", "stop", machine)
    assert site.healthy("blog/db")["instances"][0]["agentId"] == agent
    assert "42" in site.bob.run("job", "logs", "blog.result").stdout
    eventually("the requeued task", lambda: site.bob.workloads("GET", "runs/blog.victim/1")["running"] == 1)
    eventually("the replica's return", lambda: layout(site) == [1, 1, 1])


def run(mesolith: str, _: random.Random) -> None:
    require(busybox="busybox-static", nft="nftables")
    with Hosts(mesolith, 3) as hosts:
        site = Site(mesolith, hosts, RESOURCES)
        check_spread(site)
        check_packing(site)
        check_maintenance(site, hosts.all[2])
