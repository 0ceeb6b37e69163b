"""A PySpark job whose shuffle reads blocks from two executors."""

import os
import sys
import time
from collections.abc import Iterator

from pyspark import SparkContext

SECONDS = 120


def executor_directory(_: Iterator[int]) -> Iterator[tuple[int, str]]:
    time.sleep(0.5)
    yield 0, os.getcwd()


if __name__ == "__main__":
    with SparkContext(sys.argv[1], sys.argv[2]) as spark:
        deadline = time.monotonic() + SECONDS
        # The second executor may register later than the first.
        while len(set(spark.parallelize(range(4), 4).mapPartitions(executor_directory).groupByKey(1).first()[1])) < 2:
            assert time.monotonic() < deadline, "only one executor ran tasks"
