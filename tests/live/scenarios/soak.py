"""Two teams run databases and arrays beside a Mesos framework on five managed hosts, while faults and operations arrive.
The first also runs etcd. A third has a database that fails over, a service that scales with its load, and an array that borrows
idle CPUs. A fourth runs its own framework.

Ledgers outside the cluster check that no acknowledged write is lost unreported, no volume has two writers, no framework's task starts
twice, and the shares are fair.
The hosts must retain no more after the second half than after the first. `SOAK_MINUTES` is the duration, by default 60.
"""

import contextlib
import itertools
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

from cluster import reap
from daemons import wait
from data_loss.ledger import Ledger
from data_loss.site import WEB, Site, hosts_with
from docker_run.images import save_all
from member_sets.shutdown import start_site
from soak import failover, leaks, scaling
from soak.batch import Batch
from soak.faults import FAULTS, OPERATIONS, drain, fail_over, rotate_ca
from soak.ledger import RECOVERY_SECONDS, SoakLedger
from soak.machines import own_disks
from soak.store import MEMBERS, ReplicatedStore
from soak.team_framework import TeamFramework
from soak.writers import single_writers

from scenarios.backups_proof import SERVICES

DATABASES = 5
# A master caches its open segment. One of the default size would still be growing after the first half.
JOURNAL = dict.fromkeys(["MESOLITH_JOURNAL_SEGMENT_BYTES", "MESOLITH_JOURNAL_SNAPSHOT_BYTES"], str(1 << 20))
# Its reservations are lent. A drain would be rejected if a replica had to move to a host that is full of batch work.
IDLE = {"image": "plain", "command": "sleep 86400", "stop_grace_period": "0s"}
IDLE["deploy"] = {"mode": "global", "resources": {"reservations": {"cpus": "3"}}}


def deploy(team: Site, database: str) -> Ledger:
    name, project = f"{team.namespace}.example.org", f"{team.namespace}-bank"
    (team.hosts.directory / project).mkdir()
    (team.hosts.directory / project / "password").write_text("secret")
    services = {database: SERVICES[database], "web": WEB | {"x-mesolith": {"ingress": name}}}
    team.up(project, services, [database, "sqlite"], secrets={"password": {"file": "password"}})
    return team.ledger(database, "sqlite", name=name, kind=SoakLedger)


def deploy_guest(team: Site) -> Ledger:
    name = f"{team.namespace}.example.org"
    web = WEB | {"x-mesolith": {"ingress": name, "failover": {"max_loss": f"{failover.MAX_LOSS_SECONDS}s"}}}
    team.up(f"{team.namespace}-bank", {"web": web, "front": scaling.SERVICE, "idle": IDLE}, ["sqlite"])
    return team.ledger("sqlite", name=name, kind=failover.LossyLedger)


def rounds(rng: Random) -> Iterator[tuple[Callable | None, Callable | None]]:
    """Yields each operation and each fault, alone and in every pair, before it repeats any."""
    pairs = list(itertools.product([None, *OPERATIONS], [None, *FAULTS]))[1:]
    while True:
        yield from rng.sample(pairs, len(pairs))


def succeed(site: Site, *words: str) -> None:
    """Repeats a command while the cluster recovers."""
    deadline = time.monotonic() + RECOVERY_SECONDS
    while (result := site.admin(*words, check=False)).returncode:
        assert time.monotonic() < deadline, result
        time.sleep(2)


def play(site: Site, operation: Callable | None, fault: Callable | None, rng: Random) -> None:
    """An operation may fail beside a fault, and must succeed once that has ended."""
    with ThreadPoolExecutor() as pool:
        if operation:
            site.step(" ".join(words := operation(site, rng)))
            command = pool.submit(site.admin, *words, check=False)
            time.sleep(rng.uniform(0, 3))
        if fault:
            with fault(site, rng) as description:
                site.step(f"{description} for {(seconds := rng.choice(FAULTS[fault]))} s")
                time.sleep(seconds)
    if operation and (result := command.result()).returncode:
        assert fault, result
        site.step(f"it has failed: {result.stderr.splitlines()[-1]}")
        succeed(site, *words)
    if operation is drain:
        succeed(site, "agent", "reactivate", words[-1])
    await_agents(site)
    if operation is rotate_ca:
        shutil.copy(site.members[0].work_dir / "node/ca.pem", site.environment["LIBPROCESS_SSL_CA_FILE"])


