"""A PySpark job with a shuffle. The leader is killed during its first run, and the agent during its second."""

import os
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from operator import add
from pathlib import Path

from pyspark import SparkContext

NUMBERS = range(10_000)


def request(fault: str) -> None:
    sys.stdout.write(f"request {fault}\n")
    sys.stdout.flush()
    input()


def run_through(context: SparkContext, *faults: str) -> None:
    directory = Path(tempfile.mkdtemp(dir=os.getcwd()))
    started, resume = directory / "started", directory / "resume"

    def by_remainder(numbers: Iterator[int]) -> Iterator[tuple[int, int]]:
        started.touch()
        while not resume.exists():
            time.sleep(0.05)
        return ((number % 7, number) for number in numbers)

    with ThreadPoolExecutor() as pool:
        job = pool.submit(context.parallelize(NUMBERS, 2).mapPartitions(by_remainder).reduceByKey(add, 1).collectAsMap)
        while not started.exists() and not job.done():
            time.sleep(0.05)
        for fault in faults:
            request(fault)
        resume.touch()
        assert job.result() == {remainder: sum(NUMBERS[remainder::7]) for remainder in range(7)}


if __name__ == "__main__":
    with SparkContext(sys.argv[1], sys.argv[2]) as spark:
        run_through(spark, "kill_leader")
        run_through(spark, "kill_agent", "recover")
