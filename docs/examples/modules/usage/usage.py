#!/usr/bin/env python3
"""A resource estimator that offers allocated but idle CPUs as revocable resources.

The parameter `margin` is the fraction of each allocation that is never offered.
Memory is not offered, because it cannot be reclaimed without killing a task.
"""

import math
import sys
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[1]))
from mesolith_module import Fields, Message, parameters, serve


class Sample(NamedTuple):
    time: float
    cpu_seconds: float


class UsageEstimator:
    def __init__(self, margin: float) -> None:
        if not 0 <= margin <= 1:
            sys.exit("the parameter 'margin' must be from 0 to 1")
        self.margin = margin
        self.samples: dict[str, Sample] = {}

    def estimate(self, usage: Message) -> Fields:
        previous, self.samples = self.samples, {}
        idle = 0.0
        for container in usage.containers:
            statistics = container.statistics
            if container.revocable or not statistics.HasField("cpus_user_time_secs"):
                continue
            now = Sample(statistics.timestamp, statistics.cpus_user_time_secs + statistics.cpus_system_time_secs)
            self.samples[container.container_id] = now
            before = previous.get(container.container_id)
            if before and now.time > before.time:
                used = max(0.0, now.cpu_seconds - before.cpu_seconds) / (now.time - before.time)
                allocated = sum(resource.scalar.value for resource in container.allocated if resource.name == "cpus")
                idle += max(0.0, allocated * (1 - self.margin) - used)
        # Each new estimate is journaled, so it is rounded down to a tenth of a CPU.
        return {"revocable": {"cpus": math.floor(idle * 10) / 10}}


if __name__ == "__main__":
    serve({"ResourceEstimator/Estimate": UsageEstimator(float(parameters().get("margin", "0.2"))).estimate})
