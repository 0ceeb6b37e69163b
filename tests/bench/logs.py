"""Measures the lines a second that one container can log, beside Docker's json-file, a query of a large log, and a search beside GNU grep.

Mesolith and Docker run the same image in turn, and time their own writes. Needs root, Debian's `docker.io` and `busybox-static`.
"""

import argparse
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import cli, wait
from docker_run.images import save_all
from managed import Hosts

LINE_BYTES = 100
# The large log stands for a day.
RECENT_SHARE = 5 / (24 * 60)
WRITE_TIMEOUT = 600
PATTERN = "ERROR|FATAL"
# One line in so many matches the pattern.
MATCH_PERIOD = 10_000


def writer(count: int, write_bytes: int) -> str:
    """Returns a script that prints numbered lines, and then the uptimes before and after."""
    prepare = f"""awk 'BEGIN {{ for (i = 0; i < {count}; i++) printf "%0{LINE_BYTES - 1}d\\n", i }}' > /lines"""
    write = f"dd if=/lines bs={write_bytes} 2>/dev/null"
    return f"{prepare}; read a _ < /proc/uptime; {write}; read b _ < /proc/uptime; rm /lines; echo end $a $b"


def rate(lines: Iterable[str], count: int) -> float:
    """Returns the lines a second, and fails if one is missing."""
    *numbers, last = lines
    assert list(map(int, numbers)) == list(range(count)), "lines were lost"
    _, began, ended = last.split()
    return count / max(0.01, float(ended) - float(began))


def serve(hosts: Hosts, name: str, script: str, pause: float) -> None:
    """Runs a script as a service, until its last line is stored."""
    hosts.cli("service", "run", name, "--image=plain", "--mem=512", "--", f"trap exit TERM; {script}; sleep 1000 & wait")
    wait("the last line", lambda: time.sleep(pause) or "| end" in hosts.cli("logs", name, "-n1"), WRITE_TIMEOUT)
    hosts.cli("service", "remove", name)


def start_docker(hosts: Hosts) -> list[str]:
    root = hosts.directory
    host = f"--host=unix://{root}/docker.sock"
    daemon = ["dockerd", host, f"--data-root={root}/docker", f"--exec-root={root}/exec", f"--pidfile={root}/docker.pid"]
    daemon += ["--bridge=none", "--iptables=false", f"--cgroup-parent=/{root.name}", "--exec-opt=native.cgroupdriver=cgroupfs"]
    with open(root / "dockerd.log", "wb") as log:
        process = subprocess.Popen(daemon, stdout=log, stderr=log)
    # Only an orderly exit removes its mounts.
    hosts.stack.callback(process.wait)
    hosts.stack.callback(process.terminate)
    wait("dockerd", (root / "docker.sock").exists)
    cli("docker", host, "load", "--input", hosts.registry / "plain.tar")
    return ["docker", host]


def compare(hosts: Hosts, docker: list[str], count: int, write_bytes: int, rounds: int) -> None:
    script, rates = writer(count, write_bytes), {"mesolith": [], "docker": []}
    for number in range(rounds):
        name = f"writer-{write_bytes}-{number}"
        serve(hosts, name, script, pause=2)
        rates["mesolith"].append(rate((it.split(" | ")[1] for it in hosts.cli("logs", name).splitlines()), count))
        cli(*docker, "run", "-d", f"--name={name}", "--network=none", "--log-driver=json-file", "plain", "sh", "-c", script)
        cli(*docker, "wait", name)
        rates["docker"].append(rate(cli(*docker, "logs", name).stdout.splitlines(), count))
        cli(*docker, "rm", name)
    ours, theirs = map(statistics.median, rates.values())
    spreads = ", ".join(f"{name} {statistics.median(it):,.0f} ({min(it):,.0f} to {max(it):,.0f})" for name, it in rates.items())
    print(f"lines a second in writes of {write_bytes} bytes, none lost: {spreads}; {ours / theirs:.1f} times Docker's", flush=True)


