"""Measures what an idle host retains."""

import contextlib
import os
import re
import time
from pathlib import Path

from cluster import descendants, is_running
from daemons import TIMEOUT
from managed import Host, Hosts

from .machines import cgroup_root

Footprint = dict[tuple[str, str], int]
# The factor and the amount by which a measure may grow. A master's caches fill, and it may have become the leader.
TOLERANCES = {"MB": (1.25, 16), "descriptors": (1, 32)}
# An idle agent keeps the slots of arrays for a while.
SETTLE_SECONDS = 15
DAEMONS = ("init", "master", "agent", "network-helper", "ingress-proxy")


def processes(host: Host) -> dict[int, list[str]]:
    """Returns the command lines in its network namespace."""
    found = {}
    for pid in filter(is_running, descendants()):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/ns/net") == os.readlink(host.netns):
                found[pid] = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    return found


def of_kernel(host: Host) -> dict[str, int]:
    root, mounts = cgroup_root(host), Path(f"/proc/{host.process.pid}/mountinfo").read_text()
    hierarchies = [*Path("/sys/fs/cgroup").glob(root), *Path("/sys/fs/cgroup").glob(f"*/{root}")]
    return {
        "mounts": sum(mounts.count(f" {it}") for it in {host.work_dir, (host.work_dir / "run").resolve()}),
        "cgroups": sum(1 for top in hierarchies for _ in os.walk(top)),
        "rules": len(re.findall(r"\n|, ", host.run("nft", "list ruleset").stdout)),
        "interfaces": host.run("ip", "-brief", "link").stdout.count("\n"),
        "copiers": sum(it[0] in ("rsync", "restic") for it in processes(host).values()),
    }


def measure(hosts: Hosts) -> Footprint:
    """Includes the daemons of the first host, which no fault restarts."""
    found = {(host.name, name): value for host in hosts for name, value in of_kernel(host).items()}
    commands = processes(hosts.all[0])
    for name in DAEMONS:
        pid = next(pid for pid, words in commands.items() if words[1:2] == [name])
        found[name, "MB"] = int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) >> 10
        found[name, "descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
    return found


def baseline(hosts: Hosts) -> Footprint:
    time.sleep(SETTLE_SECONDS)
    return measure(hosts)


def check(hosts: Hosts, before: Footprint) -> None:
    def growth() -> dict:
        limits = {key: value * factor + amount for key, value in before.items() for factor, amount in [TOLERANCES.get(key[1], (1, 0))]}
        return {key: (before[key], value) for key, value in measure(hosts).items() if value > limits[key]}

    def lasting_growth() -> dict:
        """Is empty only after two measurements in a row without growth."""
        return growth() or time.sleep(2) or growth()

    # A periodic backup may be running during any one measurement.
    deadline = time.monotonic() + TIMEOUT
    while (grown := lasting_growth()) and time.monotonic() < deadline:
        time.sleep(2)
    print("  " + ", ".join(f"{' '.join(key)} {before[key]} to {value}" for key, value in measure(hosts).items()), flush=True)
    assert not grown, grown
