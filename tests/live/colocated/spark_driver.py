"""Runs a Spark job for each line `TASKS SECONDS` of its input, and prints the number of finished tasks."""

import sys
import time

import pyspark


def burn(seconds: float) -> int:
    end = time.process_time() + seconds
    while time.process_time() < end:
        sum(range(10_000))
    return 1


with pyspark.SparkContext(sys.argv[1], "experiment") as context:
    for line in sys.stdin:
        tasks, seconds = line.split()
        print(context.parallelize([float(seconds)] * int(tasks), int(tasks)).map(burn).sum(), flush=True)
