"""Measures the CPUs that competing jobs, gangs, services and frameworks have over time, and placement under a quota."""

import contextlib
import json
import os
import random
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from builtin import User, http
from client import Client
from cluster import Cluster, free_ports
from daemons import cli, wait

CPUS = 12
SAMPLE_SECONDS = 0.3
# More than a framework or a job of gangs finishes in a measurement.
FRAMEWORK_TASKS = 600
GANGS = 120


@dataclass(frozen=True)
class Tenant:
    """A framework or a service, if that is its name, and otherwise a job. Its tasks sleep."""

    name: str
    role: str
    cpus: int = 1
    gang: int = 1
    seconds: int = 2
    flags: tuple[str, ...] = ()


ARRAY, GANG, FRAMEWORK = Tenant("array", "b"), Tenant("gangs", "a", gang=3), Tenant("framework", "c")
# The number of agents, and the tenants in the order of their arrival. All are entitled to equal shares.
MIXES = {
    "gangs": (3, [ARRAY, GANG]),
    "time-limits": (1, [ARRAY, Tenant("limited", "a", cpus=2, flags=("--time-limit=30s",))]),
    "priority": (3, [Tenant("usual", "a"), Tenant("low", "b", flags=("--priority=-1",)), FRAMEWORK]),
    "long-tasks": (3, [Tenant("short", "a", seconds=1), Tenant("long", "a", seconds=600)]),
    "large-tasks": (3, [FRAMEWORK, Tenant("large", "a", cpus=4)]),
    "framework-gangs": (3, [FRAMEWORK, GANG]),
    "all": (3, [FRAMEWORK, ARRAY, GANG, Tenant("service", "d", seconds=600)]),
}


def run(mesolith: str, rng: random.Random) -> None:
    """Waits for five fair seconds in two mixes."""
    for name in ("priority", "framework-gangs"):
        with competing(mesolith, name) as user:
            wait(f"fair shares in the mix {name}", lambda name=name: is_fair(name, measure(user, 5)))
    with cluster_of(mesolith, 3) as user:
        check_quota(user)


def run_minutes(mesolith: str, rng: random.Random) -> None:
    """Measures each mix, or those in $MIXES, for a minute."""
    unfair = []
    for name in os.environ.get("MIXES", "").split() or MIXES:
        with competing(mesolith, name) as user:
            time.sleep(5)
            if not is_fair(name, measure(user, 60)):
                unfair.append(name)
                print(cli(mesolith, "queue", "--master", user.cluster.addresses()[0]).stdout[:1000], flush=True)
    assert not unfair, unfair


class EqualAgents(Cluster):
    """One master, and agents that divide `CPUS` between them."""

    def launch(self) -> None:
        _, agents = self.shape
        port = free_ports(agents + 1)
        # Few completed tasks keep the samples cheap.
        master = self.define("master-1", port, "--max-completed-tasks-per-framework=8")
        for number in range(1, agents + 1):
            resources = f"--resources=cpus:{CPUS // agents};mem:4096"
            self.define(f"agent-{number}", port + number, f"--master={master['address']}", resources)
        for name in (*self.masters, *self.agents):
            self.start(name)
        wait("the agents", lambda: all(map(self.has_stored_id, self.agents)))


@contextlib.contextmanager
def cluster_of(mesolith: str, agents: int) -> Iterator[User]:
    with EqualAgents(mesolith, 1, agents) as cluster:
        yield User(cluster)


@contextlib.contextmanager
def competing(mesolith: str, mix: str) -> Iterator[User]:
    agents, tenants = MIXES[mix]
    with cluster_of(mesolith, agents) as user, contextlib.ExitStack() as frameworks:
        for tenant in tenants:
            command = f"sleep {tenant.seconds}"
            flags = [tenant.name, "--detach", f"--role={tenant.role}", f"--cpus={tenant.cpus}", "--mem=32", *tenant.flags]
            if tenant.name == "framework":
                client = Client(user.cluster.addresses(), role=tenant.role)
                for index in range(FRAMEWORK_TASKS):
                    client.run(str(index), command, cpus=tenant.cpus, mem=32, name=tenant.name)
                frameworks.enter_context(client)
            elif tenant.name == "service":
                user.run("service", "run", *flags, f"--instances={CPUS // len(tenants)}", "--", command)
            elif tenant.gang > 1:
                user.run("job", "run", *flags, "--gang", f"--count={tenant.gang}", "--overlap=allow", "--", command)
                url = f"{user.cluster.addresses()[0]}/api/workloads/jobs/{tenant.name}/start"
                # One at a time, a busy host would finish them almost as fast.
                with ThreadPoolExecutor(20) as pool:
                    assert {status for status, _ in pool.map(http, [url] * GANGS, ["POST"] * GANGS)} == {200}
            else:
                user.run("job", "run", *flags, "--count=5000", "--", command)
            wait("the first tasks", lambda: tasks(user))
        yield user


def tasks(user: User) -> list[dict]:
    frameworks = json.loads(http(f"{user.cluster.addresses()[0]}/frameworks")[1])["frameworks"]
    known = (task for framework in frameworks for task in framework["tasks"])
    return [task for task in known if task["state"] in ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING")]


def measure(user: User, seconds: int) -> dict[str, float]:
    """Returns the mean CPUs of each tenant's tasks."""
    cpus, samples, end = Counter(), 0, time.monotonic() + seconds
    while time.monotonic() < end:
        for task in tasks(user):
            cpus[task["name"].removeprefix("ChronosTask:")] += task["resources"]["cpus"]
        samples += 1
        time.sleep(SAMPLE_SECONDS)
    return {name: total / samples for name, total in cpus.items()}


def is_fair(mix: str, cpus: dict[str, float]) -> bool:
    """Prints the shares. Each may fall short of the fair one by a task or a gang, but not by half."""
    _, tenants = MIXES[mix]
    fair = CPUS / len(tenants)
    shares = {tenant.name: round(cpus.get(tenant.name, 0), 1) for tenant in tenants}
    print(f"  {mix}: {shares}, of {fair:g} CPUs each", flush=True)
    return all(shares[tenant.name] >= max(fair - tenant.cpus * tenant.gang, fair / 2) for tenant in tenants)


def check_quota(user: User) -> None:
    """The offer of one agent exhausts the limit."""
    config = {"role": "team", "limits": {"cpus": {"value": 3}, "mem": {"value": 1024}}}
    call = {"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [config]}}
    assert http(f"{user.cluster.addresses()[0]}/api/v1", "POST", call, **{"Content-Type": "application/json"})[0] == 200
    user.run("service", "run", "web", "--role=team", "--instances=3", "--cpus=1", "--mem=32", "--", "sleep 600")
    assert len({task["slave_id"] for task in tasks(user)}) == 3
    warning = user.run("job", "run", "large", "--role=team", "--cpus=4", "--dry-run", "--", "true").stderr
    assert "the quota of role 'team' allows 3" in warning, warning
