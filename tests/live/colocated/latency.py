"""The latency of a service that declares nothing beside busy jobs, and the CPU that preemptible jobs find."""

import contextlib
import math
import random
import statistics
import time
from collections.abc import Iterator
from pathlib import Path

from daemons import wait
from managed import Hosts
from scenarios.protection import groups
from shop.sides import Docker
from tenants.site import Site

from colocated.testbed import HOST_CORE, SCALE, confine, cpu_seconds, deploy, deploy_site, on_host_core, percentile, request, send

REQUESTS_PER_SECOND = 30
# Short phases alternate, so that a disturbance of the machine affects both sides of a comparison.
PHASE_SECONDS, TAIL_ROUNDS, MEAN_ROUNDS = 4, 9, 2
# The first container on Docker's bridge.
DOCKER_ADDRESS = "198.51.100.2"
DOCKER_RUN = ["run", "--detach", "--pull=never", f"--cpuset-cpus={HOST_CORE}"]


def sample(address: str) -> list[float]:
    """Spaces the requests irregularly, so that they neither follow the scheduler's tick nor queue up on an idle host."""
    rng = random.Random(1)
    offsets = [(number + rng.random() / 2) / REQUESTS_PER_SECOND for number in range(PHASE_SECONDS * REQUESTS_PER_SECOND)]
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
    time.sleep(0.5)
    yield
    site.bob.run("job", "stop", "blog.batch")
    wait("its end", lambda: time.sleep(0.5) or site.bob.workloads("GET", f"runs/blog.batch/{number}")["endedAt"])
    time.sleep(0.5)


def report(name: str, times: list[float]) -> None:
    percentiles = ", ".join(f"p{percent} {percentile(times, percent):.1f} ms" for percent in (50, 95, 98, 99))
    print(f"{name}: {len(times)} requests, mean {statistics.mean(times):.1f} ms, {percentiles}", flush=True)


def compare_means(site: Site, address: str, docker: Docker) -> None:
    own, reference = [], []
    for _ in range(math.ceil(MEAN_ROUNDS * SCALE)):
        with job(site, 120, "--cpus=1"):
            own += sample(address)
        docker.run(*DOCKER_RUN, "--name=job", "--network=none", "work", "work", "120")
        reference += sample(DOCKER_ADDRESS)
        docker.run("rm", "--force", "job")
    report("beside an ordinary job", own)
    report("the same pair under Docker", reference)
    print(f"ratio of the means: {statistics.mean(own) / statistics.mean(reference):.2f}")


def compare_tails(site: Site, address: str) -> None:
    alone, beside, filled = [], [], []
    for _ in range(math.ceil(TAIL_ROUNDS * SCALE)):
        alone += sample(address)
        with job(site, 120, "--preemptible", "--count=4", "--cpus=0.25"):
            wait("all four tasks", lambda: len(groups(site, "cpu", "blog.batch")) == 4)
            began, before = time.monotonic(), cpu_seconds(site.hosts)
            beside += sample(address)
            filled.append((cpu_seconds(site.hosts) - before) / (time.monotonic() - began))
    report("alone", alone)
    report("beside preemptible jobs", beside)
    print(f"ratio of the p99s: {percentile(beside, 99) / percentile(alone, 99):.2f}, with {statistics.mean(filled):.0%} of the CPU in use")


def run(hosts: Hosts, directory: Path) -> None:
    docker = Docker(directory, hosts.registry)
    docker.run(*DOCKER_RUN, "work")
    wait("Docker's server", lambda: request(DOCKER_ADDRESS, 0))
    with on_host_core():
        # One core, and the service's nominal reservation.
        site = Site(hosts.mesolith, hosts, "cpus:1.005;mem:2048;disk:4096")
    confine(hosts)
    address = deploy_site(site)
    compare_means(site, address, docker)
    compare_tails(site, address)
    deploy(site, "idle", deploy={"replicas": 2, "resources": {"reservations": {"cpus": "0.5"}}})
    began = time.monotonic()
    with job(site, 2, "--preemptible", "--count=100", "--cpus=0.25"):
        waited = time.monotonic() - began
        print(f"CPU in use on a host that idle services have reserved: {utilization(hosts, 15 * SCALE):.0%}, after {waited:.0f} s")
