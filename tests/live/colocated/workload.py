"""The workload of the experiment. Times are in seconds."""

import math
import random
from collections.abc import Iterator

# When each job is submitted, and its number of tasks. A task takes one second of CPU time.
SPARK_JOBS = [(0, 12), (50, 12), (100, 12)]
ARRAYS = [(10, 40), (90, 20)]
# The site's requests per second swing between these rates. Each takes 5 ms, so the peak needs two thirds of a partition.
RATES, PERIOD = (5, 45), 60


def arrivals() -> Iterator[float]:
    """Yields the times of the site's requests, as a Poisson process."""
    rng, now, (low, high) = random.Random(1), 0.0, RATES
    while True:
        now += rng.expovariate(high)
        if rng.random() * high < low + (high - low) * math.sin(math.pi * now / PERIOD) ** 2:
            yield now
