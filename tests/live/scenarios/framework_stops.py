"""The say of a team's framework in drains, and what its scheduler cannot do to another team. It needs only BusyBox."""

import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

from daemons import wait
from tenants.framework import Framework, Message, task
from tenants.site import Caller, Site, site_of


class Asked(Framework):
    """Responds to each inverse offer with the call in `response_kind`, if there is one."""

    def __init__(self, caller: Caller, name: str, response_kind: str | None) -> None:
        self.response_kind = response_kind
        self.asked = 0
        super().__init__(caller, name)

    def receive(self) -> Message:
        event = super().receive()
        for offer in event.get("inverse_offers", {}).get("inverse_offers", []):
            if self.response_kind:
                self.send(self.response_kind, {"inverse_offer_ids": [offer["id"]]})
            self.asked += 1
        return event

    def start(self, name: str) -> None:
        self.send("REVIVE")
        self.launch(task(name, "sleep 1000"))
        self.reach(name, "TASK_RUNNING")
        self.send("SUPPRESS")
        self.send("DECLINE", {"offer_ids": [it["id"] for it in self.offers]})
        self.offers = []

    def has_lost(self, name: str) -> bool:
        return bool(self.updates[name]["state"] == "TASK_KILLED")


def run(mesolith: str, _: Random) -> None:
    with site_of(mesolith, hosts=1) as site:
        zebra = check_hoarding(site)
        check_refusal(site, zebra)
        check_acceptance_and_grace(site, zebra)


def check_hoarding(site: Site) -> Asked:
    """Ten frameworks without a quota keep their offers, and then flood the master."""
    hoarders = [Framework(site.bob, f"hoarder-{number}") for number in range(10)]
    wait("a hoarded offer", lambda: any(it.offers for it in hoarders))
    began, zebra = time.monotonic(), Asked(site.ann, "store", "DECLINE_INVERSE_OFFERS")
    zebra.start("first")
    zebra.start("second")
    print(f"  two launches beside hoarders took {time.monotonic() - began:.0f} s", flush=True)
    began = time.monotonic()
    with ThreadPoolExecutor(20) as pool:
        flood = pool.map(lambda number: hoarders[number % 10].send("REVIVE")[0], range(500))
        assert zebra.send("RECONCILE", {"tasks": []})[0] == 202
        print(f"  a call beside a flood took {time.monotonic() - began:.1f} s", flush=True)
        assert set(flood) == {202}
    assert time.monotonic() - began > 9.5, "500 expensive calls take ten seconds"
    for hoarder in hoarders:
        hoarder.send("TEARDOWN")
    return zebra


def check_refusal(site: Site, zebra: Asked) -> None:
    blog, host = Asked(site.bob, "batch", None), site.host.name
    blog.start("silent")
    plan = site.admin.run("agent", "drain", host, "--dry-run").stdout
    assert "of zebra is asked first" in plan and "of blog is asked first" in plan, plan
    site.admin.run("agent", "drain", host)
    wait("the refusal", lambda: zebra.asked and blog.asked)
    assert not blog.has_lost("silent")
    [operation] = site.admin.workloads("GET", "operations")["operations"]
    shown = site.admin.run("operation", "show", operation["id"]).stdout
    assert "of zebra refuses" in shown and "of blog has not responded" in shown, shown
    assert "refuses" in site.ann.run("why", "zebra/store").stdout
    assert "refuses" not in site.bob.run("why", "blog").stdout
    wait("the end of the silent scheduler's task", lambda: blog.has_lost("silent"), 120)
    assert blog.updates["silent"]["reason"] == "REASON_AGENT_DRAINING"

    def conditions(caller: Caller) -> list[str]:
        return [it["code"] for it in caller.call("GET", "/api/conditions")["conditions"]]

    wait("the condition", lambda: time.sleep(3) or "stop-blocked" in conditions(site.ann), 180)
    assert "stop-blocked" not in conditions(site.bob)
    assert not zebra.has_lost("first") and not zebra.has_lost("second")
    for name in ("first", "second"):
        site.admin.run("task", "kill", name, "--framework", zebra.id["value"], "--wait")
    wait("the end of the drain", lambda: site.admin.workloads("GET", f"operations/{operation['id']}")["state"] == "succeeded")


def check_acceptance_and_grace(site: Site, zebra: Asked) -> None:
    for name, kind, flags in ("forced", "DECLINE_INVERSE_OFFERS", ["--max-grace-period=3secs"]), ("moved", "ACCEPT_INVERSE_OFFERS", []):
        site.admin.run("agent", "reactivate", site.host.name)
        zebra.response_kind = kind
        zebra.start(name)
        site.admin.run("agent", "drain", site.host.name, "--wait", *flags)
        assert zebra.has_lost(name)
    story = site.admin.run("replay", "why", "moved").stdout
    assert "its framework accepted the drain" in story, story
