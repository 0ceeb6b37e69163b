"""The first process of the scenario's namespaces: python -m docker_run MESOLITH DIRECTORY"""

import difflib
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from client import Client
from cluster import Cluster

from docker_run import images
from docker_run.cases import CASES, HEAP, PRIVILEGED, Case
from docker_run.plugin import VolumePlugin

WAIT_SECONDS = 120
MEMORY_MB = 256


def wait(description: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.1)


class Docker:
    """A daemon with its own socket, data root and cgroups."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        host = f"--host=unix://{directory}/docker.sock"
        self.client = ["docker", f"--config={directory}/client", host]
        daemon = ["dockerd", host, f"--data-root={directory}/docker", "--iptables=false", "--bip=198.51.100.1/24"]
        daemon += ["--exec-opt=native.cgroupdriver=cgroupfs", f"--cgroup-parent=/{directory.name}-docker"]
        with open(directory / "dockerd.log", "wb") as log:
            process = subprocess.Popen(daemon, stdout=log, stderr=log)
        wait("dockerd listens", lambda: process.poll() is not None or (directory / "docker.sock").exists())
        for archive in (directory / "registry").iterdir():
            subprocess.run([*self.client, "load", "--input", archive], check=True, stdout=subprocess.DEVNULL, timeout=WAIT_SECONDS)

    def run(self, case: Case) -> str:
        """Runs a case with the command line that Mesos builds."""
        command = [*self.client, "run", "--pull=never", f"--memory={MEMORY_MB}m", f"--net={case.network.lower()}"]
        arguments = case.command
        if isinstance(arguments, str):
            command, arguments = [*command, "--entrypoint=/bin/sh"], ["-c", script(arguments)]
        command += [f"--{each}" for each in case.parameters.format(side="docker", directory=self.directory).split()]
        result = subprocess.run([*command, case.image, *arguments], capture_output=True, text=True, check=False, timeout=WAIT_SECONDS)
        return result.stdout if result.returncode == 0 else result.stderr


def script(text: str) -> str:
    return f"exec 2>&1; {text}; true"


def container(case: Case, directory: Path) -> dict[str, Any]:
    pairs = (each.split("=", 1) for each in case.parameters.format(side="mesolith", directory=directory).split())
    parameters = [{"key": key, "value": value} for key, value in pairs]
    return {"type": "DOCKER", "docker": {"image": case.image, "network": case.network, "parameters": parameters}}


def run_task(cluster: Cluster, client: Client, name: str, command: str | list[str], info: dict[str, Any]) -> str:
    with client.changed:
        client.run(name, "", cpus=1, mem=MEMORY_MB, container=info)
        is_shell = isinstance(command, str)
        client.tasks[name].info["command"] = {"value": script(command)} if is_shell else {"shell": False, "arguments": command}
    client.wait_ended(WAIT_SECONDS)
    if client.tasks[name].state != "TASK_FINISHED":
        return str(client.tasks[name].message)
    return next(Path(cluster.agents["agent-1"]["work_dir"]).glob(f"slaves/*/frameworks/*/executors/{name}/runs/*/stdout")).read_text()


def prepare_namespaces() -> None:
    """Hides the host's Docker installation, and creates a message queue that containers must not see."""
    assert os.getpid() == 1, "the namespaces are not private; use tests/live/run docker"
    for path in filter(os.path.isdir, ("/run", "/etc/docker")):
        subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ipcmk", "--queue"], check=True, stdout=subprocess.DEVNULL)


def main(mesolith: str, directory: Path) -> None:
    prepare_namespaces()
    images.save_all(directory / "registry")
    (directory / "env").write_text("# comment\nA=file\nB=file\n\n  C=file\n")
    plugin = VolumePlugin(Path("/run/docker/plugins/directories.sock"), directory / "plugin")
    docker = Docker(directory)
    os.environ.update(MESOLITH_DOCKER_REGISTRY=f"{directory}/registry", MESOLITH_DOCKER_ALLOW_PRIVILEGED="true")
    with Cluster(mesolith, 1, 1, f"{directory}/{directory.name}") as cluster, Client(cluster.addresses()) as client:
        client.wait("a registration", lambda: client.registrations, WAIT_SECONDS)
        failures = []
        for name, case in CASES.items():
            expected, found = docker.run(case), run_task(cluster, client, name, case.command, container(case, directory))
            if case.expected not in expected:
                failures.append(f"{name}: Docker's output lacks {case.expected!r}:\n{expected}")
            failures += difflib.unified_diff(expected.splitlines(), found.splitlines(), f"docker {name}", "mesolith", lineterm="")
        found = run_task(cluster, client, "privileged", PRIVILEGED.command, container(PRIVILEGED, directory))
        assert found == PRIVILEGED.expected, found
        # A network gives this container a mount namespace without an image.
        heap = run_task(cluster, client, "host-jvm", HEAP, {"type": "MESOS", "network_infos": [{"name": "none"}]})
        assert heap.strip() == CASES["jvm"].expected, heap
        wait("the plugin's volumes are unmounted", lambda: not plugin.mounts)
        check_crash_recovery(cluster, client, plugin, directory)
        assert not failures, "\n".join(failures)


def check_crash_recovery(cluster: Cluster, client: Client, plugin: VolumePlugin, directory: Path) -> None:
    """A restarted agent unmounts the volume of a task that ended while the agent was down."""
    client.run("outlives", "until [ -e /v/stop ]; do sleep 0.1; done", container=container(CASES["plugin"], directory))
    client.wait_state("outlives", "TASK_RUNNING", WAIT_SECONDS)
    cluster.kill("agent-1")
    (plugin.volumes / "mesolith/stop").touch()
    assert len(plugin.mounts) == 1, plugin.mounts
    cluster.start("agent-1")
    client.wait_state("outlives", "TASK_FINISHED", WAIT_SECONDS)
    wait("the restarted agent unmounts the volume", lambda: not plugin.mounts)


main(sys.argv[1], Path(sys.argv[2]))
