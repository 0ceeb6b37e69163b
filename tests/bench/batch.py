"""Compares the job queue with HyperQueue and Slurm: three masters, one agent with its default isolation, and 16 slots. Run it as root."""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from builtin import User, http, user_of
from cluster import free_ports
from daemons import cli, wait

SLOTS = 16
SLEEP_SECONDS = 0.1
# Concurrent clients that submit separate jobs.
SUBMITTERS = 4
# Returns the seconds that an array of a command takes.
Array = Callable[[int, list[str]], float]

SLURM_CONF = """
ClusterName=bench
SlurmctldHost={host}(127.0.0.1)
SlurmctldPort={port}
SlurmdPort={agent_port}
SlurmUser=root
AuthInfo=socket={directory}/munge.socket
StateSaveLocation={directory}/state
SlurmdSpoolDir={directory}/spool
SlurmctldPidFile={directory}/slurmctld.pid
SlurmdPidFile={directory}/slurmd.pid
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters={parameters}
SlurmdParameters=config_overrides
NodeName={host} NodeAddr=127.0.0.1 CPUs={slots}
PartitionName=all Nodes=ALL Default=YES
"""


class Mesolith:
    """Runs jobs that each take a sixteenth of the agent's CPUs."""

    def __init__(self, user: User) -> None:
        self.user, self.arrays = user, 0
        self.leader = user.cluster.masters[user.leader()]["address"]
        (agent,) = json.loads(http(f"{self.leader}/slaves")[1])["slaves"]
        self.needs = ["--cpus", str(agent["resources"]["cpus"] / SLOTS), "--mem", "32"]

    def array(self, count: int, command: list[str]) -> float:
        self.arrays += 1
        name = f"array-{self.arrays}"
        job = {"name": name, "shell": False, "command": command[0], "arguments": command, "cpus": float(self.needs[1]), "mem": 32}
        job |= {"disk": 0, "retries": 0, "schedule": "R/2099-01-01T00:00:00Z/P1D", "mesolith": {"count": count, "parallelism": SLOTS}}
        self.user.apply(job, noun="job")
        self.user.run("job", "start", name, "-d")
        while not (run := self.get(f"jobs/{name}")["runs"][0])["endedAt"]:
            time.sleep(1)
        assert run["succeeded"] == count, run
        return (datetime.fromisoformat(run["endedAt"]) - datetime.fromisoformat(run["due"])).total_seconds()

    def submissions(self, count: int) -> float:
        began = time.time()
        rest = ["--master", self.leader, *self.needs, "-d", "--", "true"]
        submit_all(count, lambda it: cli(self.user.cluster.mesolith, "job", "run", f"one-{it}", *rest))
        while True:
            runs = [it["runs"][0] for it in self.get("jobs")["jobs"] if it["name"].startswith("one-")]
            if all(it["endedAt"] for it in runs):
                assert [it["state"] for it in runs] == ["succeeded"] * count
                return max(datetime.fromisoformat(it["endedAt"]).timestamp() for it in runs) - began
            time.sleep(1)

    def get(self, path: str) -> dict:
        return json.loads(http(f"{self.leader}/v1/scheduler/mesolith/{path}")[1])


def submit_all(count: int, submit: Callable[[int], object]) -> None:
    with ThreadPoolExecutor(SUBMITTERS) as pool:
        list(pool.map(submit, range(count)))


@contextmanager
def daemon(directory: Path, *command: str | Path, **options: object) -> Iterator[None]:
    with open(directory / "log", "ab") as log, subprocess.Popen(command, cwd=directory, stdout=log, stderr=log, **options) as process:
        try:
            yield
        finally:
            process.terminate()


def hyperqueue(python: str, directory: Path, count: int, command: list[str]) -> float:
    """Runs a server without a journal, and one worker."""
    output = directory / f"hyperqueue-{time.monotonic_ns()}"
    script = Path(__file__).with_name("hyperqueue_array.py")
    return float(cli(python, "-B", script, str(count), str(SLOTS), output, *command).stdout.split()[-1])


def xargs(count: int, command: list[str]) -> float:
    began = time.monotonic()
    cli("xargs", f"-P{SLOTS}", "-I{}", *command, input="x\n" * count)
    return time.monotonic() - began


