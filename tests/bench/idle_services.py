"""Compares one managed host with Docker in Swarm mode: idle CPU, the time to start containers, and the memory beside them.

Both deploy the same Compose file on their overlay networks, one after the other, in private namespaces. CPU time and memory (PSS) are
those of all processes but the containers' programs. Needs root, and Debian's `docker.io` and `busybox-static`.
"""

import argparse
import collections
import contextlib
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import remove_cgroups
from daemons import cli, wait
from docker_run.images import save_all
from managed import GATEWAY, Hosts

PROGRAM = "sleep\x0086399\x00"
SERVICE = "  {}: {{image: plain, command: [sleep, '86399'], stop_grace_period: 0s, deploy: {{replicas: {}, endpoint_mode: dnsrr}}}}\n"
IDLE_CONTAINERS = 10
SETTLE_SECONDS = 10
# A side has stopped making progress after this long without a new container.
STALL_SECONDS = 60
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
Deploy = Callable[[Path], subprocess.Popen]


def processes() -> Iterator[tuple[int, str]]:
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            yield int(name), Path(f"/proc/{name}/cmdline").read_text()


def total(measure: Callable[[int], float]) -> collections.Counter:
    """Sums a measure over the daemons, shims and helpers, by their commands."""
    sums = collections.Counter()
    for pid, command in processes():
        if pid != 1 and command and not command.startswith("sleep"):
            with contextlib.suppress(OSError):
                sums[" ".join(Path(word).name for word in command.split("\0")[:2] if not word.startswith("-"))] += measure(pid)
    return sums


def cpu_seconds(pid: int) -> float:
    """Includes the children that it has waited for."""
    children = sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]))
    return time.clock_gettime(~pid << 3 | 2) + children / os.sysconf("SC_CLK_TCK")


def pss_megabytes(pid: int) -> float:
    return sum(map(int, re.findall(r"^Pss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE))) / 1024


def mesolith(hosts: Hosts) -> Deploy:
    hosts.all[0].init()
    command = [hosts.mesolith, "compose", "-p", "bench", "up", "-d"]
    return lambda file: subprocess.Popen(command, cwd=file.parent, env=hosts.environment, **QUIET)


def swarm(hosts: Hosts) -> Deploy:
    root = hosts.directory
    host = f"--host=unix://{root}/docker.sock"
    daemon = ["dockerd", host, f"--data-root={root}/lib/docker", f"--cgroup-parent=/{root.name}"]
    daemon += ["--exec-opt=native.cgroupdriver=cgroupfs"]
    with open(root / "dockerd.log", "wb") as log:
        subprocess.Popen(daemon, stdout=log, stderr=log, env=hosts.environment | {"DOCKER_SERVICE_PREFER_OFFLINE_IMAGE": "1"})
    wait("dockerd", (root / "docker.sock").exists)
    cli("docker", host, "load", "--input", hosts.registry / "plain.tar")
    cli("docker", host, "swarm", "init", f"--advertise-addr={GATEWAY}")
    command = ["docker", host, "stack", "deploy", "--resolve-image=never", "bench", "-c"]
    return lambda file: subprocess.Popen([*command, file], **QUIET)


def add_service(deploy: Deploy, file: Path, replicas: int) -> tuple[float, int]:
    """Returns the seconds until its programs ran, and the number of all running containers."""
    def running() -> int:
        return sum(command == PROGRAM for _, command in processes())

    count = before = running()
    file.write_text(file.read_text() + SERVICE.format(f"s{before}", replicas))
    began = progressed = time.monotonic()
    client = deploy(file)
    while count < before + replicas and time.monotonic() - progressed < STALL_SECONDS:
        assert not client.poll(), "the deployment has failed"
        time.sleep(max(0.1, (time.monotonic() - began) / 50))
        if (now := running()) > count:
            count, progressed = now, time.monotonic()
    client.kill()
    client.wait()
    return progressed - began, count


def idle_cpu(seconds: int) -> dict[str, float]:
    """Returns the percentage of a CPU by command."""
    time.sleep(SETTLE_SECONDS)
    before = total(cpu_seconds)
    time.sleep(seconds)
    return {name: 100 * used / seconds for name, used in (total(cpu_seconds) - before).items()}


def measure(side: Callable[[Hosts], Deploy], hosts: Hosts, arguments: argparse.Namespace) -> dict[str, float]:
    save_all(hosts.registry)
    deploy, file = side(hosts), hosts.directory / "compose.yaml"
    file.write_text("version: '3.8'\nservices:\n")
    assert add_service(deploy, file, IDLE_CONTAINERS)[1] == IDLE_CONTAINERS
    few = idle_cpu(arguments.seconds)
    seconds, count = add_service(deploy, file, arguments.containers)
    assert count == IDLE_CONTAINERS + arguments.containers, count
    cpu = idle_cpu(arguments.seconds)
    memory = total(pss_megabytes)
    for name, megabytes in memory.most_common():
        print(f"{name:40} {megabytes:7.1f} MB {cpu.get(name, 0):7.3f} % of a CPU", flush=True)
    if side is mesolith and arguments.capacity > count:
        print(f"{add_service(deploy, file, arguments.capacity - count)[1]} of {arguments.capacity} containers run")
    return {f"idle CPU with {IDLE_CONTAINERS} containers, %": sum(few.values()), f"start {arguments.containers} more, s": seconds,
            f"idle CPU with {count} containers, %": sum(cpu.values()), "memory with all, MB": memory.total()}


def enter_private_namespaces() -> None:
    """Executes this script again, as the first process of new namespaces."""
    if os.getpid() != 1:
        private = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c", 'mount -t tmpfs tmpfs /run && exec "$@"', "sh"]
        os.execvp("unshare", [*private, sys.executable, *sys.argv])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath)
    parser.add_argument("--containers", type=int, default=100, help="how many are started at once")
    parser.add_argument("--capacity", type=int, default=250, help="how many Mesolith runs in the end")
    parser.add_argument("--seconds", type=int, default=60, help="how long idle CPU is measured")
    parser.add_argument("--no-swarm", action="store_true")
    arguments, results = parser.parse_args(), []
    enter_private_namespaces()
    for side in [mesolith] if arguments.no_swarm else [mesolith, swarm]:
        with Hosts(arguments.mesolith, 1) as hosts:
            results.append(measure(side, hosts, arguments))
        remove_cgroups(hosts.directory.name)
    for name, own in results[0].items():
        print(f"{name:40} Mesolith {own:.3f}", *(f"  Swarm {it[name]:.3f}   ratio {own / it[name]:.3f}" for it in results[1:]))


if __name__ == "__main__":
    main()
