"""Adds up the numbers below a million by their last digit."""

from pyspark.sql import SparkSession

spark = SparkSession.builder.appName("sums").getOrCreate()
for digit, total in sorted(spark.range(1_000_000).selectExpr("id % 10 AS digit", "id").groupBy("digit").sum("id").collect()):
    print(digit, total)
spark.stop()
