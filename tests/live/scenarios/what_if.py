"""`replay what-if` predicts the waits of a real second run within 15 %, with a host more and with a host less."""

import json
import random
import shutil
import subprocess
import time
from unittest import SkipTest

from daemons import TIMEOUT, wait
from managed import Hosts
from tenants.site import Site

RESOURCES = "cpus:3;mem:2048;disk:4096"
TOLERANCE = 0.15
# Each array's name, the second of its submission, its number of tasks, and their CPUs. A task takes 6 to 12 seconds.
ARRAYS = [("blog.render", 0, 30, 1), ("zebra.report", 10, 24, 0.5)]
TASK = "sleep $((6 + MESOLITH_JOB_INDEX * 5 % 7))"
IDLE = {"image": "plain", "command": "sleep 1000", "deploy": {"resources": {"reservations": {"cpus": "0.5"}}}}
PROJECT = {"services": {"db": IDLE | {"volumes": ["data:/data"]}, "web": IDLE | {"depends_on": ["db"]}}, "volumes": {"data": {}}}


def submit(site: Site) -> None:
    """Deploys an application, and runs the arrays of two teams to their ends."""
    (site.directory / "compose.yaml").write_text(json.dumps(PROJECT))
    site.bob.run("compose", "--namespace=blog", "-p", "shop", "up", "--wait", cwd=site.directory, stdin=subprocess.DEVNULL)
    began = time.monotonic()
    for name, second, count, cpus in ARRAYS:
        time.sleep(max(0, began + second - time.monotonic()))
        member = site.bob if name.startswith("blog") else site.ann
        member.run("job", "run", name, "--detach", "--image=plain", f"--count={count}", f"--cpus={cpus}", "--", TASK)

    def have_succeeded() -> bool:
        time.sleep(3)
        return all(site.admin.workloads("GET", f"runs/{name}/1")["succeeded"] == count for name, _, count, _ in ARRAYS)

    wait("the arrays", have_succeeded, 5 * TIMEOUT)


def record(mesolith: str, count: int, *change: str) -> dict[str, dict]:
    """Returns the real waits on some hosts, and those that are predicted for a change: of all tasks, and of each array."""
    with Hosts(mesolith, count) as hosts:
        site = Site(mesolith, hosts, RESOURCES)
        site.admin.run("role", "set", "zebra", "--limit=cpus:9")
        for host in hosts.all[1:]:
            host.join(hosts.token(), f"--agent-flag=--resources={RESOURCES}")
        submit(site)
        command = ["replay", "what-if", site.host.work_dir / "master", "--from=1", *change]
        print(f"$ mesolith replay what-if DIR --from 1 {' '.join(change)}\n{hosts.cli(*command)}", flush=True)
        outlook = json.loads(hosts.cli(*command, "--json"))
        assert (outlook["estimated_tasks"], outlook["rejected_requests"], outlook["would_have"]["waits"]["waiting"]) == (0, [], 0), outlook
    arrays = {workload["name"]: workload for workload in outlook["workloads"] if not workload["name"].startswith("/")}
    return {"all tasks": {side: outlook[side]["waits"] for side in ("happened", "would_have")}} | arrays


def run(mesolith: str, _: random.Random) -> None:
    if not shutil.which("busybox"):
        raise SkipTest("needs busybox-static")
    small, large = record(mesolith, 2, "--copy-agent", "host2"), record(mesolith, 3, "--without-agent", "host3")
    errors = []
    for change, first, second in [("2 to 3 hosts", small, large), ("3 to 2 hosts", large, small)]:
        for name in first:
            for figure in ("median_ms", "p90_ms"):
                predicted, real = first[name]["would_have"][figure], second[name]["happened"][figure]
                errors.append(predicted / real - 1)
                print(f"{change}, {name}, {figure}: predicted {predicted}, real {real}, {errors[-1]:+.1%}")
    assert max(map(abs, errors)) <= TOLERANCE, errors
