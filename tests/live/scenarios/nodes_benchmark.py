"""Measures `init` to the first task, `join` to the first offer, and launch throughput beside an open cluster."""

import contextlib
import json
import os
import random
import ssl
import statistics
import subprocess
import time
from collections.abc import Callable
from http.client import HTTPSConnection
from pathlib import Path

from daemons import TIMEOUT, wait
from managed import Host, Hosts

ROUNDS = 5
TASKS = 100
# What `init` gives an agent, so that only the security differs.
CONTAINERS = ["--containerizers=docker,mesos", "--isolation=cgroups/all,filesystem/linux,namespaces/pid,namespaces/ipc,volume/secret"]


def report(name: str, values: list[float]) -> None:
    print(f"  {name}: {statistics.median(values):.2f} ({min(values):.2f}-{max(values):.2f})", flush=True)


def run(mesolith: str, _: random.Random) -> None:
    first_task, first_offer = zip(*(measure_start(mesolith) for _ in range(ROUNDS)))
    report("init to the first task, s", first_task)
    report("join to the first offer, s", first_offer)
    with Hosts(mesolith, 4) as hosts:
        master, agent, open_master, open_agent = hosts
        agent.join(master.init("--no-agent")[0])
        start_open(open_master, "master")
        start_open(open_agent, "agent", f"--master={open_master.address}", *CONTAINERS)
        wait("the open cluster", lambda: "registered with the leader" in open_agent.log())
        managed = ([master.daemon("master"), agent.daemon("agent")], hosts.environment)
        unsecured = ([open_master.process.pid, open_agent.process.pid], hosts.environment | {"MESOLITH_MASTER": open_master.address})
        # The first round warms both up.
        rounds = [[launch(hosts, number, *it) for it in (managed, unsecured)] for number in range(ROUNDS + 1)][1:]
    report("tasks per second, managed", [ours[0] for ours, _ in rounds])
    report("tasks per second, open", [theirs[0] for _, theirs in rounds])
    report("ratio of throughput", [ours[0] / theirs[0] for ours, theirs in rounds])
    report("ratio of the daemons' CPU time", [ours[1] / theirs[1] for ours, theirs in rounds])


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def measure_start(mesolith: str) -> tuple[float, float]:
    with Hosts(mesolith, 2) as hosts:
        (first, second), marker = hosts, hosts.directory / "ran"

        def run_first_task() -> None:
            first.init()
            hosts.cli("job", "run", "first", "--detach", "--", f"touch {marker}", env=hosts.environment)
            wait("the task", marker.exists)

        first_task, token = timed(run_first_task), hosts.token()
        with contextlib.closing(subscribe(first, hosts.context(first.administrator))) as connection:
            events = connection.getresponse()

            def receive_offer() -> None:
                second.join(token, detach=True)
                while f'"hostname":"{second.name}"'.encode() not in events.read(int(events.readline())):
                    pass

            return first_task, timed(receive_offer)


def subscribe(master: Host, context: ssl.SSLContext) -> HTTPSConnection:
    connection = HTTPSConnection(master.address, context=context, timeout=TIMEOUT)
    call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "root", "name": "benchmark"}}}
    connection.request("POST", "/api/v1/scheduler", json.dumps(call), {"Content-Type": "application/json", "Accept": "application/json"})
    return connection


def start_open(host: Host, *words: str) -> None:
    with open(host.work_dir.with_suffix(".log"), "ab") as log:
        command = [*host.enter, host.hosts.mesolith, *words, "--allow-unauthenticated", f"--ip={host.ip}", f"--work-dir={host.work_dir}"]
        if words[0] == "agent":
            host.hosts.runtime_dirs.append(Path("/dev/shm", host.hosts.directory.name))
            command.append(f"--runtime-dir={host.hosts.runtime_dirs[-1]}")
        host.process = subprocess.Popen(command, stderr=log, env=host.environment())


def launch(hosts: Hosts, number: int, daemons: list[int], environment: dict[str, str]) -> tuple[float, float]:
    """Runs a job, and returns its tasks per second and the daemons' CPU seconds."""

    def cpu() -> float:
        fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in daemons]
        return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")

    before, words = cpu(), ["job", "run", f"many{number}", f"--count={TASKS}", "--cpus=0.05", "--mem=32", "--", "true"]
    return TASKS / timed(lambda: hosts.cli(*words, env=environment)), cpu() - before
