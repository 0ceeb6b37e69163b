"""A member's Compose service declares nothing, and keeps its CPU and memory beside another team's jobs."""

import contextlib
import json
import random
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import SkipTest

from daemons import wait
from managed import Hosts
from tenants.site import Site, Stream

from scenarios.eviction import IDLE, Project, cgroup, hold, small_site

# It grows by 300 MB on request.
DATABASE = f"{hold(300)} until [ -e $MESOS_SANDBOX/grow ]; do sleep 1; done; for i in $(seq 10); do {hold(30)} sleep 0.1; done; {IDLE}"


def setting(directory: Path, *names: str) -> Path:
    """Returns the file that this version of cgroups has."""
    return next(directory / name for name in names if (directory / name).exists())


def groups(site: Site, controller: str, task: str) -> list[Path]:
    """Returns the cgroups of the running tasks whose ids contain a text."""
    runs = site.host.work_dir.glob(f"agent/slaves/*/frameworks/*/executors/*{task}*/runs/latest")
    patterns = [f"{parent}/{run.resolve().name}" for run in runs for parent in ("*", "*/.idle")]
    return [group for pattern in patterns for group in cgroup(site.host, controller).glob(pattern)]


def weights(site: Site, task: str) -> list[float]:
    """Returns their weights, in CPUs."""
    files = [setting(group, "cpu.shares", "cpu.weight") for group in groups(site, "cpu", task)]
    return [int(file.read_text()) / (1024 if file.name == "cpu.shares" else 100) for file in files]


def steps(site: Site) -> list[int]:
    """Returns the journaled megabytes of overuse."""
    time.sleep(0.5)
    lines = site.admin.run("events", "--json").stdout.splitlines()
    return [int(event["mem"]) for event in map(json.loads, lines) if event["event"] == "OveruseMeasured"]


def await_condition(site: Site, text: str) -> None:
    wait(text, lambda: time.sleep(1) or text in site.hosts.cli("status", check=False).stdout)


@contextlib.contextmanager
def database_site(mesolith: str) -> Iterator[tuple[Site, Project]]:
    """Yields a host that offers 900 of its 1,000 MB, and its database, which must never be evicted."""
    if not shutil.which("busybox"):
        raise SkipTest("needs busybox-static")
    with Hosts(mesolith, 1) as hosts:
        site = Site(mesolith, hosts, "cpus:4;mem:900;disk:4096")
        setting(cgroup(site.host, "memory"), "memory.max", "memory.limit_in_bytes").write_text(str(1000 << 20))
        database = Project(site, "db", DATABASE, volumes=["data:/data"])
        wait("the measurement", lambda: 320 in steps(site))
        yield site, database
        assert not database.evictions() and not site.healthy("zebra/db/app").get("lastFailure"), database.evictions()


