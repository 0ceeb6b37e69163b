"""Each team's array and a pymesos framework compete for all free CPUs, and a preemptible array borrows idle ones.

Each task ends by appending to a ledger.
"""

import contextlib
import json
import statistics
import threading
import time
from collections import Counter
from collections.abc import Iterator

from contract import read
from daemons import wait
from data_loss.site import Site

from .framework import Framework

CPUS = 1.5
# Tasks of one duration would all end within the framework's response time, while its offers of spare memory are its share.
SECONDS = range(10, 21)
FRAMEWORK = "py"
# More than all hosts can run.
QUEUED_TASKS = 30
# The part of an equal share that each must get. The framework also loses time when it looks for a new leader.
SHARE_MIN = 0.75


def command(index: int | str, ledger: str) -> str:
    return f"sleep $(({SECONDS.start} + {index} * 7 % {len(SECONDS)})); echo {index} >>{ledger}/ended"


class Batch:
    def __init__(self, teams: list[Site], borrower: Site) -> None:
        self.teams, self.borrower, site = [*teams, borrower], borrower, teams[0]
        self.ledgers = site.hosts.shareable() / "ledgers"
        for team in self.teams:
            (directory := self.ledgers / team.namespace).mkdir(parents=True)
            site.admin("namespace", "share", team.namespace, directory)
            flags = ["--image=plain", f"--cpus={CPUS}", "--mem=32", "--count=100000", "--retries=20", f"--mount={directory}:/ledger"]
            flags += ["--preemptible", "--parallelism=4"] if team is borrower else []
            script = command("$MESOLITH_JOB_INDEX", "/ledger")
            team.member("job", "run", f"{team.namespace}.array", *flags, "--retry-delay=1s", "--detach", "--", script)
            # Only a run that has started can be paused.
            wait("the first task", lambda team=team: time.sleep(1) or self.array(team)["running"], team.timeout)
            team.member("job", "pause", f"{team.namespace}.array")
        (self.ledgers / FRAMEWORK).mkdir()
        credential = json.loads(site.admin("framework", "create", FRAMEWORK, "--user=root", "--allow-plaintext"))
        masters = [it.address for it in site.hosts.masters()]
        self.client = Framework(masters, FRAMEWORK, **credential)

    def ended(self, tenant: str) -> Counter:
        ledger = self.ledgers / tenant / "ended"
        return Counter(ledger.read_text().split() if ledger.exists() else [])

    def counts(self) -> dict[str, int]:
        return {it.name: self.ended(it.name).total() for it in sorted(self.ledgers.iterdir())}

    def borrowed_cpus(self) -> float:
        roles = json.loads(self.borrower.admin("role", "list", "--json"))
        return sum(it["resources"].get("cpus_revocable", 0) for it in roles if it["role"] == self.borrower.namespace)

    def array(self, team: Site) -> dict:
        return read(team.hosts, f"workloads/runs/{team.namespace}.array/1")

    def feed(self, stop: threading.Event) -> None:
        while not stop.wait(3):
            for _ in range(QUEUED_TASKS - len(self.client.queue)):
                index = len(self.client.tasks)
                self.client.run(str(index), command(index, f"{self.ledgers}/{FRAMEWORK}"), cpus=CPUS, mem=32)
            self.client.reconcile()

    def is_idle(self) -> bool:
        self.client.reconcile()
        # A task is unknown if a fault has lost its launch.
        launched = [it for it in self.client.tasks.values() if it.launch_sent and it.state != "TASK_UNKNOWN"]
        return all(it.ended for it in launched) and not any(self.array(it)["running"] for it in self.teams)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Checks the shares during the block, and afterwards each reported outcome."""
        stop = threading.Event()
        feeder = threading.Thread(target=self.feed, args=[stop], daemon=True)
        feeder.start()
        try:
            for team in self.teams:
                team.member("job", "unpause", f"{team.namespace}.array")
            # The first tenant has filled the idle cluster, and shares change only as tasks end.
            time.sleep(SECONDS.stop)
            before = self.counts()
            yield
            counts = {tenant: it - before[tenant] for tenant, it in self.counts().items()}
            self.teams[0].step(f"tasks: {counts}")
            wait("revocable CPUs", lambda: time.sleep(1) or self.borrowed_cpus(), self.borrower.timeout)
            assert counts.pop(self.borrower.namespace) > 0
            assert min(counts.values()) > SHARE_MIN * statistics.mean(counts.values()), f"unfair shares: {counts}"
        finally:
            stop.set()
        feeder.join()
        with self.client.changed:
            self.client.queue.clear()
        for team in self.teams:
            team.member("job", "pause", f"{team.namespace}.array")
        wait("the last tasks", lambda: time.sleep(1) or self.is_idle(), self.borrower.timeout)
        self.check()

    def check(self) -> None:
        ended = self.ended(FRAMEWORK)
        assert max(ended.values()) == 1, f"tasks ran twice: {ended.most_common(5)}"
        finished = {name for name, it in self.client.tasks.items() if it.state == "TASK_FINISHED"}
        assert finished <= set(ended), f"false successes: {finished - set(ended)}"
        denied = {it: state for it in ended if (state := self.client.tasks[it].state) in ("TASK_UNKNOWN", "TASK_DROPPED", "TASK_GONE")}
        assert not denied, f"these tasks have finished: {denied}"
        for team in self.teams:
            run, ended = self.array(team), self.ended(team.namespace)
            assert 0 < run["succeeded"] <= len(ended) and not run["failed"], (len(ended), run)
