"""Measures the CPU time of a command health check in bare spawns, for each build on one managed host.

The time is that of all daemons, helpers and commands, less that of the same containers without a check. The command is `mktemp`, whose
files count the checks. A bare spawn is `xargs` running `true`, from the same static busybox. Needs root and `busybox-static`.
"""

import argparse
import os
import re
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import wait
from docker_run.images import save_all
from idle_services import PROGRAM, cpu_seconds, enter_private_namespaces, mesolith, processes, total
from managed import Hosts

SERVICE = "services:\n  s: {{image: plain, command: [sleep, '86399'], stop_grace_period: 0s, deploy: {{replicas: {}}}, healthcheck: {}}}\n"
CHECK = "{{test: [CMD, mktemp, -p, /dev/shm], interval: {}ms}}"
SETTLE_SECONDS = 5
SPAWNS = 500


def bare_spawn_ms() -> float:
    busybox, before = shutil.which("busybox"), resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([busybox, "xargs", "-n1", busybox], input=b"true\n" * SPAWNS, check=True)
    return (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - sum(before[:2])) * 1000 / SPAWNS


def checks() -> list[int]:
    """Returns how many checks have run in each container."""
    try:
        return [len(os.listdir(f"/proc/{pid}/root/dev/shm")) for pid, command in processes() if command == PROGRAM]
    except OSError:
        return []


def use(hosts: Hosts, arguments: argparse.Namespace) -> tuple[float, int]:
    """Returns the CPU milliseconds or the system calls of one period, and its checks."""
    time.sleep(SETTLE_SECONDS)
    cpu, count = total(cpu_seconds).total(), sum(checks())
    if not arguments.calls:
        time.sleep(arguments.seconds)
        return (total(cpu_seconds).total() - cpu) * 1000, sum(checks()) - count
    pids = [f"-p{pid}" for pid, command in processes() if pid != 1 and command and not command.startswith(("sleep", "mktemp"))]
    trace = hosts.directory / "trace"
    # After a gentler signal, strace can wait forever for a process that is in vfork(2).
    subprocess.run(["timeout", "--foreground", "-sKILL", str(arguments.seconds), "strace", "-qqf", "-o", trace, *pids], check=False)
    return len(re.findall(rb"^\d+ +\w+\(", trace.read_bytes(), re.MULTILINE)), sum(checks()) - count


def measure(hosts: Hosts, arguments: argparse.Namespace) -> float:
    """Returns the cost of one check."""
    save_all(hosts.registry)
    deploy, file = mesolith(hosts), hosts.directory / "compose.yaml"
    file.write_text(SERVICE.format(arguments.containers, "{disable: true}"))
    assert deploy(file).wait() == 0
    wait("the containers", lambda: len(checks()) == arguments.containers)
    idle, _ = use(hosts, arguments)
    file.write_text(SERVICE.format(arguments.containers, CHECK.format(arguments.interval_ms)))
    assert deploy(file).wait() == 0
    wait("the checked containers", lambda: len(counts := checks()) == arguments.containers and all(counts))
    busy, count = use(hosts, arguments)
    return (busy - idle) / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=os.path.abspath, nargs="+", help="the builds of `mesolith`, which alternate")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--containers", type=int, default=10)
    parser.add_argument("--interval-ms", type=int, default=250)
    parser.add_argument("--seconds", type=int, default=20, help="how long each period is measured")
    parser.add_argument("--calls", action="store_true", help="count system calls with strace instead")
    arguments, results = parser.parse_args(), defaultdict(list)
    enter_private_namespaces()
    for binary in arguments.binaries * arguments.rounds:
        with Hosts(binary, 1) as hosts:
            cost = measure(hosts, arguments)
        results[binary].append((cost, bare_spawn_ms()))
    for binary, found in results.items():
        cost, bare = (statistics.median(column) for column in zip(*found, strict=True))
        text = f"{cost:.0f} system calls" if arguments.calls else f"{cost:.2f} ms, or {cost / bare:.1f} bare spawns of {bare:.2f} ms,"
        print(f"{text} per check with {binary}")


if __name__ == "__main__":
    main()
