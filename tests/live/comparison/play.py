"""Performs the steps of a sequence with one of the two implementations."""

import contextlib
import hashlib
import json
import subprocess
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from daemons import TIMEOUT, wait

from comparison import observe
from comparison.generate import Step
from comparison.image import check_out
from comparison.observe import Observation
from comparison.probes import Containers, Probe, Server

# The input of `exec` and `run`: every byte value, and more than a pipe holds.
INPUT = bytes(range(256)) * 1000


def with_shared_mounts(project: dict) -> dict:
    """Writes the writable mounts in the long syntax, and marks those of a service with several instances as shared."""

    def expand(mount: str, service: dict) -> str | dict:
        if ":" not in mount or mount.endswith(":ro"):
            return mount
        source, target, *flags = mount.split(":")
        kind, options = ("bind", {"create_host_path": True}) if source.startswith(".") else ("volume", {"nocopy": "nocopy" in flags})
        return {"type": kind, "source": source, "target": target, kind: options, "x-mesolith": {"shared": service.get("scale", 1) > 1}}

    services = {name: it | {"volumes": [expand(mount, it) for mount in it["volumes"]]} for name, it in project["services"].items()}
    return project | {"services": services}


@dataclass
class Side:
    command: list[str]
    environment: dict[str, str]
    directory: Path
    # Where published ports answer.
    address: str
    server: Server


def allow_time(condition: Callable[[], bool], seconds: float) -> None:
    """Waits for a condition. If it stays false, the next observation shows that."""
    with contextlib.suppress(AssertionError):
        wait("", condition, seconds)


class Player:
    def __init__(self, side: Side, project: str) -> None:
        self.side, self.directory = side, side.directory / project / "first"
        self.containers = side.server.projects[project] = Containers()
        self.hostnames: set[str] = set()
        self.stderr = ""
        check_out(self.directory)

    def probes(self) -> list[Probe]:
        return sorted(self.containers.running, key=lambda it: it.service)

    def running(self) -> Counter:
        return Counter(it.service for it in self.probes())

    def listed(self, step: Step) -> set[bytes]:
        """Returns the ids of the running containers of a step's service."""
        command = [*self.side.command, "-f", step.file, "ps", "-q", step.service]
        return set(subprocess.check_output(command, cwd=self.directory, env=self.side.environment, stderr=subprocess.DEVNULL).split())

    def write_files(self, step: Step, number: int) -> None:
        if step.action == "checkout":
            # Docker's data is in the directory, so both sides move it.
            parent = self.directory.with_name(f"deeper{number}")
            parent.mkdir()
            former, self.directory = self.directory, self.directory.rename(parent / "checkout")
            # Docker Compose does not replace a container whose secret has moved, and could not start it again.
            former.mkdir()
            (former / "password").hardlink_to(self.directory / "password")
        for name, content in step.edits.items():
            if content is None:
                (self.directory / name).unlink(missing_ok=True)
            else:
                (self.directory / name).write_text(content)
        text = json.dumps(with_shared_mounts(step.project), indent=2)
        (self.directory / step.file).write_text(text.replace('"./', '"../') if "/" in step.file else text)

    def act(self, step: Step, number: int) -> Observation:
        """Performs a step, and observes its command."""
        self.write_files(step, number)
        self.containers.events.clear()
        self.stderr = ""
        if step.action == "crash":
            crashed = {it for it in self.probes() if it.service == step.service}
            for probe in crashed:
                probe.send(f"exit {step.status}")
            wait("the crash", lambda: crashed.isdisjoint(self.probes()))
            return {}
        is_pipe = step.action in ("exec", "run")
        try:
            result = subprocess.run([*self.side.command, "-f", step.file, *step.words], cwd=self.directory, env=self.side.environment,
                                    input=INPUT if is_pipe else b"", capture_output=True, timeout=2 * TIMEOUT, check=False)
        except subprocess.TimeoutExpired as error:
            self.stderr = (error.stderr or b"").decode(errors="replace")
            return {"command status": "timeout"}
        self.stderr = result.stderr.decode(errors="replace")
        found: Observation = {"command status": result.returncode}
        if is_pipe or step.action == "logs":
            output = result.stdout.replace(INPUT, b"the input")
            found["command output"] = output.decode(errors="replace") if len(output) < 1000 else hashlib.sha256(output).hexdigest()
            found["command errors"] = [it for it in self.stderr.splitlines() if it.startswith("cat: ")]
        elif step.action == "ps":
            found["command lines"] = len(result.stdout.splitlines())
        return found

    def reach(self, step: Step) -> Observation:
        return observe.reach(self.probes(), step, self.side.address)

    def inspect(self, step: Step, number: int) -> Observation:
        # Whether a crashed service without a policy runs is an intended difference, which must leave no marks.
        probes = [it for it in self.probes() if not (is_crash_without_policy(step) and it.service == step.service)]
        found = {f"{name} running": count for name, count in self.running().items()}
        return found | observe.read(probes, self.hostnames) | observe.write(probes, number) | observe.order(self.containers.events, step)


def is_crash_without_policy(step: Step) -> bool:
    return step.action == "crash" and "restart" not in step.project["services"][step.service]
