"""The latency of a service that declares nothing beside busy jobs, and the CPU that preemptible jobs find."""

import contextlib
import math
import random
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from daemons import wait
from managed import Hosts
from scenarios.eviction import cgroup
from shop.sides import Docker
from tenants.site import Site

from colocated.testbed import HOST_CORE, SCALE, confine, cpu_seconds, deploy, deploy_site, on_host_core, percentile, prefer, request, send

ROUNDS, REQUESTS_PER_SECOND = 3, 30
# The first container on Docker's bridge.
DOCKER_ADDRESS = "198.51.100.2"


def sample(address: str, seconds: float) -> list[float]:
    """Spaces the requests irregularly, so that they neither follow the scheduler's tick nor queue up on an idle host."""
    rng = random.Random(1)
    offsets = [(number + rng.random() / 2) / REQUESTS_PER_SECOND for number in range(round(seconds * SCALE * REQUESTS_PER_SECOND))]
    return [latency for _, latency in send(address, offsets)]


def utilization(hosts: Hosts, seconds: float) -> float:
    began, before = time.monotonic(), cpu_seconds(hosts)
    time.sleep(seconds)
    return (cpu_seconds(hosts) - before) / (time.monotonic() - began)


@contextlib.contextmanager
def job(site: Site, seconds: int, *flags: str) -> Iterator[None]:
    """Keeps another team's busy job running."""
    number = site.bob.run("job", "run", "blog.batch", "--detach", "--image=work", *flags, "--", f"work {seconds}").stdout.strip()
    wait("the job", lambda: utilization(site.hosts, 0.5) > 0.05, 180)
    time.sleep(1)
    yield
    site.bob.run("job", "stop", "blog.batch")
    wait("its end", lambda: time.sleep(0.5) or site.bob.workloads("GET", f"runs/blog.batch/{number}")["endedAt"])


def run(hosts: Hosts, directory: Path) -> None:
    docker, pinned = Docker(directory, hosts.registry), ["run", "--detach", "--pull=never", f"--cpuset-cpus={HOST_CORE}"]
    docker.run(*pinned, "work")
    wait("Docker's server", lambda: request(DOCKER_ADDRESS, 0))
    with on_host_core():
        # One core, and the service's nominal reservation.
        site = Site(hosts.mesolith, hosts, "cpus:1.005;mem:2048;disk:4096")
    confine(hosts)
    prefer(cgroup(site.host, "cpu").with_name(f"{directory.name}-docker"))
    address, results, filled = deploy_site(site), defaultdict(list), []
    for _ in range(math.ceil(ROUNDS * min(SCALE, 1))):
        results["alone"].append(sample(address, 12))
        with job(site, 120, "--preemptible", "--count=4", "--cpus=0.25"):
            began, before = time.monotonic(), cpu_seconds(hosts)
            results["beside preemptible jobs"].append(sample(address, 12))
            filled.append(f"{(cpu_seconds(hosts) - before) / (time.monotonic() - began):.0%}")
        with job(site, 120, "--cpus=1"):
            results["beside an ordinary job"].append(sample(address, 5))
        docker.run(*pinned, "--name=job", "--network=none", "work", "work", "120")
        results["the same pair under Docker"].append(sample(DOCKER_ADDRESS, 5))
        docker.run("rm", "--force", "job")
    for name, rounds in results.items():
        times = [latency for one in rounds for latency in one]
        tails = ", ".join(f"{percentile(one, 99):.1f}" for one in rounds)
        print(f"{name}: {len(times)} requests, mean {statistics.mean(times):.1f} ms, p50 {percentile(times, 50):.1f} ms,",
              f"p99 {percentile(times, 99):.1f} ms (rounds: {tails})", flush=True)
    print(f"CPU in use beside those preemptible jobs: {', '.join(filled)}")
    deploy(site, "idle", deploy={"replicas": 2, "resources": {"reservations": {"cpus": "0.5"}}})
    began = time.monotonic()
    with job(site, 2, "--preemptible", "--count=100", "--cpus=0.25"):
        waited = time.monotonic() - began
        print(f"CPU in use on a host that idle services have reserved: {utilization(hosts, 20 * SCALE):.0%}, after {waited:.0f} s")
