"""Runs scenarios side by side, each in a process and a network namespace of its own."""

import contextlib
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter

ISOLATED = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "-"]
# These install packages or need the host's address, so they take turns in the host's namespace.
NEEDS_HOST = re.compile(r"(go-|spark-|libmesos|module-|package|migration-|marathon-client|tutorial|grpc|snakemake|jobs|zookeeper|load-bal)")


def run_all(command: list[str], names: list[str], jobs: int) -> Counter:
    """Runs `command` with each name, prints each output in one piece, and counts the outcomes."""
    waiting, running, outcomes = sorted(names, key=lambda name: not NEEDS_HOST.match(name)), {}, Counter()
    with contextlib.ExitStack() as stack:
        while waiting or running:
            is_host_busy = any(NEEDS_HOST.match(name) for name, _ in running.values())
            ready = [name for name in waiting if not (is_host_busy and NEEDS_HOST.match(name))]
            if ready and len(running) < jobs:
                name, log = ready[0], stack.enter_context(tempfile.TemporaryFile("w+", errors="replace"))
                waiting.remove(name)
                words = [*([] if NEEDS_HOST.match(name) else ISOLATED), sys.executable, *command, name]
                process = stack.enter_context(subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
                stack.callback(process.terminate)
                running[process] = name, log
                continue
            time.sleep(0.1)
            for process in [it for it in running if it.poll() is not None]:
                name, log = running.pop(process)
                log.seek(0)
                text = log.read()
                print(re.sub(r"(?m)^(seed \d+|\d+ passed, \d+ failed)\n", "", text), end="", flush=True)
                outcomes["passed" if process.returncode == 0 else "skipped" if "\n0 passed, 0 failed\n" in text else "failed"] += 1
    return outcomes
