"""Which launches an offer allows, and the resources that they take."""

import unittest
from typing import Any

from mesolith import Error, Offer, Task
from mesolith.tasks import COMPLETED_TASKS_MAX, Tasks


def scalar(name: str, value: float, **fields: object) -> dict[str, Any]:
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **fields}


def offer_of(tasks: Tasks, *resources: dict[str, Any]) -> Offer:
    return Offer({"id": {"value": "o"}, "agent_id": {"value": "a"}, "hostname": "h", "resources": [scalar("mem", 1024), *resources]}, tasks)


class OfferTest(unittest.TestCase):
    def test_tasks_take_reserved_resources_first_and_never_more_than_the_offer(self) -> None:
        reserved = {"reservations": [{"type": "STATIC", "role": "r"}]}
        of_store = scalar("cpus", 1, reservations=[{"type": "DYNAMIC", "role": "r", "principal": "namespace:r@1"}])
        offer = offer_of(Tasks(), scalar("cpus", 0.25), scalar("cpus", 0.05, **reserved), scalar("cpus", 4, revocable={}), of_store)
        for name in "abc":
            offer.launch(Task(name))
        with self.assertRaisesRegex(Error, "the offer has less"):
            offer.launch(Task("d"))
        first = offer._answer()[1]["operations"][0]["launch"]["task_infos"][0]
        self.assertEqual(first["resources"], [scalar("cpus", 0.05, **reserved), scalar("cpus", 0.05), scalar("mem", 128)])
        with self.assertRaisesRegex(Error, "was declined"):
            offer.launch(Task("e", cpus=0))

    def test_a_name_runs_again_only_on_request_and_never_beside_itself(self) -> None:
        offer = offer_of(tasks := Tasks(), scalar("cpus", 1))
        offer.launch(Task("a"))
        tasks.update(tasks.latest["a"].reference() | {"state": "TASK_UNREACHABLE"})
        with self.assertRaisesRegex(Error, "TASK_UNREACHABLE"):
            offer.launch(Task("a"), again=True)
        tasks.update(tasks.latest["a"].reference() | {"state": "TASK_FAILED"})
        with self.assertRaisesRegex(Error, "again=True"):
            offer.launch(Task("a"))
        offer.launch(Task("a"), again=True)
        tasks.update(tasks.latest["a"].reference() | {"state": "TASK_DROPPED"})
        self.assertEqual(tasks.latest["a"].state, "TASK_FAILED")

    def test_a_pruned_history_stops_launches_that_could_be_repetitions(self) -> None:
        offer = offer_of(tasks := Tasks(), scalar("cpus", 1))
        names = map(str, range(COMPLETED_TASKS_MAX))
        completed = [{"id": it, "name": it, "slave_id": "a", "state": "TASK_FINISHED", "statuses": []} for it in names]
        tasks.restore({"tasks": [], "unreachable_tasks": [], "completed_tasks": completed})
        with self.assertRaisesRegex(Error, "may have run"):
            offer.launch(Task("older"))
        offer.launch(Task("older"), again=True)
