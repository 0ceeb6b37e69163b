"""Compares arrays on a managed host with HyperQueue: default isolation, and 16 slots on both sides. Run it as root."""

import argparse
import sys
import time
from datetime import datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from batch import SLOTS, hyperqueue
from tenants.site import Caller, site_of

# The site's agent has 8 CPUs.
NEEDS = ["--cpus", str(8 / SLOTS), "--mem", "32"]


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
                rate = arrays(caller, names, count, *flags)
                ratio = f"; {rate / peer:.2f} times HyperQueue's {peer:.0f}" if peer else ""
                print(f"{title}: {rate:.0f} tasks a second{ratio}", flush=True)


if __name__ == "__main__":
    main()
