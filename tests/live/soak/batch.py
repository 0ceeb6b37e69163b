"""Each team's array and a pymesos framework compete for all free CPUs. Each task ends by appending to a ledger."""

import contextlib
import json
import statistics
import threading
from collections import Counter
from collections.abc import Iterator

from client import Client
from daemons import wait
from data_loss.site import Site

CPUS, SECONDS = 1.5, 15
FRAMEWORK = "py"
# More than all hosts can run.
QUEUED_TASKS = 30
# The part of an equal share that each must get. The framework also loses time when it looks for a new leader.
SHARE_MIN = 0.75


class Batch:
    def __init__(self, teams: list[Site]) -> None:
        self.teams, site = teams, teams[0]
        self.ledgers = site.hosts.directory / "ledgers"
        for team in teams:
            (directory := self.ledgers / team.namespace).mkdir(parents=True)
            site.admin("namespace", "share", team.namespace, directory)
            flags = ["--image=plain", f"--cpus={CPUS}", "--mem=32", "--count=100000", "--retries=20", f"--mount={directory}:/ledger"]
            command = f"sleep {SECONDS}; echo $MESOLITH_JOB_INDEX >>/ledger/ended"
            team.member("job", "run", f"{team.namespace}.array", *flags, "--retry-delay=1s", "--detach", "--", command)
            team.member("job", "pause", f"{team.namespace}.array")
        (self.ledgers / FRAMEWORK).mkdir()
        credential = json.loads(site.admin("framework", "create", FRAMEWORK, "--user=root", "--allow-plaintext"))
        masters = [it.address for it in site.hosts.masters()]
        self.client = Client(masters, role=FRAMEWORK, capabilities=("PARTITION_AWARE", "MULTI_ROLE"), **credential)

    def ended(self, tenant: str) -> Counter:
        return Counter((self.ledgers / tenant / "ended").read_text().split())

    def array(self, team: Site) -> dict:
        status, text = team.hosts.request("GET", f"/api/workloads/runs/{team.namespace}.array/1")
        assert status == 200, text
        return json.loads(text)

    def feed(self, stop: threading.Event) -> None:
        while not stop.wait(3):
            for _ in range(QUEUED_TASKS - len(self.client.queue)):
                name = f"t{len(self.client.tasks)}"
                self.client.run(name, f"sleep {SECONDS}; echo {name} >>{self.ledgers}/{FRAMEWORK}/ended", cpus=CPUS, mem=32)
            self.client.reconcile()

    def is_idle(self) -> bool:
        self.client.reconcile()
        launched = [it for it in self.client.tasks.values() if it.launch_sent]
        return all(it.ended for it in launched) and not any(self.array(it)["running"] for it in self.teams)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        stop = threading.Event()
        feeder = threading.Thread(target=self.feed, args=[stop], daemon=True)
        feeder.start()
        try:
            for team in self.teams:
                team.member("job", "unpause", f"{team.namespace}.array")
            yield
        finally:
            stop.set()
        feeder.join()
        with self.client.changed:
            self.client.queue.clear()
        for team in self.teams:
            team.member("job", "pause", f"{team.namespace}.array")
        wait("the last tasks", self.is_idle)

    def check(self) -> dict[str, int]:
        """Checks each reported success and the shares, and returns the numbers of completed tasks."""
        ended = self.ended(FRAMEWORK)
        assert max(ended.values()) == 1, f"tasks ran twice: {ended.most_common(5)}"
        finished = {name for name, it in self.client.tasks.items() if it.state == "TASK_FINISHED"}
        assert finished <= set(ended), f"false successes: {finished - set(ended)}"
        counts = {FRAMEWORK: len(ended)}
        for team in self.teams:
            run, ended = self.array(team), self.ended(team.namespace)
            assert 0 < run["succeeded"] <= len(ended) and not run["failed"], (len(ended), run)
            counts[team.namespace] = ended.total()
        assert min(counts.values()) >= SHARE_MIN * statistics.mean(counts.values()), f"unfair shares: {counts}"
        return counts
