"""The shop's project on a cluster of three hosts, and on a Docker daemon."""

import contextlib
import http.client
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from daemons import TIMEOUT, wait
from managed import Hosts
from web.clients import Site


class Docker:
    """A daemon with its own socket, data root and cgroups. It runs until this PID namespace ends."""

    def __init__(self, directory: Path, registry: Path) -> None:
        socket = f"unix://{directory}/docker.sock"
        self.variables = {"DOCKER_HOST": socket, "DOCKER_CONFIG": f"{directory}/client", "DOCKER_BUILDKIT": "0"}
        daemon = ["dockerd", f"--host={socket}", f"--data-root={directory}/docker", "--iptables=false", "--bip=198.51.100.1/24"]
        daemon += ["--exec-opt=native.cgroupdriver=cgroupfs", f"--cgroup-parent=/{directory.name}-docker"]
        with open(directory / "dockerd.log", "wb") as log:
            process = subprocess.Popen(daemon, stdout=log, stderr=log)
        wait("dockerd", lambda: process.poll() is not None or (directory / "docker.sock").exists())
        for archive in registry.iterdir():
            self.run("load", "--input", archive)

    def run(self, *words: str | Path) -> None:
        subprocess.run(["docker", *words], env=os.environ | self.variables, check=True, stdout=subprocess.DEVNULL, timeout=2 * TIMEOUT)


class Side:
    """A copy of the project, and the command that runs it."""

    def __init__(self, directory: Path, command: list[str], environment: dict[str, str]) -> None:
        self.directory, self.command, self.environment = directory, command, environment
        shutil.copytree(Path(__file__).with_name("project"), directory)
        (directory / "password.txt").write_text("first")
        (directory / "admin_password.txt").write_text("administrator")

    def compose(self, *words: str, status: int = 0, **options: object) -> subprocess.CompletedProcess:
        options = {"stdin": subprocess.DEVNULL} if not options else options
        result = subprocess.run([*self.command, *words], cwd=self.directory, env=self.environment, capture_output=True, text=True,
                                timeout=2 * TIMEOUT, check=False, **options)
        assert result.returncode == status, f"{words}: status {result.returncode}\n{result.stdout}{result.stderr}"
        return result

    def replace(self, name: str, old: str, new: str) -> None:
        text = (self.directory / name).read_text()
        assert old in text, (name, old)
        (self.directory / name).write_text(text.replace(old, new))

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", 8080, timeout=TIMEOUT)

    def request(self, method: str, path: str) -> tuple[int, str, str]:
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, b"" if method == "POST" else None)
            response = connection.getresponse()
            return response.status, response.getheader("Content-Type"), response.read().decode()

    def page(self) -> dict:
        return json.loads(self.request("GET", "/")[2])

    def order(self, item: str) -> None:
        assert self.request("POST", f"/order/{item}")[0] == 200
        wait("the worker", lambda: item in self.page()["orders"])

    def own_start(self) -> float:
        """Returns the seconds that the database, the migration and the slower web server took to start, by their logs."""
        def numbers(service: str, pattern: str) -> list[float]:
            result = self.compose("logs", service)
            return [float(it) for it in re.findall(pattern, result.stdout + result.stderr)]

        began, ready = numbers("db", r"([\d.]+) LOG: +(?:starting PostgreSQL|database system is ready)")
        return ready - began + sum(max(numbers(it, r"own start ([\d.]+)")) for it in ("migrate", "web"))


class Cluster(Side):
    """The project on managed hosts, whose clients use HTTPS."""

    def __init__(self, hosts: Hosts, docker: Docker) -> None:
        first, *others = hosts
        resources = "--agent-flag=--resources=cpus:4;mem:4096"
        _, token = first.init(resources)
        for host in others:
            host.join(token, resources)
        super().__init__(hosts.directory / "shop", [hosts.mesolith, "compose"], hosts.environment | docker.variables)
        self.hosts, self.sites = hosts, []

    def up(self) -> None:
        self.compose("up", "--wait")
        self.sites = [Site("shop.test", it.ip, ca=self.hosts.cli("ingress", "ca")) for it in self.hosts]
        wait("the route", lambda: all(it.get("/health")[0] == 200 for it in self.sites))

    def connect(self) -> http.client.HTTPConnection:
        return self.sites[0].connect()

    def placement(self) -> dict[str, list[str]]:
        return {it["service"]: it["hosts"] for it in json.loads(self.compose("ps", "--format", "json").stdout)}

    def instances(self) -> dict[str, set[str]]:
        shown = {name: json.loads(self.hosts.cli("service", "show", f"shop/{name}", "--json")) for name in self.placement()}
        return {name: {it["id"] for it in service["instances"]} for name, service in shown.items()}

    def journal(self) -> list[str]:
        """Returns the events, except for the measurements that agents send by themselves."""
        lines = self.hosts.cli("replay", "log", "--json", self.hosts.leader().work_dir / "master").splitlines()
        return [line for line in lines if json.loads(line)["event"] not in ("AgentOversubscribed", "OveruseMeasured")]
