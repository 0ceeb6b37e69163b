"""Every reader shows a condition to the principals that may view it, and a restart of the master neither ends nor repeats it."""

import json
import random
import signal

from daemons import wait
from tenants.site import Caller, Site, site_of, template

DOWN, FAILED = ("service-down", "/zebra/huge"), ("job-failed", "blog.report")


def states(conditions: list[dict]) -> dict[tuple[str, str], str]:
    """Leaves out the problems of the test's host."""
    return {(it["code"], it["object"]): it["state"] for it in conditions if it["kind"] != "host"}


def listed(caller: Caller, *flags: str) -> dict[tuple[str, str], str]:
    return states(json.loads(caller.run("conditions", "--json", *flags).stdout))


def check_readers(site: Site) -> None:
    for caller, expected in ((site.admin, {DOWN, FAILED}), (site.vic, {DOWN}), (site.bob, {FAILED})):
        assert set(listed(caller, "--all")) == expected, caller.name
        assert set(states(json.loads(caller.run("status", "--json").stdout)["conditions"])) == expected, caller.name
        for path in ("/ui/api/conditions", "/ui/api/conditions?at=now"):
            assert set(states(caller.call("GET", path)["conditions"])) == expected, (caller.name, path)
        for words in (["status"], ["why"], ["events", "--event=ConditionOpened"]):
            text = caller.run(*words).stdout
            assert {it for it in (DOWN, FAILED) if it[0] in text} == expected, (caller.name, text)
    assert site.anonymous.send("GET", "/api/conditions")[0] == 401
    assert site.vic.send("GET", "/api/conditions?all=maybe")[0] == 400
    assert 'mesolith_conditions_active{code="service-down",object="/zebra/huge"} 1' in site.root.send("GET", "/metrics/prometheus")[1]
    assert "zebra" not in site.bob.send("GET", "/metrics/snapshot")[1]


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 1) as site:
        huge = template("sleep 1000", resources={"cpus": 0.1, "mem": 100_000})
        site.ann.workloads("PUT", "services", {"services": [{"id": DOWN[1], "template": huge}]})
        assert json.loads(site.vic.run("status", "--json").stdout)["failing_services"] == [DOWN[1]]
        site.bob.run("job", "run", FAILED[1], "--image=plain", "--mem=32M", "--retries=0", "--", "exit 3", status=3)
        wait("both conditions", lambda: listed(site.admin) == {DOWN: "open", FAILED: "open"})
        assert "short of mem" in site.vic.run("conditions").stdout
        check_readers(site)

        site.host.stop(signal.SIGKILL)
        site.host.start()
        wait("the master", lambda: site.admin.send("GET", "/api/conditions")[0] == 200)
        site.ann.workloads("DELETE", "services/zebra/huge?force=true")
        assert not listed(site.vic) and listed(site.vic, "--all")[DOWN] in ("clearing", "ended")
        assert listed(site.bob, "--all") == {FAILED: "open"}
        assert site.bob.run("events").stdout.count("code=job-failed") == 1
