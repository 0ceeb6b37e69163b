"""Injects faults into real masters and agents; see the package `faults`.

They run in new PID, mount and network namespaces, which disappear however this process exits.
"""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import time
from unittest import SkipTest

from cluster import descendants, kill, new_directory, remove_cgroups

# Set by run.py.
count, masters, agents = 15, 3, 3

PR_SET_PDEATHSIG = 1
TOOLS = {"ip": "iproute2", "unshare": "util-linux", "nsenter": "util-linux", "mount": "mount", "cc": "gcc"}


def run(mesolith, rng):
    if missing := missing_requirements():
        raise SkipTest(f"needs {', '.join(missing)}")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net"]
    shape = [str(count), str(masters), str(agents)]
    directory = new_directory()
    process = subprocess.Popen(
        [*namespaces, sys.executable, "-m", "faults", mesolith, directory, str(rng.random()), *shape],
        cwd=os.path.dirname(os.path.dirname(os.path.abspath(__file__))),
        # Only this process receives Ctrl-C, and then kills the child. If this process is killed, the child dies too.
        start_new_session=True,
        preexec_fn=lambda: ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0),  # noqa: PLW1509
    )
    try:
        status = process.wait()
    except BaseException:
        kill_namespaces(process)
        shutil.rmtree(directory)
        raise
    finally:
        remove_cgroups(os.path.basename(directory))
    assert status == 0, f"status {status}"


def kill_namespaces(process):
    """Kills everything in the namespaces by killing their init process, as soon as it exists.

    A graceful shutdown could wait forever for a stopped or partitioned master.
    """
    while process.poll() is None:
        for pid in descendants(process.pid)[:1]:
            kill(pid)
        time.sleep(0.05)


def missing_requirements():
    missing = [] if os.geteuid() == 0 else ["root"]
    missing += [f"{tool} (Debian: {package})" for tool, package in TOOLS.items() if not shutil.which(tool)]
    return missing + ([] if os.path.exists("/dev/net/tun") else ["/dev/net/tun (modprobe tun)"])
