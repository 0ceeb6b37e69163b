"""A PySpark job during which an urgent service starts."""

import sys

from pyspark import SparkContext
from spark_job import run_through

if __name__ == "__main__":
    with SparkContext(sys.argv[1], sys.argv[2]) as spark:
        run_through(spark, "start_urgent_service")
