"""Measures a member's dry runs of Compose files on a managed cluster: the master's CPU time for 30 and 300 services, and ten oversized
requests at once while the master is limited to 512 MB and another team works."""

import argparse
import contextlib
import statistics
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from tenants.site import Caller, Site, site_of

MEMORY_LIMIT_MB = 512
CONCURRENT_REQUESTS = 10
# The keys of each service, in which # stands for its number.
SHAPES = {"plain": "", "container_name": "container_name: c#", "volumes": "volumes: ['v#:/data']"}


def services(count: int, keys: str = "") -> str:
    lines = [f"  s#: {{image: plain, {keys}}}\n".replace("#", str(number)) for number in range(count)]
    volumes = [f"  v{number}:\n" for number in range(count) if "volumes" in keys]
    return "services:\n" + "".join(lines) + ("volumes:\n" + "".join(volumes) if volumes else "")


OVERSIZED = {
    "3,000 services": services(3000),
    "64,000 ports": services(1, "ports: ['1025-65000:1025-65000']"),
    "600 aliases of 100 kB": f"x-big: &big {'a' * 100_000}\n" + services(600, "environment: {A: *big}"),
    # The project is just within its limit, but each service is too large.
    "100 aliases of 150 kB": f"x-big: &big {'a' * 150_000}\n" + services(100, "environment: {A: *big}"),
}
# These are accepted, and so cost the most.
LARGEST = {
    "1,000 services": services(1000),
    "100 aliases of 50 kB": f"x-big: &big {'a' * 50_000}\n" + services(100, "environment: {A: *big}"),
}


def dry_run(caller: Caller, namespace: str, file: str) -> tuple[int, str]:
    return caller.send("POST", "/api/workloads/compose?dryRun=true", {"file": file, "name": "shop", "namespace": namespace})


def cpu_seconds(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) returns."""
    return time.clock_gettime(~pid << 3 | 2)


def measure_growth(site: Site, rounds: int) -> None:
    master = site.host.daemon("master")

    def cost(file: str) -> float:
        before = cpu_seconds(master)
        status, text = dry_run(site.bob, "blog", file)
        assert status == 200, text
        return cpu_seconds(master) - before

    for name, keys in SHAPES.items():
        samples = [[cost(services(count, keys)) for count in (30, 300)] for _ in range(rounds)]
        small, large = map(statistics.median, zip(*samples, strict=True))
        print(f"{name}: {small * 1000:.0f} ms for 30 services, {large * 1000:.0f} ms for 300: {large / small:.1f} times", flush=True)


@contextlib.contextmanager
def memory_limit(pid: int) -> Iterator[None]:
    is_unified = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    root = Path("/sys/fs/cgroup" if is_unified else "/sys/fs/cgroup/memory")
    paths = dict(line.split(":", 2)[1:] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    original = root / paths["" if is_unified else "memory"].lstrip("/")
    group = (root if is_unified else original) / f"translation-{pid}"
    group.mkdir()
    try:
        (group / ("memory.max" if is_unified else "memory.limit_in_bytes")).write_text(str(MEMORY_LIMIT_MB << 20))
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            (original / "cgroup.procs").write_text(str(pid))
        group.rmdir()


def other_team_ms(site: Site) -> float:
    began = time.monotonic()
    site.ann.workloads("GET", "services")
    assert dry_run(site.ann, "zebra", services(1))[0] == 200
    return (time.monotonic() - began) * 1000


def measure_oversized(site: Site) -> None:
    master, callers = site.host.daemon("master"), [Caller(site, "bob", site.bob.token) for _ in range(CONCURRENT_REQUESTS)]
    print(f"another team's list and dry run, alone: {statistics.median(other_team_ms(site) for _ in range(5)):.0f} ms")

    def completed_at(caller: Caller, file: str) -> float:
        status, text = dry_run(caller, "blog", file)
        assert status == 200 if file in LARGEST.values() else 400 <= status < 500, (status, text[:200])
        return time.monotonic()

    with memory_limit(master), ThreadPoolExecutor(CONCURRENT_REQUESTS) as pool:
        for name, file in (OVERSIZED | LARGEST).items():
            began = time.monotonic()
            pending = [pool.submit(completed_at, caller, file) for caller in callers]
            other = [other_team_ms(site)]
            while not all(request.done() for request in pending):
                time.sleep(0.2)
                other.append(other_team_ms(site))
            seconds = max(request.result() for request in pending) - began
            peak = int(Path(f"/proc/{master}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10
            print(f"{name}: all completed in {seconds:.2f} s; the other team took at most {max(other):.0f} ms; peak {peak} MB", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only-growth", action="store_true", help="leave out the oversized requests, which kill release 0.4.0")
    options = parser.parse_args()
    with site_of(options.mesolith, 1) as created:
        measure_growth(created, options.rounds)
        if not options.only_growth:
            measure_oversized(created)
