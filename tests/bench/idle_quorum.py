"""Measures what the masters of an idle quorum of three use, and how quickly they then replace a killed leader.

Each binary gets a cluster of its own, one after the other, in a private network namespace whose only traffic is that between the
masters. A comma-separated list of three binaries is a quorum of mixed releases. Needs root, and `perf` for the system calls.
"""

import argparse
import http.client
import json
import os
import re
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import TIMEOUT, cli, get, start, wait, workspace

PORTS = (15050, 15051, 15052)
# The maintenance of the journal slows down after two seconds.
SETTLE_SECONDS = 4


class Quorum:
    def __init__(self, directory: Path, binaries: list[str]) -> None:
        self.directory, self.binaries = directory, dict(zip(PORTS, binaries, strict=True))
        self.processes = {port: self.start(port) for port in PORTS}

    def start(self, port: int) -> subprocess.Popen:
        masters = ",".join(f"127.0.0.1:{it}" for it in PORTS)
        return start(self.directory, port, self.binaries[port], "master", "--ip", "127.0.0.1", "--masters", masters)

    def settled_leader(self) -> int:
        for port in PORTS:
            wait("a ready master", lambda port=port: responds(port, "/ready"))
        time.sleep(SETTLE_SECONDS)
        return wait("a leader", lambda: next((port for port in PORTS if responds(port, "/state-summary")), None))

    def replace_leader(self, weight: int) -> float:
        """Kills the leader, and returns the milliseconds until another master has committed a change."""
        leader = self.settled_leader()
        call = {"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": [{"role": "bench", "weight": weight}]}}
        began = time.monotonic()
        self.processes[leader].kill()
        while not any(responds(port, "/api/v1", call) for port in PORTS if port != leader):
            assert time.monotonic() - began < TIMEOUT, "no leader was elected"
            time.sleep(0.005)
        elapsed = time.monotonic() - began
        self.processes[leader].wait()
        self.processes[leader] = self.start(leader)
        return 1000 * elapsed


def responds(port: int, path: str, call: dict | None = None) -> bool:
    try:
        get(port, path, call)
    except (OSError, http.client.HTTPException):
        return False
    return True


def usage(pid: int) -> tuple[float, int]:
    """Returns a process's CPU seconds, and how often its threads have slept."""
    statuses = "".join(it.read_text() for it in Path(f"/proc/{pid}/task").glob("*/status"))
    return time.clock_gettime(~pid << 3 | 2), sum(map(int, re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", statuses, re.MULTILINE)))


def loopback_bytes() -> int:
    return json.loads(cli("ip", "-json", "-stats", "link", "show", "lo").stdout)[0]["stats64"]["tx"]["bytes"]


def system_calls(pid: int, seconds: int) -> str:
    command = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", str(pid), "--", "sleep", str(seconds)]
    count = re.search(r"^(\d+),", cli(*command).stderr, re.MULTILINE)
    return f"{int(count[1]) / seconds:.0f}" if count else "no"


def measure(quorum: Quorum, arguments: argparse.Namespace) -> None:
    leader, seconds = quorum.settled_leader(), arguments.seconds
    sent, before = loopback_bytes(), {port: usage(process.pid) for port, process in quorum.processes.items()}
    time.sleep(seconds)
    after = {port: usage(process.pid) for port, process in quorum.processes.items()}
    rate = (loopback_bytes() - sent) / seconds
    for port in PORTS:
        cpu, wakeups = ((new - old) / seconds for new, old in zip(after[port], before[port], strict=True))
        print(f"  {'leader' if port == leader else 'follower':8} {cpu:6.2%} of a core, {wakeups:4.0f} wake-ups a second")
    print(f"  all masters send {rate / 1000:.1f} kB a second, or {rate * 86400 / 1e9:.2f} GB a day", flush=True)
    if arguments.system_calls:
        print(f"  the leader makes {system_calls(quorum.processes[leader].pid, seconds)} system calls a second", flush=True)
    if times := [quorum.replace_leader(weight) for weight in range(2, arguments.kills + 2)]:
        print(f"  a killed leader is replaced after {statistics.median(times):.0f} ms ({min(times):.0f}–{max(times):.0f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", nargs="+", help="binaries to compare")
    parser.add_argument("--seconds", type=int, default=30, help="how long the idle masters are measured")
    parser.add_argument("--kills", type=int, default=9, help="how many idle leaders are killed")
    parser.add_argument("--system-calls", action="store_true", help="also count the leader's system calls")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.inside:
        os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv, "--inside"])
    cli("ip", "link", "set", "lo", "up")
    for subject in arguments.mesolith:
        binaries = [os.path.abspath(it) for it in subject.split(",")]
        print(subject, flush=True)
        with workspace(binaries[0]) as directory:
            measure(Quorum(directory, binaries * (len(PORTS) // len(binaries))), arguments)


if __name__ == "__main__":
    main()
