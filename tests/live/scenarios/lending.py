"""A member's preemptible array uses the CPU that another team's idle service has reserved, and returns it."""

import contextlib
import json
import random
import shutil
import time
from collections.abc import Iterator
from unittest import SkipTest

from daemons import wait
from managed import Hosts
from tenants.site import Caller, Site

from scenarios.eviction import cgroup
from scenarios.protection import groups, setting

# It is busy while the file exists.
OWNER = "while :; do [ -e $MESOS_SANDBOX/busy ] || sleep 1; done"
SLEEPER = "trap 'exit 1' TERM; sleep 600 & wait"


@contextlib.contextmanager
def lending_site(mesolith: str) -> Iterator[Site]:
    """Yields a host that offers one CPU, and measures every second."""
    if not shutil.which("busybox"):
        raise SkipTest("needs busybox-static")
    with Hosts(mesolith, 1) as hosts:
        hosts.environment["MESOLITH_OVERSUBSCRIBED_RESOURCES_INTERVAL"] = "1secs"
        yield Site(mesolith, hosts, "cpus:1;mem:1024;disk:1024")


def submit(site: Site, name: str, *flags: str, command: str = SLEEPER) -> None:
    site.bob.run("job", "run", f"blog.{name}", "--detach", "--image=plain", "--cpus=0.25", "--mem=32", *flags, "--", command)


def running(site: Site, name: str) -> int:
    """Counts the tasks of a job without retries, of which none may have failed."""
    time.sleep(0.2)
    shown = site.bob.workloads("GET", f"runs/blog.{name}/1")
    assert shown["failed"] == 0, shown
    return shown["running"]


def start_owner(site: Site) -> None:
    site.ann.run("service", "run", "zebra/web", "--image=plain", "--cpus=1", "--mem=32", "--", OWNER)


def check_guarantee(site: Site) -> None:
    site.admin.run("role", "set", "zebra", "--guarantee", "cpus:1")
    submit(site, "plain")
    submit(site, "spare", "--preemptible", "--count=6")
    wait("the borrowers", lambda: running(site, "spare") == 4)
    start_owner(site)
    evictions = site.admin.workloads("GET", "preemption")["evictions"]
    assert [eviction["claimant"] for eviction in evictions] == ["service /zebra/web"] * 4, evictions


def check_reservation(site: Site) -> None:
    def idle_flags(task: str) -> list[int]:
        return [int((group / "cpu.idle").read_text()) for group in groups(site, "cpu", task)]

    wait("the borrowers", lambda: running(site, "spare") == 4 and idle_flags("blog.spare") == [1] * 4)
    [parent] = {group.parent for group in groups(site, "cpu", "blog.spare")}
    wait("their idle parent", lambda: int((parent / "cpu.idle").read_text()))
    assert idle_flags("zebra_web") == [0] and running(site, "plain") == 0
    [agent] = json.loads(site.admin.run("agent", "list", "--json").stdout)
    assert agent["cpus"] == {"used": 1, "total": 1}, agent
    assert "cpus:1;cpus_revocable:1" in site.admin.run("agent", "show", site.host.name).stdout
    [blog] = [role for role in json.loads(site.admin.run("role", "list", "--json").stdout) if role["role"] == "blog"]
    assert blog["resources"]["cpus_revocable"] == 1 and "cpus" not in blog["resources"], blog
    assert blog["share"] is not None and "cpus" not in blog["used"], blog
    [host] = wait("a sample", lambda: json.loads(site.admin.run("top", "--by=host", "--json").stdout))
    assert host["reserved"]["cpus"] == 1, host

    [sandbox] = site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/zebra_web*/runs/latest")
    # The owner must get its CPU however busy the machine of the test is.
    setting(cgroup(site.host, "cpu"), "cpu.shares", "cpu.weight").write_text("10000")
    (sandbox / "busy").touch()
    wait("the preemption", lambda: running(site, "spare") < 4)
    (sandbox / "busy").unlink()
    assert "reclaimed its revocable resources" in site.bob.run("why", "blog.spare").stdout
    site.bob.run("job", "stop", "blog.spare")


def check_framework(site: Site) -> None:
    """`execute` combines two offers and prints the output. Another principal with the same Unix user cannot read it."""
    files = {name: site.directory / f"{name}.json" for name in ("spark", "flink")}
    for name, file in files.items():
        file.write_text(site.admin.run("framework", "create", name, "--user", "nobody").stdout)
        file.chmod(0o600)
    cpus = json.dumps([{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.25}, "revocable": {}}])
    flags = ["--credential", files["spark"], "--role=spark", "--user=nobody", f"--resources={cpus}"]
    assert Caller(site, "spark", "").run("execute", *flags, "--", "echo", "borrowed").stdout == "borrowed\n"
    [task] = [task for task in site.admin.call("GET", "/tasks")["tasks"] if task["role"] == "spark"]
    path = f"/api/tasks/{task['framework_id']}/{task['id']}"
    spark, flink = (Caller(site, name, json.loads(file.read_text())["secret"]) for name, file in files.items())
    statuses = [caller.send("GET", f"{path}?access={access}")[0] for caller, access in [(spark, "logs"), (spark, "exec"), (flink, "logs")]]
    assert statuses == [200, 403, 404], statuses


def run(mesolith: str, _: random.Random) -> None:
    with lending_site(mesolith) as site:
        check_guarantee(site)
        check_reservation(site)
        check_framework(site)


def check_slots(site: Site) -> None:
    """Other jobs keep evicting an array of short tasks, which loses no index."""
    submit(site, "short", "--preemptible", "--count=150", command="sleep 0.2")
    for number in range(3):
        wait("the array", lambda: running(site, "short") > 0)
        site.ann.run("job", "run", f"zebra.urgent{number}", "--image=plain", "--cpus=1", "--", "true")
    site.bob.run("job", "wait", "blog.short")
    assert site.bob.workloads("GET", "runs/blog.short/1")["succeeded"] == 150 and site.admin.workloads("GET", "preemption")["evictions"]


def check_quiet(site: Site) -> None:
    """The journal does not grow beside an idle owner, its borrowers, and tasks that wait."""
    start_owner(site)
    submit(site, "spare", "--preemptible", "--count=6")
    wait("the borrowers", lambda: running(site, "spare") == 4)

    def is_quiet() -> bool:
        before = site.admin.run("events", "--json").stdout
        time.sleep(12)
        return site.admin.run("events", "--json").stdout == before

    assert any(is_quiet() for _ in range(3))


def run_long(mesolith: str, _: random.Random) -> None:
    with lending_site(mesolith) as site:
        check_slots(site)
        check_quiet(site)
