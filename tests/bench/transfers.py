"""Measures the CPU time of `job fetch` beside `compose cp`, of `job logs` beside `logs`, and the delay of `logs --follow`.

CPU times add up the client, the master and the agent, with the processes that those start. Each program gets a cluster of its own.
Needs root and Debian's `busybox-static`.
"""

import argparse
import os
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from docker_run.images import save_all
from managed import Hosts

# Each script creates the directory `out`, with this many files.
CONTENTS = {
    "32 MiB": ("mkdir out; dd if=/dev/urandom of=out/data bs=1M count=32 2>/dev/null", 1),
    "300 small files": ("mkdir out; for n in $(seq 300); do echo $n > out/$n; done", 300),
}
INDEXES = 100
# Longer than a poll of any follower, and no multiple of one.
LINE_INTERVAL = 0.61


def cpu_seconds(hosts: Hosts) -> float:
    """Returns the CPU time of the ended clients, and of the daemons with their ended children."""
    own, ticks = resource.getrusage(resource.RUSAGE_CHILDREN), 0
    for name in "master", "agent":
        fields = Path(f"/proc/{hosts.all[0].daemon(name)}/stat").read_text().rpartition(")")[2].split()
        ticks += sum(map(int, fields[11:15]))
    return own.ru_utime + own.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


def compare(hosts: Hosts, label: str, commands: dict[str, Callable[[], None]], rounds: int) -> None:
    """Runs two commands in turn, and prints their mean CPU times."""
    totals = dict.fromkeys(commands, 0.0)
    for _ in range(rounds):
        for name, command in commands.items():
            before = cpu_seconds(hosts)
            command()
            totals[name] += cpu_seconds(hosts) - before
    first, second = totals.values()
    times = ", ".join(f"`{name}` {total / rounds * 1000:.0f} ms" for name, total in totals.items())
    print(f"  CPU for {label}: {times}; {first / second:.1f} times", flush=True)


def copies(hosts: Hosts, label: str, rounds: int) -> None:
    (script, count), output = CONTENTS[label], hosts.directory / "output"
    name, file = f"files{count}", hosts.directory / "compose.yaml"
    hosts.cli("job", "run", name, "--image=plain", "--", script)
    file.write_text("services: {files: {image: plain, init: true, command: [sleep, '1000']}}\n")
    compose = ["compose", "-p", f"project{count}", "-f", file]
    hosts.cli(*compose, "up", "--wait")
    hosts.cli(*compose, "exec", "-T", "files", "sh", "-c", f"cd /tmp; {script}", stdin=subprocess.DEVNULL)

    def copy(*words: str | Path) -> None:
        output.mkdir()
        hosts.cli(*words, output, stdin=subprocess.DEVNULL)
        assert len(list((output / "out").iterdir())) == count
        shutil.rmtree(output)

    commands = {"job fetch": lambda: copy("job", "fetch", name, "out", "-o"), "compose cp": lambda: copy(*compose, "cp", "files:/tmp/out")}
    compare(hosts, label, commands, rounds)
    hosts.cli(*compose, "down")


def array(hosts: Hosts, rounds: int) -> None:
    hosts.cli("job", "run", "array", "--image=plain", f"--count={INDEXES}", "--", "echo $MESOLITH_JOB_INDEX", timeout=600)

    def read(*words: str) -> None:
        assert hosts.cli(*words, "array").count("\n") == INDEXES

    compare(hosts, f"{INDEXES} one-line indexes", {"job logs": lambda: read("job", "logs"), "logs": lambda: read("logs")}, rounds)


def delays(hosts: Hosts, lines: int) -> None:
    """Times each line from its write to a FIFO that a service copies, until a follower has printed it."""
    fifo = hosts.directory / "lines"
    os.mkfifo(fifo)
    fifo.chmod(0o666)
    hosts.cli("service", "run", "echo", "--", f"exec cat {fifo}")
    with fifo.open("w", buffering=1) as writer:
        for words in ["logs"], ["service", "logs"]:
            command, times = [hosts.mesolith, *words, "echo", "--follow", "--tail=1"], []
            writer.write("start\n")
            time.sleep(LINE_INTERVAL)
            with subprocess.Popen(command, env=hosts.administrator(), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as follower:
                try:
                    assert follower.stdout.readline().endswith(b"start\n")
                    for number in range(lines):
                        time.sleep(LINE_INTERVAL + number / 97)
                        began = time.monotonic()
                        writer.write(f"{number}\n")
                        assert follower.stdout.readline().endswith(b"%d\n" % number)
                        times.append((time.monotonic() - began) * 1000)
                finally:
                    follower.terminate()
            spread = f"{statistics.median(times):.0f} ms ({min(times):.0f} to {max(times):.0f})"
            print(f"  delay of `{' '.join(words)} --follow`: {spread}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath, nargs="+", help="the programs to compare")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--lines", type=int, default=20, help="the number of lines whose delay is measured")
    arguments = parser.parse_args()
    for mesolith in arguments.mesolith:
        print(mesolith, flush=True)
        with Hosts(mesolith, 1) as hosts:
            save_all(hosts.registry)
            hosts.all[0].init()
            for label in CONTENTS:
                copies(hosts, label, arguments.rounds)
            array(hosts, arguments.rounds)
            delays(hosts, arguments.lines)


if __name__ == "__main__":
    main()
