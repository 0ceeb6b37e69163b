"""Runs PySpark 3.5, the last version that supports Mesos. It needs Java 17 and Python 3.11, which Debian 12 has."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from unittest import SkipTest

from jvm import python_package

JAVA_HOME = Path("/usr/lib/jvm/default-java")
PYTHON = "/usr/bin/python3"


def install() -> Path:
    """Returns the directory to import PySpark from."""
    if not JAVA_HOME.exists():
        raise SkipTest("needs default-jre-headless")
    return python_package("pyspark==3.5.9")


def variables(settings: Mapping[str, object]) -> dict[str, str]:
    """Returns the variables of a driver with these settings, whose names lack the prefix `spark.`."""
    packages = install()
    settings = {"mesos.executor.home": packages / "pyspark", "executorEnv.JAVA_HOME": JAVA_HOME, **settings}
    options = [word for name, value in settings.items() for word in ("--conf", f"spark.{name}={value}")]
    return {
        "JAVA_HOME": str(JAVA_HOME),
        "PYTHONPATH": str(packages),
        "PYSPARK_PYTHON": PYTHON,
        "PYSPARK_SUBMIT_ARGS": shlex.join([*options, "pyspark-shell"]),
    }
