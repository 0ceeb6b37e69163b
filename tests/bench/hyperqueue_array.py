"""Runs an array of a command on a local HyperQueue server with one worker, and prints the seconds that it took."""

import argparse
import time
from pathlib import Path

from hyperqueue import Job, LocalCluster
from hyperqueue.cluster import WorkerConfig


def run(cluster: LocalCluster, count: int, command: list[str], directory: Path) -> float:
    """Returns the time from submitting the tasks to the end of the last. Each keeps its output, as in a sandbox."""
    job = Job(default_workdir=directory)
    for index in range(count):
        job.program(command, stdout=directory / f"{index}.stdout", stderr=directory / f"{index}.stderr")
    client = cluster.client()
    began = time.monotonic()
    client.wait_for_jobs([client.submit(job)])
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("count", type=int)
    parser.add_argument("slots", type=int)
    parser.add_argument("directory", type=Path, help="a new directory for the output files")
    parser.add_argument("command", nargs="*", default=["true"])
    arguments = parser.parse_args()
    arguments.directory.mkdir()
    with LocalCluster() as cluster:
        cluster.start_worker(WorkerConfig(cores=arguments.slots))
        run(cluster, arguments.slots, ["true"], arguments.directory)
        print(run(cluster, arguments.count, arguments.command, arguments.directory))


if __name__ == "__main__":
    main()
