"""Compares the CPU time that masters of several builds spend per launch of the built-in scheduler, on emulated agents."""

import argparse
import asyncio
import json
import os
import statistics
import sys
import time
import urllib.request
from collections import defaultdict
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import free_ports
from daemons import TIMEOUT, get, start, wait, workspace
from mesos_agents import field, resources, run_agent

AGENTS = 100
# The number of workloads, and the tasks of each.
WORKLOADS = {"array": (1, 1000), "jobs": (200, 1), "services": (50, 10)}


def registration(number: int) -> bytes:
    """Returns a RegisterSlaveMessage."""
    capabilities = b"".join(field(4, field(1, kind)) for kind in (1, 2, 3))
    return field(1, field(1, f"host-{number}") + resources(3, 32.0, 65536.0)) + field(2, "1.11.0") + capabilities


def submit(port: int, kind: str, name: str, count: int) -> None:
    def post(path: str, body: dict) -> None:
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
        urllib.request.urlopen(request, timeout=TIMEOUT).close()

    needs = {"cpus": 1, "mem": 128, "disk": 0}
    if kind == "services":
        post("/v2/apps", needs | {"id": name, "cmd": "true", "instances": count, "portDefinitions": []})
    else:
        post("/v1/scheduler/iso8601", needs | {"name": name, "command": "true", "schedule": "R1//P1D", "mesolith": {"count": count}})


def launch(port: int, pid: int, kind: str) -> float:
    """Returns the master's CPU milliseconds per launch."""

    def cpu_ms() -> float:
        return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15])) * 1000 / os.sysconf("SC_CLK_TCK")

    def launched() -> int:
        time.sleep(0.5)
        return json.loads(get(port, "/metrics/snapshot"))["master/tasks_staging"]

    (workloads, count), before, began = WORKLOADS[kind], launched(), cpu_ms()
    for number in range(workloads):
        submit(port, kind, f"{kind}-{number}", count)
    wait("the launches", lambda: launched() == before + workloads * count)
    return (cpu_ms() - began) / (workloads * count)


async def measure(mesolith: str, directory: Path) -> dict[str, float]:
    port, servers = free_ports(1), []
    master = start(directory, port, mesolith, "master", "--ip=127.0.0.1", "--accept-mesos-agents")
    wait("a leader", lambda: json.loads(get(port, "/metrics/snapshot"))["master/elected"])
    await asyncio.gather(*(run_agent(port, registration(number), servers, "Register") for number in range(AGENTS)))
    return {kind: await asyncio.to_thread(launch, port, master.pid, kind) for kind in WORKLOADS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, nargs="+", help="the builds of `mesolith`, which alternate")
    parser.add_argument("--rounds", type=int, default=5)
    arguments, costs = parser.parse_args(), defaultdict(list)
    for binary in [str(path.resolve()) for path in arguments.binaries] * arguments.rounds:
        with workspace(binary) as directory:
            for kind, cost in asyncio.run(measure(binary, directory)).items():
                costs[kind, binary].append(cost)
    for (kind, binary), found in sorted(costs.items()):
        print(f"{kind}: {statistics.median(found):.2f} ms per launch ({min(found):.2f} to {max(found):.2f}) with {binary}")


if __name__ == "__main__":
    main()
