"""The manual's Spark runs its job, and a driver keeps computing right results while its master and workers are replaced."""

import shutil
import subprocess
import sys
from pathlib import Path
from random import Random

from . import feed
from .example import deployed
from .images import FRUGAL, StandIn, cached
from .jobs import ELSEWHERE, WITH_MASTER, survive

VERSION = "4.3.0"
DRIVER = Path(__file__).with_name("spark_driver.py")


def install(root: Path) -> None:
    """Installs the jars and the launchers of the PyPI package pyspark."""
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps", f"pyspark=={VERSION}", "--target"]
    packages = cached(f"pyspark-{VERSION}", lambda it: subprocess.run([*pip, it], check=True))
    for name in ("bin", "jars", "python"):
        shutil.copytree(packages / "pyspark" / name, root / "opt/spark" / name, ignore=shutil.ignore_patterns("rocksdbjni*"))
    (root / "opt/spark/RELEASE").touch()


IMAGE = StandIn(
    f"apache/spark:{VERSION}",
    "spark",
    {},
    {
        "User": "spark",
        "Entrypoint": ["/opt/entrypoint.sh"],
        "WorkingDir": "/opt/spark/work-dir",
        "Env": ["SPARK_HOME=/opt/spark", f"JAVA_TOOL_OPTIONS={FRUGAL}"],
    },
    java=17,
    user="spark",
    uid=185,
    owned=("/opt/spark/work-dir", "/opt/spark"),
    packages="python3",
    finish=install,
)


def run(mesolith: str, _: Random) -> None:
    # An application does not outlive its driver, so that stays on the host of the master.
    with deployed(mesolith, "spark", IMAGE, masters=1, master=dict(ELSEWHERE), worker=dict(ELSEWHERE), job=WITH_MASTER) as example:
        output = example.compose("run", "-T", "job").splitlines()
        assert all(f"{digit} {sum(range(digit, 1_000_000, 10))}" in output for digit in range(10)), output
        example.site.step("the example's job has the right result")
        shutil.copy(DRIVER, example.directory)
        submit = ["/opt/spark/bin/spark-submit", "--master", "spark://master:7077", "/driver.py", feed.URL]
        with feed.feeding(lambda number: sum(range(1000 * number)), interval=0.5) as ledger:
            example.compose("run", "-d", "-v", f"./{DRIVER.name}:/driver.py:ro", "job", *submit)
            survive(example, ledger, "master", "worker", single="master")
        ledger.check(example.site.timeout)
        example.site.step(f"all {len(ledger.acknowledged)} jobs of one driver have the right result")