def slurm(directory: Path, count: int, parameters: str, seconds_max: float) -> tuple[float, int]:
    """Returns the seconds until all jobs have ended or the time is up, and the number of jobs that have ended."""
    for name in ("state", "spool"):
        (directory / name).mkdir(parents=True)
    port, host = free_ports(2), socket.gethostname().split(".")[0]
    conf = SLURM_CONF.format(host=host, port=port, agent_port=port + 1, directory=directory, parameters=parameters, slots=SLOTS)
    (directory / "slurm.conf").write_text(conf)
    (directory / "munge.key").write_bytes(os.urandom(128))
    (directory / "munge.key").chmod(0o600)
    env = os.environ | {"SLURM_CONF": str(directory / "slurm.conf")}
    munge = [f"--socket={directory}/munge.socket", *(f"--{it}-file={directory}/munge.{it}" for it in ("key", "pid", "seed"))]
    with daemon(directory, "munged", "--foreground", "--force", *munge):
        wait("munged", (directory / "munge.socket").exists)
        with daemon(directory, "slurmctld", "-D", env=env), daemon(directory, "slurmd", "-D", env=env):
            wait(
                "Slurm's node",
                lambda: subprocess.run(["sinfo", "-h", "-o%t"], env=env, capture_output=True, check=False).stdout == b"idle\n",
            )
            began = time.monotonic()
            submit_all(count, lambda _: cli("sbatch", "--wrap", "true", cwd=directory, env=env))
            while (left := len(cli("squeue", "-h", "-o%i", env=env).stdout.split())) and time.monotonic() - began < seconds_max:
                time.sleep(0.5)
            return time.monotonic() - began, count - left


def measure_arrays(arguments: argparse.Namespace, systems: dict[str, Array]) -> None:
    for _ in range(arguments.rounds if arguments.count else 0):
        rates = {name: arguments.count / array(arguments.count, ["true"]) for name, array in systems.items()}
        ratio = f"; {rates['Mesolith'] / rates['HyperQueue']:.2f} times HyperQueue" if "HyperQueue" in rates else ""
        print(
            f"array of {arguments.count} times true, tasks a second:",
            ", ".join(f"{it} {rates[it]:.0f}" for it in rates) + ratio,
            flush=True,
        )
    for name, array in systems.items():
        if arguments.sleeps and name != "xargs":
            used = arguments.sleeps * SLEEP_SECONDS / SLOTS / array(arguments.sleeps, ["sleep", str(SLEEP_SECONDS)])
            print(f"slot utilization with {arguments.sleeps} tasks of 100 ms: {name} {used:.1%}", flush=True)


def measure_submissions(arguments: argparse.Namespace, mesolith: Mesolith) -> None:
    count = arguments.submissions
    seconds = mesolith.submissions(count)
    print(f"{count} separate submissions: Mesolith {seconds:.1f} s", flush=True)
    if shutil.which("slurmctld"):
        peer, ended = slurm(mesolith.user.directory / "slurm", count, arguments.slurm_parameters, arguments.slurm_seconds)
        print(f"Slurm ended {ended} in {peer:.1f} s; {count / seconds / (ended / peer):.1f} times its rate", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--python", help="a Python with the `hyperqueue` package; without it, that peer is left out")
    parser.add_argument("--count", type=int, default=10_000, help="the size of the array of `true`; 0 skips it")
    parser.add_argument("--rounds", type=int, default=1, help="alternating rounds of that array")
    parser.add_argument("--sleeps", type=int, default=3200, help="the size of the array of 100 ms tasks; 0 skips it")
    parser.add_argument("--submissions", type=int, default=1000, help="the number of separate jobs; 0 skips them")
    parser.add_argument("--slurm-parameters", default="batch_sched_delay=3", help="SchedulerParameters; the default is Slurm's")
    parser.add_argument("--slurm-seconds", type=float, default=600, help="when to stop Slurm and compare rates")
    arguments = parser.parse_args()
    # Nothing is deleted until the end: some filesystems create files slowly after mass deletions.
    with user_of(str(arguments.mesolith.resolve()), 3, 1) as user:
        mesolith = Mesolith(user)
        mesolith.array(SLOTS, ["true"])
        systems = {"Mesolith": mesolith.array, "xargs": xargs}
        if arguments.python:
            systems["HyperQueue"] = partial(hyperqueue, arguments.python, user.directory)
        measure_arrays(arguments, systems)
        if arguments.submissions:
            measure_submissions(arguments, mesolith)


if __name__ == "__main__":
    main()
