"""An offer, and the response that a scheduler composes for it."""

from collections.abc import Mapping
from typing import Any

from .cluster import is_namespace
from .errors import Error
from .tasks import Json, Task, Tasks

# Mesos's scalars have three decimals.
DECIMALS = 3


class Offer:
    """Resources of one agent. Whatever `on_offers` leaves unused is declined when it returns."""

    def __init__(self, info: Json, tasks: Tasks) -> None:
        # Mesos's Offer.
        self.info: Mapping[str, Any] = info
        self.agent: str = info["agent_id"]["value"]
        self.hostname: str = info["hostname"]
        # How long the unused resources are not offered again.
        self.refuse_seconds = 5.0
        plain = [it for it in info.get("resources", []) if it["type"] == "SCALAR" and not it.keys() & {"disk", "revocable"}]
        # What a framework of the namespace has reserved belongs beside its volumes.
        plain = [it for it in plain if not any(is_namespace(own.get("principal")) for own in it.get("reservations", []))]
        # Reserved resources come first, because no other role can use them.
        plain.sort(key=lambda it: not it.get("reservations") and it.get("role", "*") == "*")
        self._free: list[Json] = [it | {"scalar": dict(it["scalar"])} for it in plain]
        self._tasks = tasks
        self._operations: list[Json] = []
        self._is_answered = False
        # Why the last task did not fit.
        self._shortage: str | None = None

    def free(self, name: str) -> float:
        """Returns the unused amount of a resource, such as `cpus`, that `launch` can use."""
        return round(float(sum(it["scalar"]["value"] for it in self._free if it["name"] == name)), DECIMALS)

    def fits(self, task: Task) -> bool:
        """Returns whether the unused resources suffice for a task."""
        for name, needed in task.scalars().items():
            if (free := self.free(name)) < round(needed, DECIMALS):
                self._shortage = f"task '{task.name}' needs {name} {needed:g}, and {self.hostname} offers {free:g}"
                return False
        return True

    def launch(self, task: Task, *, again: bool = False) -> None:
        """Launches a task when `on_offers` returns. Only with `again` may a task of that name have ended before."""
        self._check_open()
        if not self.fits(task):
            raise Error(f"cannot launch task '{task.name}': the offer has less than {task.scalars()}; check `offer.fits(task)`")
        status = self._tasks.launch(task.name, self.agent, again)
        resources = [it for name, needed in task.scalars().items() for it in self._take(name, needed)]
        self.apply({"type": "LAUNCH", "launch": {"task_infos": [task.render(status, resources)]}})

    def apply(self, operation: Json) -> None:
        """Adds one of Mesos's operations on resources, such as RESERVE or CREATE."""
        self._check_open()
        self._operations.append(operation)

    def _check_open(self) -> None:
        if self._is_answered:
            raise Error("cannot use the offer: it was declined when `on_offers` returned")

    def _take(self, name: str, needed: float) -> list[Json]:
        taken = []
        for resource in self._free:
            if resource["name"] == name and (amount := round(min(needed, resource["scalar"]["value"]), DECIMALS)) > 0:
                resource["scalar"]["value"] -= amount
                needed -= amount
                taken.append(resource | {"scalar": {"value": amount}})
        return taken

    def _answer(self) -> tuple[str, Json]:
        self._is_answered = True
        fields = {"offer_ids": [self.info["id"]], "filters": {"refuse_seconds": self.refuse_seconds}}
        return ("ACCEPT", fields | {"operations": self._operations}) if self._operations else ("DECLINE", fields)