def fill(site: Site, *flags: str) -> None:
    """Submits four tasks, of which three would fit by the reservations, and two fit beside the database."""
    script = f"dd if=/dev/zero of=/dev/shm/data bs=1M count=220 && touch $MESOS_SANDBOX/full && {IDLE}"
    site.bob.run("job", "run", "blog.fill", "--detach", "--image=plain", "--count=4", "--cpus=0.5", "--mem=250", *flags, "--", script)
    wait("their memory", lambda: len(list(site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/*/runs/latest/full"))) >= 2)
    assert site.bob.workloads("GET", "runs/blog.fill/1")["running"] == 2


def run(mesolith: str, _: random.Random) -> None:
    with database_site(mesolith) as (site, database):
        fill(site)
        reason = site.bob.run("queue").stdout
        assert "services use above their reservations" in reason and "unknown" in reason, reason
        # The allowance of command tasks has no weight.
        assert (weights(site, "zebra_db"), weights(site, "blog.fill")) == ([1], [0.5, 0.5])
        for group in groups(site, "memory", "blog.fill"):
            swap = setting(group, "memory.swap.max", "memory.memsw.limit_in_bytes")
            assert int(swap.read_text()) == (0 if swap.name == "memory.swap.max" else 282 << 20)
        (database.sandboxes()[0] / "grow").touch()
        wait("the preemption", lambda: site.bob.workloads("GET", "runs/blog.fill/1")["running"] < 2)
        assert "jobs yield to services" in site.bob.run("job", "attempts", "blog.fill", "--json").stdout
        wait("the measurement", lambda: max(steps(site)) >= 640)
        assert site.bob.workloads("GET", "runs/blog.fill/1")["failed"] == 0


def check_disguised_batch(site: Site) -> None:
    """Five busy services weigh as much as one, and the team's idle service keeps its weight."""
    loops = Project(site, "loops", "while :; do :; done", deploy={"replicas": 5}, cpus=0.05)
    wait("the division", lambda: len(found := weights(site, "zebra_loops")) == 5 and 0.9 < sum(found) < 1.1)
    wait("the idle service's weight", lambda: weights(site, "zebra_db") == [1])
    loops.compose("down")


def check_borrowers_first(site: Site, database: Project) -> None:
    fill(site, "--preemptible")
    (database.sandboxes()[0] / "grow").touch()
    wait("the eviction", lambda: "evicting a task" in site.host.log())
    wait("the measurement", lambda: 640 in steps(site))
    wait("one task", lambda: site.bob.workloads("GET", "runs/blog.fill/1")["running"] == 1)
    assert site.bob.workloads("GET", "runs/blog.fill/1")["failed"] == 0
    assert len(steps(site)) <= 10, steps(site)


def check_offers(site: Site) -> None:
    """A framework keeps its offers. It loses them when another service grows, and is offered the rest."""
    cache = Project(site, "cache", f"until [ -e $MESOS_SANDBOX/grow ]; do sleep 1; done; {hold(130)} {IDLE}")
    call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"name": "silent", "user": "root"}}}
    stream = Stream(site.root.open("POST", "/api/v1/scheduler", call))

    def offered() -> list[float]:
        events = map(json.loads, re.findall(r"{.*}", stream.text))
        offers = [offer for event in events if event["type"] == "OFFERS" for offer in event["offers"]["offers"]]
        return [part["scalar"]["value"] for offer in offers for part in offer["resources"] if part["name"] == "mem"]

    assert wait("an offer", offered) == [900 - 16 - 320], offered()
    (cache.sandboxes()[0] / "grow").touch()
    wait("a smaller offer", lambda: offered()[-1] == 900 - 16 - 448)
    assert "RESCIND" in stream.text


def check_outside_use(site: Site) -> None:
    """A program of the host takes the memory, and other files the disk. A service slightly above its reservations stays."""
    script = f"{hold(10)} until [ -e $MESOS_SANDBOX/grow ]; do sleep 1; done; head -c 4000000 /dev/zero > /rows; {IDLE}"
    project, outside = Project(site, "small", script), cgroup(site.host, "memory") / "outside"
    outside.mkdir()
    program = f"echo $$ > {outside}/cgroup.procs; exec dd if=/dev/zero bs=375M count=1"
    # The agent must find the whole shortage at once: evicting the service would end its first megabytes.
    limit = setting(outside.parent, "memory.max", "memory.limit_in_bytes")
    limit.write_text(str(1 << 30))
    with subprocess.Popen(["sh", "-c", program], stdout=subprocess.PIPE) as process:
        process.stdout.read(1)
        limit.write_text(str(512 << 20))
        await_condition(site, "no eviction would end that")
        process.kill()
    subprocess.run(["fallocate", "-l", str(shutil.disk_usage(site.host.work_dir).free - (32 << 20)), site.host.work_dir / "x"], check=True)
    await_condition(site, "files outside tasks and volumes")
    (project.sandboxes()[0] / "grow").touch()
    time.sleep(5)
    assert not project.evictions(), project.evictions()


def check_newcomer(site: Site) -> None:
    """A service that starts after another team's job cannot take more than an equal share of the host from it."""
    site.bob.run("job", "run", "blog.first", "--detach", "--image=plain", "--mem=64", "--", f"{hold(50)} {IDLE}")
    wait("the job", lambda: groups(site, "memory", "blog.first"))
    Project(site, "late", f"for i in $(seq 16); do {hold(25)} sleep 0.2; done; {IDLE}").check_evicted("the host ran out of memory")
    assert site.host.log().count("evicting a task") == 1
    site.bob.run("job", "stop", "blog.first")
    wait("its end", lambda: not groups(site, "memory", "blog.first"))


def run_density(mesolith: str, _: random.Random) -> None:
    """250 idle containers run on a host that offers two CPUs, and a job still fits beside them."""
    with Hosts(mesolith, 1) as hosts:
        site = Site(mesolith, hosts, "cpus:2;mem:3072;disk:4096")
        file, service = site.directory / "idle.yaml", {"image": "plain", "command": ["sleep", "3600"], "deploy": {"replicas": 250}}
        file.write_text(json.dumps({"services": {"app": service}}))
        site.ann.run("compose", "--namespace=zebra", "-p", "idle", "-f", file, "up", "-d")
        site.healthy("zebra/idle/app")
        wait("their weights", lambda: time.sleep(2) or weights(site, "zebra_idle") == [1] * 250)
        site.bob.run("job", "run", "blog.beside", "--image=plain", "--cpus=0.75", "--mem=1024", "--", "true")
        assert not any(steps(site)), steps(site)


def run_long(mesolith: str, _: random.Random) -> None:
    with database_site(mesolith) as (site, database):
        check_disguised_batch(site)
        check_offers(site)
    with database_site(mesolith) as (site, database):
        check_borrowers_first(site, database)
    with small_site(mesolith, 1) as site:
        check_newcomer(site)
        check_outside_use(site)