def await_agents(site: Site) -> None:
    def are_active() -> bool:
        time.sleep(1)
        assert all(it.check_alive() for it in site.members)
        return site.admin("agent", "list", check=False).stdout.count(" ACTIVE ") == len(site.members)

    wait("all agents", are_active, RECOVERY_SECONDS)


def await_commits(team: Site, ledger: Ledger) -> None:
    """Prints the application's logs after a failure, because the hosts' disks are not kept."""
    try:
        ledger.await_commits()
    except AssertionError:
        logs = team.compose(f"{team.namespace}-bank", "logs", "--tail=40", check=False)
        print(ledger.acknowledged, logs.stdout, logs.stderr)
        raise


@contextlib.contextmanager
def diagnosis(site: Site) -> Iterator[None]:
    """Prints the cluster's state after a failure, while its daemons still run."""
    try:
        yield
    except Exception:
        for command in ("conditions", "operation list --all", "service list", "agent list", "backup status"):
            with contextlib.suppress(subprocess.TimeoutExpired):
                result = site.admin(*command.split(), check=False, timeout=60)
                print(f"$ mesolith {command}\n{result.stdout}{result.stderr}", flush=True)
        raise


def run_half(ledgers: dict[Site, Ledger], batch: Batch, others: list[ReplicatedStore | TeamFramework], schedule: Iterator,
             rng: Random) -> None:
    """Ends with idle hosts."""
    site, end = next(iter(ledgers)), time.monotonic() + float(os.environ.get("SOAK_MINUTES", "60")) * 30

    def await_recovery() -> None:
        for team, ledger in ledgers.items():
            await_commits(team, ledger)
        for other in others:
            other.await_recovery()
        # This process adopts the orphans of all hosts.
        reap()

    with contextlib.ExitStack() as loads:
        loads.enter_context(single_writers(DATABASES + MEMBERS))
        for team, ledger in ledgers.items():
            team.compose(f"{team.namespace}-bank", "start")
            loads.enter_context(ledger.load())
        for other in (*others, batch):
            loads.enter_context(other.load())
        loads.enter_context(scaling.visitors(site))
        failover.await_protection(site)
        fail_over(site)
        await_agents(site)
        await_recovery()
        for count in itertools.count():
            if count and time.monotonic() > end:
                break
            # Each round has its own generator, because some choices depend on the placement.
            play(site, *next(schedule), Random(rng.random()))
            await_recovery()
    for team, ledger in ledgers.items():
        site.step(f"{team.namespace} has {ledger.check(ledger.acknowledged, ledger.acknowledged)}")
        if isinstance(ledger, failover.LossyLedger):
            ledger.check_losses(site)
        team.compose(f"{team.namespace}-bank", "stop")


def run(mesolith: str, rng: Random) -> None:
    with hosts_with(mesolith, 5, "postgres", "mariadb", "site", "etcd") as hosts, own_disks(hosts):
        save_all(hosts.registry)
        hosts.environment |= JOURNAL
        site = start_site(hosts)
        site.timeout = RECOVERY_SECONDS
        other, guest, lab = site.add_team("other", "bob"), site.add_team("guest", "eve"), site.add_team("lab", "lea")
        site.admin("backup", "enable", hosts.directory / "repository")
        ledgers = {site: deploy(site, "postgres"), other: deploy(other, "mariadb"), guest: deploy_guest(guest)}
        store, batch, schedule = ReplicatedStore(site), Batch([site, other], guest), rounds(Random(rng.random()))
        with batch.client, diagnosis(site):
            run_half(ledgers, batch, [store, TeamFramework(lab, "first")], schedule, rng)
            footprint = leaks.baseline(hosts)
            run_half(ledgers, batch, [store, TeamFramework(lab, "second")], schedule, rng)
        try:
            leaks.check(hosts, footprint)
        finally:
            for host in hosts.masters():
                host.stop()
                site.admin("replay", "verify", host.work_dir / "master", env=hosts.environment)
