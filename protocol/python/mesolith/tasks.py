"""Describes tasks and their states, and tracks which have been launched."""

import enum
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from typing import Any

from .errors import Error

type Json = dict[str, Any]

# The default of the masters' --max-completed-tasks-per-framework.
COMPLETED_TASKS_MAX = 1000


class State(enum.StrEnum):
    """A task's state in Mesos."""

    STAGING = "TASK_STAGING"
    STARTING = "TASK_STARTING"
    RUNNING = "TASK_RUNNING"
    KILLING = "TASK_KILLING"
    UNREACHABLE = "TASK_UNREACHABLE"
    FINISHED = "TASK_FINISHED"
    FAILED = "TASK_FAILED"
    KILLED = "TASK_KILLED"
    ERROR = "TASK_ERROR"
    DROPPED = "TASK_DROPPED"
    LOST = "TASK_LOST"
    GONE = "TASK_GONE"
    GONE_BY_OPERATOR = "TASK_GONE_BY_OPERATOR"
    UNKNOWN = "TASK_UNKNOWN"

    @property
    def is_terminal(self) -> bool:
        """Returns whether no update follows. An unreachable task may still be running."""
        return self not in (State.STAGING, State.STARTING, State.RUNNING, State.KILLING, State.UNREACHABLE)


@dataclass(frozen=True)
class Task:
    """A piece of work, which its name identifies within the framework."""

    name: str
    # A line for the shell, or the arguments of the image's entrypoint. Without an image, the first is the program.
    command: str | Sequence[str] = ()
    _: KW_ONLY
    image: str | None = None
    cpus: float = 0.1
    # In MiB, like `disk`.
    mem: float = 128
    disk: float = 0
    gpus: int = 0
    env: Mapping[str, str] = field(default_factory=dict)
    # For each variable, the name of the stored secret that is its value.
    secrets: Mapping[str, str] = field(default_factory=dict)
    # Further fields of Mesos's TaskInfo, which replace the generated ones.
    info: Mapping[str, Any] = field(default_factory=dict)

    def scalars(self) -> dict[str, float]:
        """Returns the resources that the task needs."""
        return {name: it for name, it in {"cpus": self.cpus, "mem": self.mem, "disk": self.disk, "gpus": self.gpus}.items() if it}

    def render(self, status: Status, resources: list[Json]) -> Json:
        """Returns the TaskInfo of a launch."""
        if isinstance(self.command, str):
            command: Json = {"value": self.command}
        else:
            program = {"value": self.command[0]} if self.command and not self.image else {}
            command = {"shell": False, "arguments": list(self.command), **program}
        variables: list[Json] = [{"name": name, "value": it} for name, it in self.env.items()]
        for name, it in self.secrets.items():
            variables.append({"name": name, "type": "SECRET", "secret": {"type": "REFERENCE", "reference": {"name": it}}})
        info = {"command": command | {"environment": {"variables": variables}}, "resources": resources}
        if self.image:
            info["container"] = {"type": "DOCKER", "docker": {"image": self.image}}
        return {**info, **self.info, "name": self.name, **status.reference()}


@dataclass(frozen=True)
class Status:
    """The latest known state of a launched task."""

    name: str
    # Mesos's task id, which differs for each launch of a name.
    id: str
    agent: str
    state: State = State.STAGING
    # Mesos's TaskStatus. For a task that completed before this scheduler subscribed, it has no message and no reason.
    info: Mapping[str, Any] = field(default_factory=dict, repr=False)

    @property
    def message(self) -> str:
        """Returns the cause of a failure."""
        return str(self.info.get("message", ""))

    @property
    def address(self) -> str | None:
        """Returns the IP address of a running task."""
        networks = self.info.get("container_status", {}).get("network_infos", [])
        return next((it.get("ip_address") for network in networks for it in network.get("ip_addresses", [])), None)

    def reference(self) -> Json:
        """Returns the fields by which a call names the task."""
        return {"task_id": {"value": self.id}, "agent_id": {"value": self.agent}}


