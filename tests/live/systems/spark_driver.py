"""A driver that runs one job with a shuffle for each number of the feed. It exits if a job fails."""

import sys
import urllib.request

from pyspark.sql import SparkSession


def get(path: str) -> int:
    with urllib.request.urlopen(f"{sys.argv[1]}/{path}", timeout=60) as response:
        return int(response.read())


spark = SparkSession.builder.getOrCreate()
spark.sparkContext.setLogLevel("WARN")
while True:
    if number := get("next"):
        rows = spark.range(1000 * number, numPartitions=4).selectExpr("id % 7 AS key", "id").groupBy("key").sum("id").collect()
        get(f"result/{number}/{sum(total for _, total in rows)}")
        get(f"done/{number}")
