"""The intended differences. Each is a row of the manual's table, under the same subject."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from comparison.generate import EDITABLE, MIGRATION, Step, local_sources
from comparison.play import is_crash_without_policy

MANUAL = Path(__file__).parents[3] / "docs/start/from-compose.md"
HEADING = "## What behaves differently"


@dataclass
class Difference:
    # The sequence up to the step that shows the difference.
    steps: list[Step]
    key: str
    docker: object
    mesolith: object
    # What a command with another status has printed.
    stderr: str = ""

    def __post_init__(self) -> None:
        self.step = self.steps[-1]
        self.name, self.kind, self.detail = [*self.key.split(" ", 2), ""][:3]
        self.service = self.step.project["services"].get(self.name, {"volumes": []})

    def __str__(self) -> str:
        return f"{self.key}: Docker {self.docker!r}, Mesolith {self.mesolith!r}"

    def follows_from_replacement(self) -> bool:
        """Returns whether replacing the container on only one side explains the difference."""
        kinds = ("process", "hostname", "signals", "starts", "stops-first", "starts-after", "post_start")
        return self.kind in kinds or self.detail.startswith(("/layer/", "/scratch/"))


def updates(it: Difference) -> bool:
    runs_alone = "container_name" in it.service or any(":" in mount and not mount.endswith(":ro") for mount in it.service["volumes"])
    return it.kind == "stops-first" and it.mesolith is False and it.step.words[:1] == ["up"] and not runs_alone


def no_restart_key(it: Difference) -> bool:
    crash = next((step for step in it.steps[-2:] if is_crash_without_policy(step)), None)
    if not crash or not {"ports", "healthcheck"} & crash.project["services"][crash.service].keys():
        return False
    if crash is it.step and it.kind == "reach":
        return crash.service in (it.name, *(it.mesolith or []))
    kinds = ("running", "published", "starts") if crash is it.step else ("starts", "starts-after", "post_start")
    return it.name == crash.service and it.kind in kinds


def relative_mounts(it: Difference) -> bool:
    # `cp` copies a local directory, into which only Docker's containers have written.
    if it.detail.startswith("/layer/copy/") and it.detail.endswith("/marks") and it.mesolith is None:
        return True
    if it.step.action == "logs" and it.kind == "output":
        # A new container starts a new log.
        has_same_lines = set(it.docker.splitlines()) == set(it.mesolith.splitlines())
        return has_same_lines and any(changes_sources(step, it.step.service) for step in it.steps)
    return changes_sources(it.step, it.name) and it.follows_from_replacement()


def changes_sources(step: Step, name: str) -> bool:
    """Returns whether a step edits or moves the local files of a service."""
    sources = local_sources(step.project["services"].get(name, {"volumes": []}))
    is_edited = any(path in step.edits for source in sources for path in EDITABLE.get(source, []))
    return is_edited or (step.action == "checkout" and bool(sources))


def steps(it: Difference) -> bool:
    is_first = len(it.steps) == 1 or it.steps[-2].action == "down"
    return not is_first and it.mesolith is None and (it.key == f"{MIGRATION} starts" or it.key.endswith(f"starts-after {MIGRATION}"))


def environment(it: Difference) -> bool:
    return it.kind == "env" and it.docker is None and it.detail.startswith(("MESOS_", "MESOLITH_", "MARATHON_", "LIBPROCESS_"))


def secrets(it: Difference) -> bool:
    if not it.detail.startswith("/run/secrets/"):
        return False
    return it.kind == "time" or (it.kind == "mode" and {mode.split()[0] for mode in it.mesolith or []} == {"-r--r--r--"})


def hooks(it: Difference) -> bool:
    if it.kind == "signals":
        return it.step.words[:1] == ["up"] and it.mesolith == [f"{signal} after pre_stop" for signal in it.docker or []]
    has_crashed = any(step.action == "crash" and step.service == it.name for step in it.steps)
    return it.kind == "post_start" and has_crashed and all(it.mesolith or [""]) and "" in (it.docker or [])


def shared_volumes(it: Difference) -> bool:
    return it.kind == "status" and it.step.action == "edit-mount" and "has data in anonymous volumes on another host" in it.stderr


def tmpfs(it: Difference) -> bool:
    if (it.kind, it.detail) == ("mode", "/scratch"):
        return set(it.mesolith or []) == {"drwxrwxrwt 0:0"}
    if (it.kind, it.detail) == ("write", "/scratch"):
        return set(it.mesolith or []) == {"0"}
    return it.detail == "/scratch/marks" and "user" in it.service and len(it.docker or []) < len(it.mesolith or [])


ALLOWANCES: dict[str, Callable[[Difference], bool]] = {
    "updates": updates,
    "no `restart` key": no_restart_key,
    "relative bind mounts": relative_mounts,
    "completed dependencies": steps,
    "secrets": secrets,
    "hooks": hooks,
    "a new shared volume": shared_volumes,
    "`tmpfs`": tmpfs,
    "environment": environment,
}


def subject_of(difference: Difference) -> str | None:
    return next((subject for subject, allows in ALLOWANCES.items() if allows(difference)), None)


def check_manual() -> None:
    section = MANUAL.read_text().split(HEADING)[1].split("\n## ")[0]
    subjects = set(re.findall(r"^\| (.+?) \|", section, re.MULTILINE)[1:])
    assert subjects >= ALLOWANCES.keys(), f"{MANUAL} lacks {ALLOWANCES.keys() - subjects}"
