"""Runs the same updates with Docker Swarm and with Mesolith, and compares their outcomes and the releases that remain."""

import itertools
import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from comparison.intended import MANUAL
from managed import GATEWAY
from shop.sides import Docker

from rollouts.generate import BEHAVIORS, Release, Shape
from rollouts.play import TIMEOUT_SECONDS, Project, Team, poll
from rollouts.programs import TINY

SHAPE = Shape(2)
CONCURRENT_CASES = 4
# Swarm's overlay networks and published ports need IPVS, and do not affect its updates.
NETWORKS = {"default": {"external": True, "name": "bridge"}}
OUTCOMES = {"completed": "succeeded", "paused": "failed", "rollback_completed": "rolled back"}
# How an update has ended, and the releases that the service then runs.
Result = tuple[str, set[int]]


@dataclass(frozen=True)
class Case:
    behavior: str
    order: str
    rolls_back: bool

    def releases(self) -> list[Release]:
        return [Release(1), Release(2, self.behavior, deadline=10 if self.behavior == "hanging" else None)]

    def settings(self) -> dict:
        return {"update_config": {"order": self.order} | ({"failure_action": "rollback"} if self.rolls_back else {})}

    def difference(self, swarm: Result, mesolith: Result) -> str | None:
        """Returns the row of the manual that describes a difference."""
        if self.behavior == "hanging" and swarm == ("succeeded", {2}) and mesolith[0] != "succeeded" and mesolith[1] == {1}:
            return "a release that never listens"
        if swarm[0] == "failed" and 2 in swarm[1] and mesolith == ("failed", {1}):
            return "a failed update"
        return None


class Swarm:
    def __init__(self, directory: Path, registry: Path) -> None:
        os.environ["DOCKER_SERVICE_PREFER_OFFLINE_IMAGE"] = "1"
        self.environment = os.environ | Docker(directory, registry).variables
        self.run("swarm", "init", f"--advertise-addr={GATEWAY}", f"--listen-addr={GATEWAY}")

    def run(self, *words: str, text: str = "") -> str:
        result = subprocess.run(["docker", *words], env=self.environment, input=text, capture_output=True, text=True,
                                timeout=TIMEOUT_SECONDS, check=False)
        assert result.returncode == 0, result
        return result.stdout

    def tasks(self, name: str) -> list[dict]:
        ids = self.run("service", "ps", "--quiet", f"{name}_web").split()
        tasks = json.loads(self.run("inspect", "--type=task", *ids)) if ids else []
        return [task for task in tasks if task["DesiredState"] in ("ready", "running")]

    def update(self, name: str, case: Case) -> Result:
        def state() -> str | None:
            return json.loads(self.run("service", "inspect", f"{name}_web"))[0].get("UpdateStatus", {}).get("State")

        for release in case.releases():
            service = TINY.service(SHAPE, release)
            service["deploy"] |= case.settings()
            text = json.dumps({"version": "3.8", "services": {"web": service}, "networks": NETWORKS})
            self.run("stack", "deploy", "--resolve-image=never", "-c", "-", name, text=text)
            if release.number == 1:
                poll("Swarm's tasks", lambda: sum(task["Status"]["State"] == "running" for task in self.tasks(name)) == 2, pause=3)
        poll("Swarm's update", lambda: state() in OUTCOMES, pause=3)
        result = OUTCOMES[state()], {int(number) for number in re.findall(r"RELEASE=release-(\d+)", str(self.tasks(name)))}
        self.run("service", "rm", f"{name}_web")
        return result


def update(project: Project, case: Case) -> Result:
    first, second = (project.up(release, **case.settings()).wait(TIMEOUT_SECONDS) for release in case.releases())
    assert first == 0, project.output(1)
    project.serving = case.releases()[0 if second else 1]
    project.settle()
    is_rolled_back = "release-1" in str(project.service()["template"])
    result = "rolled back" if is_rolled_back else "failed" if second else "succeeded", project.responses()
    project.run("down")
    return result


def compare(team: Team, directory: Path) -> None:
    swarm = Swarm(directory, team.hosts.registry)

    def matches(number: int, case: Case) -> bool:
        expected, found = swarm.update(f"case{number}", case), update(Project(team, number, TINY, SHAPE), case)
        row = case.difference(expected, found)
        print(f"  {case}: Swarm {expected}, Mesolith {found}" + (f"; see '{row}'" if row else ""), flush=True)
        return expected == found or f"| {row} |" in MANUAL.read_text()

    cases = itertools.starmap(Case, itertools.product(BEHAVIORS, ("start-first", "stop-first"), (False, True)))
    with ThreadPoolExecutor(CONCURRENT_CASES) as pool:
        results = list(pool.map(matches, itertools.count(), cases))
    assert all(results), "the manual does not list a difference"
