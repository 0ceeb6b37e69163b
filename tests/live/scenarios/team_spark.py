"""A member runs Spark 3.5 as a framework of the namespace. Its executors run from a pushed image, and shuffle among each other."""

import os
import random
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

from jvm import JVM_OPTIONS, library, pyspark_runtime
from managed import GATEWAY
from systems import spark_standalone
from systems.images import build
from tenants.site import site_of

from scenarios.team_batch import application

PROGRAM = """
import pyspark, socket, sys
context = pyspark.SparkContext(sys.argv[1], "sums")
def host(_):
    return socket.gethostname(), "Seccomp:\\t2" in open("/proc/self/status").read()
sums = context.range(1000, numSlices=4).map(lambda it: (it % 2, it)).reduceByKey(int.__add__).collect()
hosts = set(context.range(8, numSlices=8).map(host).collect())
print("result", sorted(sums), len(hosts), all(is_confined for _, is_confined in hosts))
"""


def install(root: Path) -> None:
    for name in ("bin", "jars", "python"):
        source = pyspark_runtime.install() / "pyspark" / name
        shutil.copytree(source, root / "opt/spark" / name, ignore=shutil.ignore_patterns("rocksdbjni*"))
    (root / "opt/spark/RELEASE").touch()


IMAGE = replace(spark_standalone.IMAGE, image="apache/spark:3.5", finish=install)


def run(mesolith: str, rng: random.Random) -> None:
    archive = build(IMAGE)
    with site_of(mesolith, 1) as site:
        application(site)
        site.admin.run("role", "set", "zebra", "--limit", "cpus:4")
        site.ann.run("image", "push", archive, "zebra/spark:3.5")
        settings: dict[str, object] = {"mesos.principal": "ann", "mesos.secret": site.ann.token, "mesos.network.name": "mesolith-cluster"}
        settings |= {"mesos.executor.docker.image": "mesolith.internal/zebra/spark:3.5", "mesos.executor.home": "/opt/spark"}
        settings |= {"executorEnv.JAVA_HOME": IMAGE.java_home, "cores.max": 2, "executor.cores": 1, "executor.memory": "512m"}
        settings |= {"scheduler.minRegisteredResourcesRatio": 1, "scheduler.maxRegisteredResourcesWaitingTime": "180s"}
        settings |= {"driver.host": GATEWAY, "ui.enabled": "false", "driver.extraJavaOptions": " ".join(JVM_OPTIONS)}
        variables = {"MESOS_NATIVE_JAVA_LIBRARY": library(mesolith), "LIBPROCESS_SSL_ENABLED": "1", "LIBPROCESS_SSL_CA_FILE": str(site.ca)}
        environment = os.environ | variables | pyspark_runtime.variables(settings) | {"SPARK_LOCAL_IP": GATEWAY}
        command = [pyspark_runtime.PYTHON, "-c", PROGRAM, f"mesos://{site.host.address}"]
        output = subprocess.check_output(command, env=environment, cwd=site.directory, timeout=400, text=True)
        assert "result [(0, 249500), (1, 250000)] 2 True" in output, output
        site.healthy("zebra/web")
