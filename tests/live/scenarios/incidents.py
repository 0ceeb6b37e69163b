"""Generated incidents are noticed, notified and explained, and planned work is neither.

`INCIDENT_SEEDS` is `FIRST-LAST` or a list, and `INCIDENT_JOBS` the number of applications at a time. Each run prints one line, and
the report of a wrong diagnosis, or with `INCIDENT_REPORTS` every report. `QUIET_MINUTES` is the duration of `incidents-quiet`.
"""

import contextlib
import json
import os
import subprocess
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from random import Random

from cluster import reap
from daemons import wait
from diagnosis import harmless, program
from diagnosis.application import ADMINISTRATOR, BYSTANDERS, DATABASE_HOST, OWNER, PEOPLE, VIEWER, Application
from diagnosis.faults import FAULTS, OF_HOSTS, REPEATABLE, Cause, failed_parent
from diagnosis.users import Users
from managed import GATEWAY, Hosts
from soak.machines import own_disks

from scenarios.outages import Receiver, receiver

FAULT_SECONDS, OUTAGE_SECONDS, NAMED_SHARE = 50, 30, 0.9
# The time of good requests before a fault. A change that is followed by a failure at once has not shown that it is harmless.
CALM_SECONDS = (8, 30)
# The pause before a fault is repeated. It lets the first outage end.
REPEAT_SECONDS = 70
# The cause must be among this many lines of a report.
LEADING_LINES = 5
# What a drain does cause.
PLANNED = ("evacuated", "waiting")
# These have notifications of their own.
RISKS = ("backups-off", "certificate-expiring")


@dataclass
class Result:
    is_outage: bool
    # Whether the site itself was scaled to 0. That is planned work, which must have a condition but no notification.
    is_planned: bool
    has_condition: bool
    notifications: int
    is_named: bool
    is_unjust: bool


@dataclass
class Cluster:
    hosts: Hosts
    tokens: dict[str, str]
    receiver: Receiver

    @contextlib.contextmanager
    def application(self, namespace: str, rng: Random) -> Iterator[tuple[Application, Users]]:
        application = Application(self.hosts, self.tokens, namespace, rng)
        try:
            application.create()
            with Users(self.hosts.all[0].ip, application.domain) as users:
                wait(f"the site of {namespace}", lambda: users.have_succeeded(3))
                yield application, users
        finally:
            application.remove()

    def is_calm(self) -> bool:
        """Returns whether no host has a condition, not even one that is clearing."""
        conditions = json.loads(self.hosts.cli("conditions", "--all", "--json"))
        return not [each for each in conditions if each["kind"] == "host" and each["state"] != "ended"]


@contextlib.contextmanager
def cluster_of(mesolith: str) -> Iterator[Cluster]:
    with Hosts(mesolith, 4) as hosts, own_disks(hosts), receiver(GATEWAY) as server:
        program.save(hosts.registry)
        first, *others = hosts
        resources = "--agent-flag=--resources=cpus:16;mem:8192;disk:8192"
        first.init(resources)
        for host in others:
            host.join(hosts.token(), resources)
        hosts.cli("admin", "add", ADMINISTRATOR)
        hosts.cli("webhook", "allow", GATEWAY)
        hosts.cli("webhook", "set", "outages", f"{server.url}/json", "--on=outage-began", "--on=outage-ended")
        yield Cluster(hosts, {person: hosts.cli("token", "create", person).strip() for person in PEOPLE}, server)


def blames_wrongly(report: dict, cause: Cause) -> bool:
    """Returns whether a problem is attributed to another person or host than the fault's."""
    bystanders = (*BYSTANDERS, ADMINISTRATOR)
    blamed = [each for each in report["incidents"] if each["principal"] in bystanders]
    for root in report["causes"]:
        if root["principal"] in bystanders or root["object"] == "host" and root["name"] != cause.name:
            blamed += root.get("consequences", [])
    return any(each["kind"] not in PLANNED for each in blamed)


def ask(application: Application, cause: Cause, rng: Random) -> tuple[dict, str]:
    """Returns the report that a member or an administrator gets, also as text."""
    person = rng.choice([OWNER, VIEWER, ADMINISTRATOR])
    name = cause.question or rng.choice([application.id("web"), f"{application.namespace}/shop"])
    report = json.loads(application.run(person, "why", name, "--json"))
    names = {each["name"] for cause in report["causes"] for each in [cause, *cause.get("consequences", [])] if each["object"] != "host"}
    assert all(name.lstrip("/").startswith((f"{application.namespace}/", f"{application.namespace}.")) for name in names), names
    return report, application.run(person, "why", name)


def precede(application: Application, users: Users, fault: Callable, rng: Random) -> str:
    """Lets the same fault or another occur shortly before, or lets a job of the team fail at the same time."""
    earlier = rng.choice([None, failed_parent, fault, rng.choice(REPEATABLE)])
    if earlier not in REPEATABLE and (earlier is not failed_parent or fault is failed_parent):
        return "alone"
    with earlier(application, rng, users):
        time.sleep(0 if earlier is failed_parent else OUTAGE_SECONDS)
    wait("the recovery", lambda: users.have_succeeded(3))
    time.sleep(0 if earlier is failed_parent else REPEAT_SECONDS)
    return f"after {earlier.__name__}"


