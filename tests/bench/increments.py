"""Compares the second backup of a volume, of whose files 1 % have changed, with bare restic. Run it as root, with /tmp on ext4."""

import argparse
import os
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
from managed import Hosts

COUNTERS = ("rchar", "read_bytes")
TITLES = (("time", 1, "s"), ("read with system calls", 1e6, "MB"), ("read from the disk", 1e6, "MB"))


def own_bytes(counter: str) -> int:
    return int(dict(it.split(": ") for it in Path("/proc/self/io").read_text().splitlines())[counter])


def measure(files: list[Path], work: Callable[[], object], count: Callable[[str], int]) -> list[float]:
    """Returns the seconds and the counters of some work that starts without the files in the page cache."""
    os.sync()
    for path in files:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before, began = [count(it) for it in COUNTERS], time.monotonic()
    work()
    return [time.monotonic() - began, *(count(it) - earlier for it, earlier in zip(COUNTERS, before, strict=True))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--megabytes", type=int, default=2048, help="the size of the volume; the disk needs four times as much")
    parser.add_argument("--files", type=int, default=2000)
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
            write(random.sample(files, max(1, len(files) // 100)))
            wait("the backup of the journal", lambda: not any(it["progress"] for it in projects.status()["subjects"]), 600)
            bare = measure(files, lambda: restic("backup", root), own_bytes)
            rounds.append(measure(files, lambda: projects.run("backup", "now", "bench"), lambda it: bytes_read(host, it)) + bare)
        medians = [statistics.median(it) for it in zip(*rounds, strict=True)]
        for (title, scale, unit), own, bare in zip(TITLES, medians, medians[len(TITLES) :], strict=False):
            print(f"{title}: {own / scale:.2f} {unit}; {own / bare:.2f} times the {bare / scale:.2f} {unit} of restic")
        print(f"load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
