"""A PySpark job with a shuffle. Its second stage creates `started` in the working directory, and waits for `resume`."""

import sys
import time
from collections.abc import Iterator
from operator import add
from pathlib import Path

from pyspark import SparkContext

NUMBERS = range(10_000)


def main() -> None:
    started, resume = Path("started").absolute(), Path("resume").absolute()

    def gate(sums: Iterator[tuple[int, int]]) -> Iterator[tuple[int, int]]:
        with started.open("a") as file:
            print("attempt", file=file)
        while not resume.exists():
            time.sleep(0.2)
        return sums

    with SparkContext(sys.argv[1], "gated") as spark:
        sums = spark.parallelize(NUMBERS, 2).map(lambda number: (number % 7, number)).reduceByKey(add, 1)
        assert sums.mapPartitions(gate).collectAsMap() == {remainder: sum(NUMBERS[remainder::7]) for remainder in range(7)}


if __name__ == "__main__":
    main()
