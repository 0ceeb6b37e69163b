"""Measures the bytes that an agent writes while a service is updated, or a job runs, on another host.

Each service has a route of the ingress. The figures are the agent's `write_bytes`, which counts whole pages of files, and its `wchar`,
which counts what it passes to write(2) for any descriptor. Needs root, and Debian's `busybox-static` and `nftables`.
"""

import argparse
import json
import os
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from docker_run.images import save_all
from managed import Host, Hosts

PROJECT_SERVICES = 20
SETTLE_SECONDS = 2


def deploy(hosts: Hosts, project: str, count: int, replicas: int = 1, release: int = 0) -> None:
    """Deploys services on the first host."""
    def service(number: int) -> dict:
        return {"image": "plain", "command": ["httpd", "-f", "-p", "8000"], "stop_grace_period": "0s", "expose": [8000],
                "environment": {"RELEASE": str(release)}, "x-mesolith": {"ingress": f"s{number}.{project}.test"},
                "deploy": {"replicas": replicas, "placement": {"constraints": ["node.hostname == host1"]}}}

    file = hosts.directory / "compose.yaml"
    file.write_text(json.dumps({"services": {f"s{number}": service(number) for number in range(count)}}))
    hosts.cli("compose", "-p", project, "-f", file, "up", "--wait" if replicas else "-d")


def written(host: Host) -> dict[str, int]:
    """Waits for the last changes, and syncs so that the next write to a page counts again."""
    time.sleep(SETTLE_SECONDS)
    descriptor = os.open(host.work_dir / "agent/feed.json", os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)
    counters = Path(f"/proc/{host.daemon('agent')}/io").read_text()
    return {name: int(value) for name, value in re.findall(r"^(write_bytes|wchar): (\d+)", counters, re.MULTILINE)}


def report(what: str, host: Host, rounds: int, change: Callable[[int], object]) -> None:
    first = last = written(host)
    for number in range(1, rounds + 1):
        change(number)
        last = written(host)
    print(f"per {what}:", ", ".join(f"{name} {(last[name] - first[name]) / rounds / 1000:.1f} kB" for name in first), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath)
    parser.add_argument("--services", type=int, default=200)
    parser.add_argument("--stopped", type=int, default=0, help="how many of them have no instance, which makes the view smaller")
    parser.add_argument("--rounds", type=int, default=100, help="many rounds include the rewrites of the file")
    arguments = parser.parse_args()
    with Hosts(arguments.mesolith, 2) as hosts:
        busy, uninvolved = hosts
        save_all(hosts.registry)
        token, _ = busy.init()
        for replicas, count in ((0, arguments.stopped), (1, arguments.services - arguments.stopped - 1)):
            for first in range(0, count, PROJECT_SERVICES):
                deploy(hosts, f"p{replicas}-{first}", min(PROJECT_SERVICES, count - first), replicas)
        deploy(hosts, "web", 1)
        uninvolved.join(token)
        deploy(hosts, "web", 1, release=-1)
        print(f"{arguments.services} services, a file of {(uninvolved.work_dir / 'agent/feed.json').stat().st_size / 1000:.0f} kB")
        report("update", uninvolved, arguments.rounds, lambda number: deploy(hosts, "web", 1, release=number))
        job = ["job", "run", "report", "--image=plain", "--constraint=hostname:IS:host1", "--", "true"]
        report("job run", uninvolved, arguments.rounds, lambda _: hosts.cli(*job))
        assert not list(uninvolved.work_dir.glob("agent/slaves/*/frameworks/*")), "the agent has run a task"


if __name__ == "__main__":
    main()
