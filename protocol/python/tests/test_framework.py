"""The scheduler's loop against a scripted master."""

import logging
import queue
import tempfile
import threading
import unittest
from collections.abc import Callable
from pathlib import Path
from unittest import mock

from mesolith import Cluster, Drain, Error, Framework, Offer, Status, Task
from scripted import LOST, TIMEOUT, Json, Master

logging.disable()


def launched(call: Json) -> list[str]:
    return [it["launch"]["task_infos"][0]["task_id"]["value"] for it in call["accept"]["operations"]]


def stored(task_id: str, state: str) -> Json:
    return {"id": task_id, "name": task_id.split(".")[0], "slave_id": "agent", "state": state, "statuses": []}


class FrameworkTest(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(mock.patch("mesolith.framework.RETRY_SECONDS", 0.01))
        self.master = Master()
        self.addCleanup(self.master.close)
        self.token = Path(self.enterContext(tempfile.TemporaryDirectory()), "token")
        self.token.write_text("first\n")
        self.cluster = Cluster(self.master.address, token=f"file://{self.token}", environment={})
        self.updates: list[tuple[str, str]] = []
        self.outcome: queue.SimpleQueue[str] = queue.SimpleQueue()

    def on_offers(self, offers: list[Offer]) -> None:
        if "work" not in self.framework.tasks:
            offers[0].launch(Task("work", "true"))

    def on_update(self, status: Status) -> None:
        self.updates.append((status.name, status.state))
        if status.message == "crash":
            raise Error("the callback has failed")

    def start(self, on_drain: Callable[[Drain], bool] = lambda _: True, is_suppressed: bool = False) -> Json:
        self.framework = Framework("test", cluster=self.cluster)
        if is_suppressed:
            self.framework.suppress()

        def run() -> None:
            try:
                self.framework.run(self.on_offers, self.on_update, on_drain)
                self.outcome.put("returned")
            except Error as error:
                self.outcome.put(str(error))

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self.addCleanup(thread.join, TIMEOUT)
        self.addCleanup(self.framework.stop)
        return self.master.expect("SUBSCRIBE")

    def launch(self, offer: str = "o1") -> str:
        self.master.offer(offer)
        return launched(self.master.expect("ACCEPT"))[0]

    def test_a_follower_redirects_and_a_standby_waits(self) -> None:
        follower = Master()
        self.addCleanup(follower.close)
        follower.leader = self.master.address
        self.cluster = Cluster(follower.address, token="fixed", environment={})
        self.master.failures["SUBSCRIBE"], self.master.awaited_id = [503], "assigned"
        self.assertNotIn("framework_id", self.start())
        self.assertEqual(self.master.expect("SUBSCRIBE")["authorization"], "Bearer fixed")
        self.launch()

    def test_a_standby_launches_nothing_after_a_teardown(self) -> None:
        self.master.failures, self.master.awaited_id = {"SUBSCRIBE": [503], "TEARDOWN": [429] * 3}, "removed"
        self.start()
        self.master.expect("SUBSCRIBE")
        self.master.offer("o1")
        for _ in range(4):
            self.master.expect("TEARDOWN")
        self.assertEqual((self.outcome.get(timeout=TIMEOUT), dict(self.framework.tasks)), ("returned", {}))

    def test_an_administrators_framework_gets_its_name_as_its_id(self) -> None:
        self.master.view["principal"] = "admin"
        self.start()
        self.master.expect("TEARDOWN")
        self.assertEqual(self.master.expect("SUBSCRIBE")["framework_id"], {"value": "test"})

    def test_an_unknown_namespace_ends_the_run(self) -> None:
        self.master.view["principal"], self.cluster.namespace = "admin", "shpo"
        self.start()
        self.master.expect("TEARDOWN")
        self.assertIn("the namespace 'shpo' does not exist", self.outcome.get(timeout=TIMEOUT))

    def test_an_accept_without_a_response_is_repeated_on_the_same_offer(self) -> None:
        self.master.failures["ACCEPT"] = [LOST] * 3
        self.start()
        task = self.launch()
        self.master.expect("ACCEPT")
        self.master.expect("ACCEPT")
        self.assertEqual(self.master.expect("SUBSCRIBE")["framework_id"], {"value": "assigned"})
        self.master.offer("o1", "o2")
        repeated = self.master.expect("ACCEPT")
        self.assertEqual((launched(repeated), repeated["accept"]["offer_ids"]), ([task], [{"value": "o1"}]))
        self.assertEqual(self.master.expect("RECONCILE")["reconcile"]["tasks"][0]["task_id"], {"value": task})
        self.assertEqual(self.master.expect("DECLINE")["decline"]["offer_ids"], [{"value": "o2"}])

    def test_a_launch_is_not_repeated_after_that_of_another_scheduler(self) -> None:
        self.master.failures["ACCEPT"] = [403, 403]
        self.start()
        self.framework.revive()
        self.master.expect("REVIVE")
        self.master.view["completed_tasks"] = [stored("work.other", "TASK_FINISHED")]
        self.launch()
        self.master.expect("ACCEPT")
        self.master.expect("SUBSCRIBE")
        self.assertEqual(launched(self.master.expect("ACCEPT")), [])

    def test_a_new_scheduler_knows_the_states_of_its_tasks_before_its_first_offer(self) -> None:
        self.master.view |= {"completed_tasks": [stored("work.1", "TASK_FINISHED")], "tasks": [stored("db.1", "TASK_RUNNING")]}
        self.start()
        self.master.expect("RECONCILE")
        self.master.offer("o1")
        self.master.expect("DECLINE")
        self.assertEqual(self.updates, [("work", "TASK_FINISHED"), ("db", "TASK_RUNNING")])

    def test_a_dropped_task_is_launched_again_and_its_repeated_update_is_ignored(self) -> None:
        self.start()
        first = self.launch()
        self.master.update(first, "TASK_DROPPED")
        self.master.expect("REVIVE")
        self.assertNotEqual(self.launch("o2"), first)
        self.master.update(first, "TASK_DROPPED")
        self.master.offer("o3")
        self.master.expect("DECLINE")
        self.assertEqual(self.updates, [("work", "TASK_DROPPED")])

    def test_an_update_is_acknowledged_only_after_its_callback(self) -> None:
        self.start()
        task = self.launch()
        for _ in range(2):
            self.master.update(task, "TASK_RUNNING", uuid="dQ==")
            self.assertEqual(self.master.expect("ACKNOWLEDGE")["acknowledge"]["uuid"], "dQ==")
        self.master.update(task, "TASK_FAILED", uuid="dg==", message="crash")
        self.assertEqual(self.outcome.get(timeout=TIMEOUT), "the callback has failed")
        self.assertTrue(self.master.calls.empty())
        self.assertEqual(self.updates, [("work", "TASK_RUNNING"), ("work", "TASK_FAILED")])
        self.assertRaisesRegex(Error, "create a new", self.framework.run, self.on_offers, self.on_update)

    def test_missing_heartbeats_cause_a_resubscription_that_stays_suppressed(self) -> None:
        self.master.heartbeat_seconds = 0.1
        self.start(is_suppressed=True)
        self.master.expect("SUPPRESS")
        self.master.expect("SUBSCRIBE")
        self.master.expect("SUPPRESS")

    def test_a_token_file_is_read_for_each_call_and_awaited_after_401(self) -> None:
        self.master.failures["SUBSCRIBE"] = [401]
        self.assertEqual(self.start()["authorization"], "Bearer first")
        self.master.expect("SUBSCRIBE")
        self.launch()
        self.token.write_text("second")
        self.framework.kill("work")
        self.assertEqual(self.master.expect("KILL")["authorization"], "Bearer second")

    def test_a_fixed_token_that_is_rejected_ends_the_run(self) -> None:
        self.cluster = Cluster(self.master.address, token="fixed", environment={})
        self.master.failures["SUBSCRIBE"] = [401]
        self.start()
        self.assertIn("scripted failure (HTTP 401)", self.outcome.get(timeout=TIMEOUT))

    def test_a_rate_limit_keeps_the_subscription_and_an_invalid_call_ends_the_run(self) -> None:
        self.master.failures = {"REVIVE": [429] * 3, "SUPPRESS": [400] * 4}
        self.start()
        self.framework.revive()
        self.framework.suppress()
        for kind in ["REVIVE"] * 4 + ["SUPPRESS"] * 2 + ["SUBSCRIBE"]:
            self.master.expect(kind)
        self.assertIn("cannot send SUPPRESS", self.outcome.get(timeout=TIMEOUT))

    def test_a_replaced_scheduler_does_not_resubscribe(self) -> None:
        self.start()
        self.master.send("ERROR", {"message": "Framework failed over"})
        self.assertIn("Framework failed over", self.outcome.get(timeout=TIMEOUT))

    def test_a_drain_is_refused_until_the_callback_agrees(self) -> None:
        self.start(lambda drain: not drain.tasks)
        task = self.launch()
        inverse = {"inverse_offers": [{"id": {"value": "i"}, "agent_id": {"value": "agent"}}]}
        self.master.send("INVERSE_OFFERS", inverse)
        self.master.expect("DECLINE_INVERSE_OFFERS")
        self.master.update(task, "TASK_FINISHED")
        self.master.send("INVERSE_OFFERS", inverse)
        self.master.expect("ACCEPT_INVERSE_OFFERS")
