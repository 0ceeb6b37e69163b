"""A team's framework on the Python library. Each task appends to a ledger outside the cluster when it starts, and when it ends."""

import contextlib
import itertools
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

from daemons import wait
from data_loss.site import Site

sys.path.append(str(Path(__file__).resolve().parents[3] / "protocol/python"))

from mesolith import Cluster, Framework, Offer, State, Status, Task

ACTIVE_MAX = 3
# A short task can pass its slot to the next one, and a long one meets the faults.
SECONDS = [0, 0, 15, 30]


class TeamFramework:
    """Never repeats a task that the cluster may have started. The library reuses only the name of a dropped one."""

    def __init__(self, team: Site, name: str) -> None:
        self.team, self.ledger = team, team.hosts.shareable() / name
        self.ledger.mkdir()
        team.admin("namespace", "share", team.namespace, self.ledger)
        # The first host always has the current CA.
        cluster = Cluster(ca=f"file://{team.members[0].work_dir}/node/ca.pem", environment=team.environment)
        self.framework = Framework(name, namespace=team.namespace, cluster=cluster)
        self.is_launching, self.outcome = True, Future()

    def next_task(self) -> Task:
        number = next(it for it in itertools.count() if str(it) not in self.framework.tasks)
        command = f"echo {number} >>/ledger/started; sleep {SECONDS[number % len(SECONDS)]}; echo {number} >>/ledger/ended"
        volume = {"host_path": str(self.ledger), "container_path": "/ledger", "mode": "RW"}
        container = {"type": "DOCKER", "docker": {"image": "plain"}, "volumes": [volume]}
        return Task(str(number), command, cpus=0.05, mem=32, info={"container": container})

    def has_work(self) -> bool:
        return self.is_launching and len(self.framework.active()) < ACTIVE_MAX

    def on_offers(self, offers: list[Offer]) -> None:
        for offer in offers:
            while self.has_work() and offer.fits(task := self.next_task()):
                offer.launch(task)
        if not self.has_work():
            self.framework.suppress()

    def on_update(self, status: Status) -> None:
        assert status.state is not State.ERROR, status.info
        if status.state.is_terminal:
            self.framework.revive()

    def run(self) -> None:
        try:
            self.outcome.set_result(self.framework.run(self.on_offers, self.on_update))
        except Exception as error:  # noqa: BLE001 - the scenario's thread raises it
            self.outcome.set_exception(error)

    def check_alive(self) -> bool:
        assert not self.outcome.done(), self.outcome.result()
        return True

    def named(self, *states: State) -> set[str]:
        return {it.name for it in list(self.framework.tasks.values()) if it.state in states}

    def await_recovery(self) -> None:
        """Waits until a further task has finished."""
        before = self.named(State.FINISHED)
        wait("a task of the team's framework", lambda: self.check_alive() and self.named(State.FINISHED) > before, self.team.timeout)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Launches tasks during the block. Afterwards it checks their outcomes, and removes the framework."""
        threading.Thread(target=self.run, daemon=True).start()
        try:
            self.await_recovery()
            yield
            self.is_launching = False
            wait("the framework's last tasks", lambda: self.check_alive() and not self.framework.active(), self.team.timeout)
            self.framework.teardown()
            self.outcome.result(self.team.timeout)
        except Exception as error:
            error.add_note(f"the active tasks of the team's framework: {self.framework.active()}")
            raise
        finally:
            self.framework.stop()
        self.check()

    def check(self) -> None:
        started, ended = (Counter((self.ledger / it).read_text().split()) for it in ("started", "ended"))
        states = Counter(it.state.name for it in self.framework.tasks.values())
        self.team.step(f"the team's framework has started {started.total()} tasks: {dict(states)}")
        assert max(started.values()) == 1, f"tasks started twice: {started.most_common(5)}"
        assert not (dropped := started.keys() - self.framework.tasks.keys()), f"dropped tasks have started: {dropped}"
        assert not (unfinished := self.named(State.FINISHED) - ended.keys()), f"false successes: {unfinished}"
        assert not (denied := self.named(State.UNKNOWN, State.GONE) & ended.keys()), f"these tasks have finished: {denied}"