def play(cluster: Cluster, seed: int, *, is_alone: bool) -> Result:
    rng = Random(seed)
    fault, is_afterwards = rng.choice(FAULTS), rng.random() < 0.5
    with cluster.application(f"team{seed}", rng) as (application, users):
        changes = [precede(application, users, fault, Random(-seed))]
        changes += [harmless.change(application, rng, is_alone=is_alone, is_detached=False) for _ in range(rng.choice([1, 2]))]
        time.sleep(rng.uniform(*CALM_SECONDS))
        wait("good requests", lambda: users.have_succeeded(CALM_SECONDS[0]))
        began, position = time.time(), len(cluster.receiver.outages())
        with fault(application, rng, users) as cause:
            end = time.time() + FAULT_SECONDS
            time.sleep(rng.uniform(5, FAULT_SECONDS / 2))
            changes.append("then " + harmless.change(application, rng, is_alone=is_alone, is_detached=True))
            time.sleep(max(end - time.time(), 0))
            current = json.loads(application.hosts.cli("conditions", "--json"))
            asked = None if is_afterwards else ask(application, cause, rng)
        if not asked:
            wait("the recovery", lambda: users.have_succeeded(3))
        report, text = asked or ask(application, cause, rng)
        seconds = users.outage_seconds(began)

    def concerns(problem: dict) -> bool:
        return problem["object"].lstrip("/").startswith((f"team{seed}/", f"team{seed}.")) or is_alone and problem["object"] == DATABASE_HOST

    outages = [each["outage"] for each in cluster.receiver.outages()[position:] if each["kind"] == "outage-began"]
    notified = [outage for outage in outages if any(concerns(each) and each["code"] not in RISKS for each in outage["problems"])]
    result = Result(
        is_outage=seconds >= OUTAGE_SECONDS,
        is_planned=(cause.name, cause.kinds) == (application.id("web"), ("scaled",)),
        has_condition=any(concerns(each) and each["state"] == "open" and each["code"] not in RISKS for each in current),
        notifications=len(notified),
        is_named=bool(report["causes"]) and cause.is_among(text.splitlines()[2:][:LEADING_LINES], report["causes"][0]),
        is_unjust=blames_wrongly(report, cause),
    )
    when = "afterwards" if is_afterwards else "meanwhile"
    summary = f"seed {seed}: {fault.__name__} in {application}; {', '.join(changes)}; asked {when}: {seconds:.0f} s down"
    details = f"\nexpected {cause}\n{text}" if not result.is_named or result.is_unjust or "INCIDENT_REPORTS" in os.environ else ""
    print(f"{summary}, {result}{details}", flush=True)
    return result


def attempt(cluster: Cluster, seed: int, *, is_alone: bool) -> Result | None:
    """Plays a seed. An error is printed, so that the other seeds still have results."""
    try:
        return play(cluster, seed, is_alone=is_alone)
    except (AssertionError, OSError, subprocess.SubprocessError):
        print(f"seed {seed}: not completed\n{traceback.format_exc()}", flush=True)
        return None


def seeds(rng: Random) -> list[int]:
    first = rng.randrange(1 << 20)
    ranges = [part.split("-") for part in os.environ.get("INCIDENT_SEEDS", f"{first}-{first + 99}").split(",")]
    return [seed for bounds in ranges for seed in range(int(bounds[0]), int(bounds[-1]) + 1)]


def run(mesolith: str, rng: Random) -> None:
    chosen, jobs = seeds(rng), int(os.environ.get("INCIDENT_JOBS", "3"))
    alone = [seed for seed in chosen if jobs == 1 or Random(seed).choice(FAULTS) in OF_HOSTS]
    with cluster_of(mesolith) as cluster:
        with ThreadPoolExecutor(jobs) as pool:
            played = list(pool.map(lambda seed: attempt(cluster, seed, is_alone=False), [seed for seed in chosen if seed not in alone]))
        for seed in alone:
            # This process adopts the orphans of all hosts.
            reap()
            wait("the hosts to recover", cluster.is_calm, 1200)
            played.append(attempt(cluster, seed, is_alone=True))
        score([result for result in played if result], len(chosen))


def score(results: list[Result], count: int) -> None:
    """Fails within the cluster's block, which then keeps the journal and the logs."""
    outages = [result for result in results if result.is_outage and not result.is_planned]
    planned = [result for result in results if result.is_planned]
    quiet = sum(result.has_condition and not result.notifications for result in planned)
    noticed = sum(result.has_condition and result.notifications > 0 for result in outages)
    named, unjust = sum(result.is_named for result in results), sum(result.is_unjust for result in results)
    print(f"outages of {OUTAGE_SECONDS} s with a condition and a notification: {noticed} of {len(outages)}")
    print(f"sites that were scaled to 0, with a condition and no notification: {quiet} of {len(planned)}")
    print(f"outages with several notifications: {sum(result.notifications > 1 for result in outages)}")
    print(f"`why` shows the injected cause in its first {LEADING_LINES} lines: {named} of {len(results)}")
    print(f"it blames another person or host: {unjust} of {len(results)}")
    assert len(results) == count, f"{count - len(results)} seeds were not completed"
    assert noticed == len(outages) and quiet == len(planned) and named >= NAMED_SHARE * len(results) and not unjust


def run_quiet(mesolith: str, rng: Random) -> None:
    with cluster_of(mesolith) as cluster, cluster.application("quiet", rng) as (application, users):
        began, count = time.time(), 0
        while time.time() < began + 60 * float(os.environ.get("QUIET_MINUTES", "60")):
            rng.choice([harmless.update, harmless.drain])(application, rng.choice(BYSTANDERS), rng, is_detached=False)
            count += 1
            time.sleep(rng.uniform(0, OUTAGE_SECONDS))
            reap()
        time.sleep(OUTAGE_SECONDS)
        notifications = [each for each in cluster.receiver.outages() if each["outage"]["problems"][0]["code"] not in RISKS]
        print(f"{count} releases and drains of {application}: {len(notifications)} notifications, {users.outage_seconds(began):.0f} s down")
        assert not notifications, notifications
