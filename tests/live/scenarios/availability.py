"""Services beside a silent host, a failed update and a drain, with the default timeouts."""

import json
import os
import random
import shutil
import signal
from unittest import SkipTest

from builtin import User, http, user_of
from daemons import wait

from scenarios.dns import dig

IDLE = {"cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, "mesolith": {"withdrawalSeconds": 0}}
WEB = IDLE | {"id": "/shop/web", "instances": 2}


def run(mesolith: str, rng: random.Random) -> None:
    if not shutil.which("dig"):
        raise SkipTest("dig is not installed")
    with user_of(mesolith, 1, 2, dns=True) as user:
        user.apply([WEB, IDLE | {"id": "/shop/shipper", "mesolith": {"perAgent": True, "withdrawalSeconds": 0}}])
        assert "web-shop" in user.apply(IDLE | {"id": "web-shop"}, status=1).stderr
        check_silent_hosts(user)
        check_failed_update(user)
        check_drain(user)
        user.run("service", "remove", "/shop")
        assert json.loads(user.run("service", "list", "--json").stdout) == []


def published(user: User) -> tuple[set[int], set[int]]:
    """Returns the ports in DNS, and those that a load balancer would take from Marathon's API."""
    records = dig(user.cluster, "master-1", "+short _web-shop._tcp.marathon.mesos SRV").splitlines()
    tasks = json.loads(http(f"{user.cluster.addresses()[0]}/v2/apps/shop/web/tasks")[1])["tasks"]
    return {int(it.split()[2]) for it in records}, {it["ports"][0] for it in tasks if it["state"] == "TASK_RUNNING"}


def check_silent_hosts(user: User) -> None:
    before = user.serving("shop/web")
    ports = {it["ports"][0] for it in before}
    first, second = (it["pid"] for it in user.cluster.agents.values())
    try:
        os.kill(first, signal.SIGSTOP)
        wait("one instance in discovery", lambda: [len(it) for it in published(user)] == [1, 1])
        states = sorted(it["state"] for it in user.show("service", "shop/web")["instances"])
        assert states == ["disconnected", "serving"], states
        os.kill(second, signal.SIGSTOP)
        wait("no instance known to serve", lambda: user.show("service", "shop/web")["state"] == "down")
        wait("both instances in discovery", lambda: published(user) == (ports, ports))
    finally:
        os.kill(first, signal.SIGCONT)
        os.kill(second, signal.SIGCONT)
    wait("the same instances", lambda: user.serving("shop/web") == before)


def check_failed_update(user: User) -> None:
    broken = {"id": "/shop/web", "cmd": "echo no SMTP_$((1+1)) >&2; exit 3", "mesolith": {"deadlineSeconds": 3}}
    assert "no SMTP_2" in user.apply(IDLE | broken, status=1).stderr
    assert "no SMTP_2" in user.run("service", "logs", "shop/web", "--failed").stderr
    service = user.show("service", "shop/web")
    assert (service["state"], service["desired"], service["serving"], service["updated"]) == ("failed", 2, 2, 0), service
    user.run("service", "rollback", "shop/web")
    assert user.show("service", "shop/web")["state"] == "healthy"
    assert user.run("service", "exec", "shop/web", "echo $MARATHON_APP_ID").stdout.strip() == "/shop/web"


def check_drain(user: User) -> None:
    agent, other = (it["agentId"] for it in user.serving("shop/web"))
    user.run("agent", "deactivate", other)
    assert "/shop/web cannot run on another host" in user.run("agent", "drain", agent, status=1).stderr
    assert "/shop/web" in user.run("agent", "drain", agent, "--stop-services", "--dry-run").stdout
    user.run("agent", "drain", agent, "--max-grace-period=1hrs")
    wait("the cause", lambda: "none of 2 agents is suitable" in user.run("agent", "show", agent).stdout)
    assert "--stop-services" in user.run("agent", "show", agent).stdout
    assert len(user.serving("shop/shipper")) == 2
    user.run("agent", "reactivate", other)
    user.run("agent", "drain", agent, "--wait")
    assert [it["agentId"] for name in ("web", "shipper") for it in user.serving(f"shop/{name}")] == [other] * 3
