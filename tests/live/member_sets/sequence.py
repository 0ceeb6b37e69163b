"""A generated sequence: two or three steps that overlap, and then an operator who ends what blocks them."""

import contextlib
import signal
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from random import Random

from cluster import kill
from contract import operations
from daemons import wait
from managed import Host

from .client import Client
from .shutdown import boot, shut_down
from .store import Store, poll

# A failure after a planned stop can cost the quorum, so these come first.
FAULTS = ["unhealthy", "refusal"]
PLANNED = ["good_release", "bad_release", "drain", "drain", "shutdown", "shutdown", "move"]
# How long a sequence waits for a stop that may be blocked.
STOP_SECONDS = 8


def generate(random: Random, excluded: list[str]) -> list[str]:
    first = [random.choice(FAULTS)] if random.random() < 0.4 else []
    planned = random.sample([it for it in PLANNED if it not in excluded], random.randint(2, 3) - len(first))
    if len(planned) > 1 and random.random() < 0.35:
        planned[random.randrange(1, len(planned))] = "killed_leader"
    return first + planned


class Sequence:
    def __init__(self, store: Store, client: Client, random: Random) -> None:
        self.store, self.client, self.random, self.hosts = store, client, random, store.hosts
        self.members = store.members()
        # Each step takes another host.
        self.unused = random.sample([it.host for it in self.members], store.size)
        self.repairs = contextlib.ExitStack()
        self.pool = ThreadPoolExecutor()
        self.reboots: list[Future] = []
        self.moved: list[Host] = []

    def admin(self, *words: str) -> None:
        """Repeats a command while there is no leader."""

        def attempt() -> bool:
            operations(self.hosts)
            result = self.hosts.cli(*words, check=False)
            assert result.returncode == 0 or "leader" in result.stderr, result
            return result.returncode == 0

        poll(" ".join(words), attempt)

    def unhealthy(self) -> None:
        pid = self.random.choice(self.members).pid
        kill(pid, signal.SIGSTOP)
        self.repairs.callback(lambda: [kill(pid, signal.SIGCONT) for it in self.store.members() if it.pid == pid])
        poll("the health check", lambda: self.store.summary()["unhealthy"])
        # If it was etcd's leader, the checks of the others have failed too.
        self.client.await_write()
        poll("the others", lambda: self.store.summary()["serving"] == self.store.size - 1)

    def refusal(self) -> None:
        member = self.random.choice(self.members)
        file = Path(f"/proc/{member.pid}/root/dev/shm/hold")
        file.touch()

        def release() -> None:
            assert member in self.store.members() or any(it.done() and it.result() for it in self.reboots), "a refusal was ignored"
            file.unlink(missing_ok=True)

        self.repairs.callback(release)

    def good_release(self) -> None:
        self.store.release, self.store.is_bad = self.store.release + 1, False
        self.store.submit()

    def bad_release(self) -> None:
        self.store.is_bad = True
        self.store.submit()

    def drain(self) -> None:
        name = self.unused.pop().name
        self.admin("agent", "drain", name, "--stop-services")
        self.repairs.callback(self.admin, "agent", "reactivate", name)

    def move(self) -> None:
        self.moved.append(self.unused.pop())
        self.store.start_operation(["node", "drain", self.moved[-1].name], self.hosts.administrator())

    def shutdown(self) -> None:
        def reboot(host: Host) -> str | None:
            cause = shut_down(host)
            boot(host)
            return cause

        self.reboots.append(self.pool.submit(reboot, self.unused.pop()))

    def killed_leader(self) -> None:
        def leader() -> int | None:
            with contextlib.suppress(AssertionError, StopIteration):
                return self.hosts.leader().daemon("master")
            return None

        kill(poll("a leader", leader))

    def run(self, steps: list[str]) -> list[str]:
        """Returns the causes of the shutdowns that have stopped waiting. Each may take down a further member."""
        store, client = self.store, self.client
        client.fewest = store.size
        with self.pool:
            with self.repairs:
                for step in steps:
                    getattr(self, step)()
                    time.sleep(self.random.uniform(0, 1.5))
                deadline = time.monotonic() + STOP_SECONDS
                wait("a stop", lambda: client.fewest < store.size or time.monotonic() > deadline)
                time.sleep(self.random.uniform(1, 4))
            if store.is_bad:
                store.is_bad = False
                store.submit()
            forced = [cause for reboot in self.reboots if (cause := reboot.result())]
        poll("the operations", lambda: all(it["state"] != "running" for it in operations(self.hosts)))
        store.await_all()
        for host in self.moved:
            assert all(it.host is not host for it in store.members()), operations(self.hosts)[:3]
            self.admin("agent", "reactivate", host.name)
        assert client.fewest >= store.size - 1 - len(forced), f"only {client.fewest} members ran"
        client.await_write()
        return forced
