"""DOCKER tasks behave as under `docker run`: see the package `docker_run`.

The Docker daemon and the cluster run in private PID, mount and network namespaces, which end with the scenario.
"""

import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import SkipTest

from cluster import new_directory, remove_cgroups

from scenarios.faults import kill_namespaces

TOOLS = {"dockerd": "docker.io", "busybox": "busybox-static", "ip": "iproute2", "java": "default-jre-headless"}


def run(mesolith: str, _: random.Random) -> None:
    missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)]
    if missing or os.geteuid() != 0:
        raise SkipTest(f"needs {', '.join(missing) or 'root'}")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net", "--ipc"]
    directory = new_directory()
    process = subprocess.Popen([*namespaces, sys.executable, "-m", "docker_run", mesolith, directory], cwd=Path(__file__).parents[1])
    try:
        status = process.wait()
    finally:
        kill_namespaces(process)
        remove_cgroups(Path(directory).name + "*")
    assert status == 0, f"status {status}; files are kept in {directory}"
    shutil.rmtree(directory)
