"""Compares a further backup of a volume, of whose files some have changed, with bare restic. Run it as root, with /tmp on ext4.

For the cost of unchanged files, pass `--files=10000 --megabytes=40 --changed=0`.
"""

import argparse
import math
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import wait
from data_loss.projects import Projects, bytes_read, directory_of
from docker_run.images import save_all
from managed import Host, Hosts

COUNTERS = ("rchar", "read_bytes")
TITLES = (("time", 1, "s"), ("read with system calls", 1e6, "MB"), ("read from the disk", 1e6, "MB"), ("CPU", 1, "s"))


def cpu_seconds(pid: int | None) -> list[float]:
    """Returns the CPU time of a process, and that of its finished children."""
    user, system, *children = map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[11:15])
    return [it / os.sysconf("SC_CLK_TCK") for it in (user + system, sum(children))]


def own_counters() -> list[float]:
    counters = dict(it.split(": ") for it in Path("/proc/self/io").read_text().splitlines())
    return [*(int(counters[it]) for it in COUNTERS), cpu_seconds(os.getpid())[1]]


def host_counters(host: Host) -> list[float]:
    """The CPU time of both daemons is followed by its parts."""
    parts = [seconds for name in ("agent", "master") for seconds in cpu_seconds(host.daemon(name))]
    return [*(bytes_read(host, it) for it in COUNTERS), sum(parts), *parts]


def measure(files: list[Path], work: Callable[[], object], count: Callable[[], list[float]]) -> list[float]:
    """Returns the seconds and the counters of some work that starts without the files in the page cache."""
    os.sync()
    for path in files:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before, began = count(), time.monotonic()
    work()
    return [time.monotonic() - began, *(it - earlier for it, earlier in zip(count(), before, strict=True))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--megabytes", type=int, default=2048, help="the size of the volume; the disk needs four times as much")
    parser.add_argument("--files", type=int, default=2000)
    parser.add_argument("--changed", type=float, default=1, help="the percentage of files that change before each backup")
    parser.add_argument("--rounds", type=int, default=3)
    arguments, random = parser.parse_args(), Random(1)
    with Hosts(str(arguments.mesolith.resolve()), 1) as hosts:
        [host], size = hosts, (arguments.megabytes << 20) // arguments.files
        save_all(hosts.registry)
        host.init()
        projects = Projects(hosts)
        projects.up("bench", {"db": {"volumes": ["data:/d"]}}, data={})
        projects.enable_backups()
        wait("the first backups", lambda: all(it["lastMs"] and not it["progress"] for it in projects.status()["subjects"]), 600)
        root, environment = directory_of(hosts, "bench"), os.environ | {"RESTIC_PASSWORD": "bench"}

        def restic(*words: object) -> None:
            places = ["-r", hosts.directory / "bare", "--cache-dir", hosts.directory / "cache"]
            subprocess.run(["restic", "--quiet", *places, *words], env=environment, check=True)

        def write(paths: list[Path]) -> None:
            for path in paths:
                path.parent.mkdir(exist_ok=True)
                path.write_bytes(os.urandom(size))
            # A file that has changed just before one backup is read again by the next.
            time.sleep(2)

        files = [root / str(it // 100) / str(it) for it in range(arguments.files)]
        write(files)
        restic("init")
        restic("backup", root)
        projects.run("backup", "now", "bench")
        rounds = []
        for _ in range(arguments.rounds):
            write(random.sample(files, math.ceil(len(files) * arguments.changed / 100)))
            wait("the backup of the journal", lambda: not any(it["progress"] for it in projects.status()["subjects"]), 600)
            bare = measure(files, lambda: restic("backup", root), own_counters)
            rounds.append(bare + measure(files, lambda: projects.run("backup", "now", "bench"), lambda: host_counters(host)))
        medians = [statistics.median(it) for it in zip(*rounds, strict=True)]
        for (title, scale, unit), bare, own in zip(TITLES, medians, medians[len(TITLES) :], strict=False):
            ratio = f"{own / bare:.2f} times" if bare else "against"
            print(f"{title}: {own / scale:.2f} {unit}; {ratio} the {bare / scale:.2f} {unit} of restic")
        print("CPU of the agent: {:.2f} s; its programs: {:.2f} s; the master: {:.2f} s; its programs: {:.2f} s".format(*medians[-4:]))
        pauses = re.findall(r"pause_ms\W+(\d+)", host.log())[-arguments.rounds :]
        print(f"pause: {statistics.median(map(int, pauses)):.0f} ms")
        print(f"load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
