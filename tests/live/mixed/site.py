"""Starts and stops Apache Mesos and Mesolith daemons that share one ZooKeeper path.

MESOS_HOME is an installation of Mesos 1.11 with bin/mesos-master, bin/mesos-agent and the helper programs in libexec/.
"""

import contextlib
import http.client
import json
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest import SkipTest

from cluster import descendants, free_ports
from daemons import TIMEOUT, cli, get, request, wait, workspace
from zookeeper import ZooKeeper

RESOURCES = "cpus:4;mem:4096;disk:1024"
CREDENTIAL = {"principal": "agent", "secret": "s3cret"}
FRAMEWORK_CREDENTIAL = {"principal": "live", "secret": "l1ve"}


class Site:
    """Every daemon is named by its port, logs to PORT.log and works in the directory PORT."""

    def __init__(self, mesolith: str, mesos_home: Path, directory: Path, zookeeper: ZooKeeper, hostname: str) -> None:
        self.mesolith, self.mesos_home, self.directory, self.zk = mesolith, mesos_home, directory, zookeeper.url()
        self.zookeeper = zookeeper
        # The --hostname of the daemons that start next, or empty for none.
        self.hostname = hostname
        first = free_ports(10)
        self.mesos_master, self.spare_master, self.spare_agent = first, first + 1, first + 2
        self.masters, self.agents = [first + 3, first + 4, first + 5], [first + 6, first + 7]
        self.mesos_masters = [self.mesos_master]
        self.processes: dict[int, subprocess.Popen] = {}
        (directory / "credential").write_text(json.dumps(CREDENTIAL))
        (directory / "credentials").write_text(json.dumps({"credentials": [CREDENTIAL, FRAMEWORK_CREDENTIAL]}))

    def start(self, port: int, *command: str | Path) -> None:
        flags = ["--ip=127.0.0.1", f"--port={port}", f"--work_dir={self.directory / str(port)}"]
        flags += [f"--hostname={self.hostname}"] if self.hostname else []
        with open(self.directory / f"{port}.log", "ab") as log:
            self.processes[port] = subprocess.Popen([*command, *flags], cwd=self.directory, stdout=log, stderr=log)

    def kill(self, *ports: int) -> None:
        for process in [self.processes.pop(port) for port in ports if port in self.processes]:
            orphans = descendants(process.pid)
            process.kill()
            process.wait()
            # They are now children of this process, and a Mesos agent takes a zombie for a running container.
            for pid in orphans:
                threading.Thread(target=reap, args=[pid], daemon=True).start()

    def log(self, port: int) -> str:
        return (self.directory / f"{port}.log").read_text(errors="replace")

    def master_flags(self) -> list[str]:
        return [f"--zk={self.zk}", "--zk_session_timeout=6secs", "--authenticate_agents", f"--credentials={self.directory}/credentials"]

    def start_mesos_master(self) -> None:
        self.start(self.mesos_master, self.mesos_home / "bin/mesos-master", "--quorum=1", *self.master_flags())

    def start_masters(self, ports: list[int], *flags: str) -> None:
        """Starts the members of a Mesolith quorum that are not running."""
        for port in set(ports) - self.processes.keys():
            self.start(port, self.mesolith, "master", f"--masters={addresses(ports)}", *self.master_flags(), *flags)

    def agent_flags(self, port: int, master: str = "") -> list[str]:
        """Gives each agent its own rack and, because the agents share a host, its own port range."""
        rack = [*self.agents, self.spare_agent].index(port)
        first = 31000 + 300 * rack
        flags = [f"--resources={RESOURCES};ports:[{first}-{first + 299}]", f"--attributes=rack:r{rack}"]
        return [*flags, f"--master={master or self.zk}", f"--credential={self.directory}/credential"]

    def isolation_flags(self, port: int) -> list[str]:
        return ["--launcher=posix", "--isolation=posix/cpu,posix/mem"]

    def start_mesos_agent(self, port: int, master: str = "") -> None:
        flags = [f"--launcher_dir={self.mesos_home}/libexec", *self.isolation_flags(port)]
        flags += [f"--{name}_dir={self.directory}/{port}.{name}" for name in ("runtime", "fetcher_cache", "docker_store", "appc_store")]
        flags += ["--no-systemd_enable_support", "--executor_reregistration_timeout=10secs"]
        self.start(port, self.mesos_home / "bin/mesos-agent", *flags, *self.agent_flags(port, master))

    def cli(self, *words: str, **options: object) -> str:
        return cli(self.mesolith, *words, f"--master={addresses(self.masters)}", **options).stdout

    def leader(self, ports: list[int]) -> int:
        """Waits until one of these masters leads."""

        def leads(port: int) -> bool:
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
            return port in self.processes and request(connection, "/master/state-summary")[0] == 200

        return wait("a leader", lambda: next(filter(leads, ports), None))


class ProductionSite(Site):
    """Has three Mesos masters, authenticates frameworks too, and isolates tasks in cgroups (version 1)."""

    def __init__(self, *arguments: object) -> None:
        super().__init__(*arguments)
        self.mesos_masters += [self.mesos_master + 8, self.mesos_master + 9]

    def master_flags(self) -> list[str]:
        return [*super().master_flags(), "--authenticate_frameworks"]

    def start_mesos_master(self) -> None:
        """Starts those that are not running."""
        flags = ["--quorum=2", "--authenticate_http_frameworks", "--http_framework_authenticators=basic", *self.master_flags()]
        for port in self.mesos_masters:
            if port not in self.processes or self.processes[port].poll() is not None:
                self.start(port, self.mesos_home / "bin/mesos-master", *flags)

    def isolation_flags(self, port: int) -> list[str]:
        return ["--launcher=linux", "--isolation=cgroups/cpu,cgroups/mem", f"--cgroups_root={self.directory.name}/{port}"]


@contextlib.contextmanager
def mesos_site(mesolith: str, hostname: str = "127.0.0.1", kind: type[Site] = Site) -> Iterator[Site]:
    """Yields a site on which a Mesos master leads and two Mesos agents have started."""
    if not (mesos_home := os.environ.get("MESOS_HOME")):
        raise SkipTest("needs MESOS_HOME, an installation of Apache Mesos 1.11")
    if os.geteuid():
        raise SkipTest("needs root")
    with ZooKeeper() as zookeeper, workspace(mesolith) as directory:
        site = kind(mesolith, Path(mesos_home), directory, zookeeper, hostname)
        site.start_mesos_master()
        for port in site.agents:
            site.start_mesos_agent(port)
        site.leader(site.mesos_masters)
        yield site


def reap(pid: int) -> None:
    with contextlib.suppress(ChildProcessError):
        os.waitpid(pid, 0)


def addresses(ports: list[int]) -> str:
    return ",".join(f"127.0.0.1:{port}" for port in ports)


def query(port: int, kind: str) -> dict:
    return json.loads(get(port, "/master/api/v1", {"type": kind})).get(kind.lower(), {})


def operate(port: int, kind: str, **body: object) -> None:
    get(port, "/master/api/v1", {"type": kind, kind.lower(): body})
