"""Runs as many Dask workers as Dask's scheduler has work for, as the tasks of a framework."""

import logging
import math
import os
import secrets
import sys
import threading
import time
from dataclasses import dataclass

from distributed import Client
from mesolith import Drain, Framework, Offer, State, Status, Task

IMAGE = os.environ["WORKER_IMAGE"]
CPUS, MEM, WORKERS_MAX = float(os.environ["WORKER_CPUS"]), int(os.environ["WORKER_MEM"]), int(os.environ["WORKERS_MAX"])
IDLE_SECONDS = float(os.environ["IDLE_SECONDS"])
# Shares change only when tasks end, so a worker returns its resources after this time even if it has work.
LIFETIME_SECONDS = float(os.environ["LIFETIME_SECONDS"])
FAILURE_PAUSE_SECONDS = 10

log = logging.getLogger("scaler")


@dataclass
class Worker:
    address: str
    # Whether it has stopped starting computations.
    is_closing: bool
    # Whether Dask has no work for it, and no need for its memory.
    is_spare: bool


def survey(dask_scheduler) -> tuple[str, int, dict[str, Worker]]:
    """Runs in Dask's scheduler. Returns its address, the number of workers that it needs, and those that it has."""
    # Dask would log each call of this function.
    logging.getLogger("distributed.worker").setLevel(logging.WARNING)
    spare = dask_scheduler.workers_to_close()
    workers = {
        it.name: Worker(address, it.status.name == "closing_gracefully", address in spare) for address, it in dask_scheduler.workers.items()
    }
    return dask_scheduler.address, dask_scheduler.adaptive_target(), workers


class Scaler:
    """The framework's thread runs the callbacks, and the main thread `adapt`, which waits for Dask."""

    def __init__(self, framework: Framework, client: Client) -> None:
        self.framework, self.client = framework, client
        self.address, self.target, self.paused_until, self.needs_offers = "", 0, 0.0, False
        # The names of the workers that are to be retired.
        self.leaving: set[str] = set()
        # For each worker, when it joined and when Dask last needed it.
        self.joined: dict[str, float] = {}
        self.needed: dict[str, float] = {}

    def needs_worker(self) -> bool:
        staying = sum(it.name not in self.leaving and it.state is not State.UNREACHABLE for it in self.framework.active())
        return staying < self.target and time.monotonic() >= self.paused_until

    def on_offers(self, offers: list[Offer]) -> None:
        # One worker for each offer lets the allocator choose the team with the lowest share for the next.
        for offer in offers:
            name = f"worker-{secrets.token_hex(4)}"
            flags = [f"--name={name}", f"--nthreads={math.ceil(CPUS)}", f"--memory-limit={MEM}MiB", "--death-timeout=60"]
            task = Task(name, ["dask", "worker", self.address, "--no-nanny", "--no-dashboard", *flags], image=IMAGE, cpus=CPUS, mem=MEM)
            if self.needs_worker() and offer.fits(task):
                # Workers are interchangeable, so it does not matter which have run before.
                offer.launch(task, again=True)
                offer.refuse_seconds = 0

    def on_update(self, status: Status) -> None:
        log.info("%s %s %s", status.name, status.state, status.message)
        if status.state in (State.FAILED, State.ERROR):
            self.paused_until = time.monotonic() + FAILURE_PAUSE_SECONDS

    def on_drain(self, drain: Drain) -> bool:
        self.leaving.update(it.name for it in drain.tasks)
        return not drain.tasks

    def adapt(self) -> None:
        self.address, target, workers = self.client.run_on_scheduler(survey)
        self.target, now = min(target, WORKERS_MAX), time.monotonic()
        launched = {it.name for it in self.framework.active() if it.state is not State.UNREACHABLE}
        workers = {name: it for name, it in workers.items() if name in launched}
        self.leaving.intersection_update(launched)
        self.joined = {name: self.joined.get(name, now) for name in workers}
        self.needed = {name: self.needed.get(name, now) if it.is_spare else now for name, it in workers.items()}
        self.leaving.update(name for name, it in workers.items() if it.is_closing or now - self.needed[name] > IDLE_SECONDS)
        staying = [name for name in workers if name not in self.leaving]
        # Old workers are replaced one at a time.
        if len(staying) == len(launched) > 1 and now - self.joined[oldest := min(staying, key=self.joined.get)] > LIFETIME_SECONDS:
            self.leaving.add(oldest)

        needed_offers, self.needs_offers = self.needs_offers, self.needs_worker()
        if not self.needs_offers:
            self.framework.suppress()
        elif not needed_offers:
            self.framework.revive()

        # A busy worker keeps working until another can take its results.
        for name, worker in workers.items():
            if name in self.leaving and (staying or worker.is_spare or not self.target):
                self.retire(worker)

    def retire(self, worker: Worker) -> None:
        """Takes the next step. Dask's own retirement would abandon the running computations, and repeat them elsewhere."""
        if not worker.is_closing:
            self.client.retire_workers([worker.address], close_workers=False, remove=False)
            return
        running = self.client.run(lambda dask_worker: len(dask_worker.active_keys), workers=[worker.address], on_error="ignore")
        if running.get(worker.address) == 0:
            self.client.retire_workers([worker.address], close_workers=True)


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
    framework = Framework("dask")
    scaler = Scaler(framework, Client("scheduler:8786", timeout=120))
    thread = threading.Thread(target=framework.run, args=(scaler.on_offers, scaler.on_update, scaler.on_drain), daemon=True)
    thread.start()
    while thread.is_alive():
        scaler.adapt()
        time.sleep(1)
    sys.exit(1)


if __name__ == "__main__":
    main()