def query(hosts: Hosts, megabytes: int) -> None:
    count = (megabytes << 20) // LINE_BYTES
    recent, line = int(count * RECENT_SHARE), "x" * (LINE_BYTES - 1)
    serve(hosts, "large", f"yes {line} | head -n {count}; echo end", pause=1)
    since = datetime.now(UTC).isoformat(timespec="milliseconds")
    serve(hosts, "large", f"yes {line} | head -n {recent}; echo end", pause=3)
    stored = sum(it.stat().st_size for it in hosts.all[0].work_dir.rglob("~large.output/*")) >> 20
    assert stored >= megabytes, "a tenth of the disk is too small for the logs"
    times = []
    for _ in range(11):
        began = time.monotonic()
        output = hosts.cli("logs", "large", "--since", since)
        times.append((time.monotonic() - began) * 1000)
        assert output.count("\n") == recent + 1
    print(f"the last {recent:,} lines of {stored} MB by time: {statistics.median(times):.0f} ms ({min(times):.0f} to {max(times):.0f})")


def search(hosts: Hosts, megabytes: int) -> None:
    """Compares `logs --grep` with GNU grep on the stored files, in turn. Both write to a pipe, and are timed with their start."""
    name, count = f"searched-{megabytes}", (megabytes << 20) // LINE_BYTES
    line = r"2027-01-01T12:00:%02d.%03dZ %s GET /api/Events/%09d Firefox/128.0 status=200 took=%03dms Route=FEED\n"
    level = f'i % {MATCH_PERIOD} ? "INFO " : i % {2 * MATCH_PERIOD} ? "ERROR" : "FATAL"'
    program = f'BEGIN {{ for (i = 0; i < {count}; i++) printf "{line}", i % 60, i % 1000, ({level}), i, i % 997 }}'
    serve(hosts, name, f"awk '{program}'; echo end", pause=1)
    files = sorted(hosts.all[0].work_dir.rglob(f"~{name}.output/*"))
    searches = {
        "mesolith": lambda: hosts.cli("logs", name, "--grep", PATTERN),
        "grep": lambda: subprocess.check_output(["grep", "-ahE", PATTERN, *files], env=os.environ | {"LC_ALL": "C"}).decode(),
    }
    times = {program: [] for program in searches}
    for _ in range(11):
        for program, run in searches.items():
            began = time.monotonic()
            output = run()
            times[program].append((time.monotonic() - began) * 1000)
            assert output.count("\n") == len(range(0, count, MATCH_PERIOD)), (program, output)
    ours, theirs = map(statistics.median, times.values())
    spreads = ", ".join(f"{program} {statistics.median(it):.0f} ms ({min(it):.0f} to {max(it):.0f})" for program, it in times.items())
    stored = sum(it.stat().st_size for it in files) >> 20
    print(f"`{PATTERN}` in {stored} MB: {spreads}; {ours / theirs:.1f} times GNU grep's", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath)
    parser.add_argument("--lines", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=1024)
    parser.add_argument("--search-megabytes", type=int, nargs="+", default=[21, 210], help="the sizes of the searched logs")
    parser.add_argument("--only-search", action="store_true", help="only compare with GNU grep, which needs no Docker")
    arguments = parser.parse_args()
    with Hosts(arguments.mesolith, 1) as hosts:
        save_all(hosts.registry)
        hosts.all[0].init("--agent-flag=--workload-log-size=100GB")
        for megabytes in arguments.search_megabytes:
            search(hosts, megabytes)
        if arguments.only_search:
            return
        query(hosts, arguments.megabytes)
        docker = start_docker(hosts)
        for write_bytes in LINE_BYTES, 4096:
            compare(hosts, docker, arguments.lines, write_bytes, arguments.rounds)


if __name__ == "__main__":
    main()