class Tasks:
    """The latest launch of each name.

    Each launch has its own task id, so a repeated update of an earlier launch cannot be taken for one of the latest.
    """

    def __init__(self) -> None:
        self.latest: dict[str, Status] = {}
        # For each task id, its name and the launch that it has replaced.
        self._launches: dict[str, tuple[str, Status | None]] = {}
        self._is_incomplete = False

    def active(self) -> list[Status]:
        # The copy is atomic, so other threads can call this.
        return [it for it in self.latest.copy().values() if not it.state.is_terminal]

    def has_active(self) -> bool:
        """Returns whether any task has not ended. It runs for most offers, so it starts with the latest launches."""
        return any(not it.state.is_terminal for it in reversed(self.latest.values()))

    def find(self, task_id: str) -> Status | None:
        """Returns the status of a task, unless a later launch has replaced it."""
        status = self.latest.get(self._launches[task_id][0]) if task_id in self._launches else None
        return status if status and status.id == task_id else None

    def launch(self, name: str, agent: str, again: bool) -> Status:
        """Records a launch, unless the task could run twice."""
        earlier = self.latest.get(name)
        if earlier and not earlier.state.is_terminal:
            raise Error(f"cannot launch task '{name}': it is in the state {earlier.state}")
        if earlier and not again:
            raise Error(f"cannot launch task '{name}': it has ended as {earlier.state}; pass again=True to repeat it")
        if self._is_incomplete and not again:
            raise Error(
                f"cannot launch task '{name}': it may have run, because the masters retain only {COMPLETED_TASKS_MAX} completed tasks; "
                "check your own record of the results, and pass again=True"
            )
        prefix = "".join(it if it.isascii() and (it.isalnum() or it == "-") else "_" for it in name[:100])
        return self._add(Status(name, f"{prefix}.{secrets.token_hex(6)}", agent))

    def _add(self, status: Status) -> Status:
        self._launches[status.id] = (status.name, self.latest.get(status.name))
        self.latest[status.name] = status
        return status

    def update(self, info: Json) -> Status | None:
        """Applies a TaskStatus. Returns the new status, or `None` for a repeated or outdated one."""
        known, state = self.find(info["task_id"]["value"]), State(info["state"])
        if not known or known.state.is_terminal:
            return None
        is_same = known.info and (known.state, known.info.get("healthy")) == (state, info.get("healthy"))
        if is_same and info.get("uuid") in (None, known.info.get("uuid")):
            return None
        status = self.latest[known.name] = replace(known, state=state, info=info)
        if state is State.DROPPED:
            # The task has never started, so its name is as it was before the launch.
            _, earlier = self._launches[status.id]
            if earlier and earlier.state.is_terminal:
                self.latest[status.name] = earlier
            else:
                del self.latest[status.name]
        return status

    def restore(self, framework: Json) -> list[Status]:
        """Adds the tasks in the masters' view of the framework. Returns the states that were not known.

        Reconciliation alone would omit the tasks whose terminal update a former scheduler has acknowledged.
        """
        completed = framework["completed_tasks"]
        if len(completed) >= COMPLETED_TASKS_MAX and any(it["id"] not in self._launches for it in completed):
            self._is_incomplete = True
        others = sorted(framework["tasks"] + framework["unreachable_tasks"], key=lambda it: not State(it["state"]).is_terminal)
        reported = completed.copy()
        for task in completed + others:
            if task["id"] not in self._launches and task["state"] != State.DROPPED:
                self._add(Status(task["name"], task["id"], task["slave_id"]))
                # The stream delivers a terminal update that nobody has acknowledged, with its message.
                if task["state"] != State.STAGING and not State(task["state"]).is_terminal:
                    reported.append(task)
        infos = [(it["statuses"] or [{}])[-1] | {"task_id": {"value": it["id"]}, "state": it["state"]} for it in reported]
        return [status for info in infos if (status := self.update(info))]
