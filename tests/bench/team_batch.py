"""Compares arrays and a framework on a managed host with HyperQueue: default isolation, and 16 slots on both sides. Run it as root."""

import argparse
import sys
import time
from datetime import datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "protocol/python"))

from batch import SLOTS, hyperqueue
from mesolith import Cluster, Framework, Offer, State, Status, Task
from tenants.site import MASTER_PORT, Caller, site_of

# The site's agent has 8 CPUs.
CPUS, MEM = 8 / SLOTS, 32
NEEDS = ["--cpus", str(CPUS), "--mem", str(MEM)]


def arrays(caller: Caller, names: list[str], count: int, *flags: str) -> float:
    """Returns the tasks per second of arrays that compete for all slots, from the first submission to the last end."""
    size = count // len(names)
    paths, runs = [], []
    for name in names:
        number = caller.run("job", "run", name, "--detach", "--count", str(size), *NEEDS, *flags, "--", "true").stdout.strip()
        paths.append(f"runs/{name}/{number}")
    for path in paths:
        while not (run := caller.workloads("GET", path))["endedAt"]:
            time.sleep(1)
        assert run["succeeded"] == size, run
        runs.append(run)
    began, ended = min(run["due"] for run in runs), max(run["endedAt"] for run in runs)
    return size * len(names) / (datetime.fromisoformat(ended) - datetime.fromisoformat(began)).total_seconds()


def framework(caller: Caller, namespace: str, count: int) -> float:
    """Returns the tasks per second of a scheduler on the Python library, from its subscription to the last update."""
    cluster = Cluster(f"{caller.site.host.ip}:{MASTER_PORT}", ca=f"file://{caller.site.ca}", token=caller.token, environment={})
    scheduler = Framework("short", namespace=namespace, cluster=cluster)
    pending = [Task(str(number), ["true"], image="plain", cpus=CPUS, mem=MEM) for number in range(count)]
    ends: list[float] = []

    def on_offers(offers: list[Offer]) -> None:
        for offer in offers:
            offer.refuse_seconds = 0
            while pending and offer.fits(pending[-1]):
                offer.launch(pending.pop())
        if not pending:
            scheduler.suppress()

    def on_update(status: Status) -> None:
        if status.state.is_terminal:
            assert status.state is State.FINISHED, status
            ends.append(time.monotonic())
            if len(ends) == count:
                scheduler.teardown()

    began = time.monotonic()
    scheduler.run(on_offers, on_update)
    return count / (ends[-1] - began)


def report(title: str, rate: float, peer: float | None) -> None:
    ratio = f"; {rate / peer:.2f} times HyperQueue's {peer:.0f}" if peer else ""
    print(f"{title}: {rate:.0f} tasks a second{ratio}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--python", help="a Python with the `hyperqueue` package; without it, that peer is left out")
    parser.add_argument("--count", type=int, default=10_000, help="the number of tasks per measurement")
    parser.add_argument("--rounds", type=int, default=1)
    arguments = parser.parse_args()
    count, image, file = arguments.count, "--image=plain", f"--file=input={__file__}"
    with site_of(str(arguments.mesolith.resolve()), 1) as site:
        arrays(site.bob, ["blog.first"], 1, image)
        for _ in range(arguments.rounds):
            peer = arguments.python and count / hyperqueue(arguments.python, site.directory, count, ["true"])
            for title, caller, names, flags in [
                ("two competing arrays with a file", site.admin, ["a", "b"], [file]),
                ("a member's array with an image", site.bob, ["blog.a"], [image]),
                ("a member's two competing arrays with an image and a file", site.bob, ["blog.a", "blog.b"], [image, file]),
            ]:
                report(title, arrays(caller, names, count, *flags), peer)
            report("a member's framework with an image", framework(site.bob, "blog", count), peer)


if __name__ == "__main__":
    main()
