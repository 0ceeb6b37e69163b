"""Runs one measurement in private namespaces."""

import os
import sys
from pathlib import Path

from contained import private_hosts

from colocated import experiment, latency
from colocated.testbed import CLIENT_CORE, build_image

mesolith, directory, name = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
os.sched_setaffinity(0, {CLIENT_CORE})
with private_hosts(mesolith, directory, 3 if name == "static" else 1) as hosts:
    build_image(hosts)
    if name == "latency":
        latency.run(hosts, directory)
    else:
        experiment.run(hosts, name)
