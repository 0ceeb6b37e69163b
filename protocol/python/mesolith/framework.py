"""Keeps a framework subscribed, and passes its offers and updates to the scheduler's callbacks."""

import collections
import contextlib
import getpass
import logging
import queue
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from .cluster import Cluster, is_namespace
from .errors import Error, ResponseError
from .offers import Offer
from .subscription import CONNECTION_ERRORS, Received, Subscription
from .tasks import Json, State, Status, Tasks

log = logging.getLogger("mesolith")

RETRY_SECONDS = 1.0
FAILOVER_SECONDS = 7 * 24 * 3600
DRAIN_REFUSE_SECONDS = 2
CAPABILITIES = ("MULTI_ROLE", "PARTITION_AWARE", "RESERVATION_REFINEMENT", "TASK_KILLING_STATE")
REMOVED = "Framework has been removed"


@dataclass(frozen=True)
class Drain:
    """A request to give up the framework's tasks on one agent."""

    agent: str
    tasks: list[Status]


@dataclass
class Call:
    kind: str
    fields: Json
    # Whether the leader has rejected it in an earlier subscription.
    was_rejected: bool = False


@dataclass(frozen=True)
class Callbacks:
    offers: Callable[[list[Offer]], object]
    update: Callable[[Status], object]
    drain: Callable[[Drain], bool]


class Framework:
    """A framework, whose tasks outlive its scheduler. Any thread can call the methods other than `run`.

    The masters find a namespace's framework by `name`. Outside the namespaces, `id` defaults to `name` for that purpose.
    `info` has further fields of Mesos's FrameworkInfo.
    """

    def __init__(
        self,
        name: str,
        *,
        namespace: str | None = None,
        id: str | None = None,
        info: Mapping[str, Any] | None = None,
        cluster: Cluster | None = None,
    ) -> None:
        self._cluster = cluster or Cluster()
        namespace = self._namespace = namespace or self._cluster.namespace
        self.id = id or (None if namespace or self._cluster.has_token() else name)
        self._info: Json = {"name": name, "user": "", "roles": [namespace or "*"], "checkpoint": True}
        self._info["failover_timeout"] = FAILOVER_SECONDS
        with contextlib.suppress(OSError):
            self._info["user"] = getpass.getuser()
        self._info |= info or {}
        self._info["capabilities"] = [{"type": it} for it in CAPABILITIES] + self._info.get("capabilities", [])
        self._tasks = Tasks()
        # The status of each launched task, by name.
        self.tasks: Mapping[str, Status] = MappingProxyType(self._tasks.latest)
        # Calls stay here, in order, until the leader has accepted them.
        self._calls: collections.deque[Call] = collections.deque()
        # The events of each subscription. `None` wakes `run`.
        self._events: queue.SimpleQueue[Received | None] = queue.SimpleQueue()
        self._warnings: set[str] = set()
        # The id of the framework for which this copy has waited as a standby.
        self._awaited_id: str | None = None
        self._has_run = self._is_suppressed = self._is_stopping = self._is_tearing_down = False

    def active(self) -> list[Status]:
        """Returns the tasks that have not ended."""
        return self._tasks.active()

    def kill(self, name: str) -> None:
        """Kills a task, unless it has ended."""
        if (status := self.tasks.get(name)) and not status.state.is_terminal:
            self._send("KILL", status.reference())

    def suppress(self) -> None:
        """Stops the offers until `revive` is called, or a launch is dropped."""
        if not self._is_suppressed:
            self._is_suppressed = True
            self._send("SUPPRESS")

    def revive(self) -> None:
        """Requests offers, also of the resources that were declined."""
        self._is_suppressed = False
        self._send("REVIVE")

    def stop(self) -> None:
        """Makes `run` return. The tasks keep running."""
        self._is_stopping = True
        self._events.put(None)

    def teardown(self) -> None:
        """Kills all tasks and removes the framework. `run` then returns."""
        self._is_tearing_down = True
        self._send("TEARDOWN")

    def run(
        self,
        on_offers: Callable[[list[Offer]], object],
        on_update: Callable[[Status], object],
        on_drain: Callable[[Drain], bool] = lambda _: True,
    ) -> None:
        """Calls the callbacks on this thread, one at a time, until `stop` or `teardown`. An exception in a callback ends it too.

        An update is acknowledged after `on_update` has returned. `on_drain` returns whether the tasks may be killed now.
        """
        # After an exception, `tasks` can have launches that were never sent, and updates that were never handled.
        if self._has_run:
            raise Error(f"cannot run framework '{self._info['name']}' again: create a new `Framework`, which resumes its tasks")
        self._has_run = True
        callbacks = Callbacks(on_offers, on_update, on_drain)
        while not self._is_stopping:
            if subscribed := self._subscribe():
                subscription, view = subscribed
                with contextlib.closing(subscription):
                    self._serve(subscription, view, callbacks)
            if not self._is_stopping:
                time.sleep(RETRY_SECONDS)

    def _send(self, kind: str, fields: Json | None = None) -> None:
        self._calls.append(Call(kind, fields or {}))
        self._events.put(None)

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning("%s; retrying", text)

    def _subscribe(self) -> tuple[Subscription, Json] | None:
        """Tries each master once. Returns the subscription, and the leader's view of the framework."""
        rejection, is_transient = None, False
        for master in self._cluster.masters():
            identity = {"value": self.id} if self.id else None
            subscribe = {"framework_info": self._info | ({"id": identity} if identity else {})}
            call = {"type": "SUBSCRIBE", "subscribe": subscribe} | ({"framework_id": identity} if identity else {})
            try:
                with contextlib.ExitStack() as stack:
                    subscription = stack.enter_context(contextlib.closing(Subscription(self._cluster, master, call)))
                    self.id = subscription.framework_id
                    subscription.listen(self._events.put)
                    view = subscription.framework()
                    if not identity and not is_namespace(view.get("principal")):
                        self._leave_unnamed(subscription)
                        return None
                    stack.pop_all()
            except CONNECTION_ERRORS as error:
                self._warn(f"cannot subscribe at {master}: {error}")
            except ResponseError as error:
                self._awaited_id = error.framework_id or self._awaited_id
                if error.is_overload or (error.status == 401 and self._cluster.has_token_file()):
                    is_transient = True
                    self._warn(f"cannot subscribe at {master}: {error}")
                else:
                    rejection = error
            except Error as error:
                self._fail(str(error))
                return None
            else:
                log.info("subscribed as %s at %s", self.id, subscription.leader)
                self._warnings.clear()
                return subscription, view
        # A master that is cut off rejects a token that the others know.
        if rejection and not is_transient:
            raise Error(f"cannot subscribe framework '{self._info['name']}': {rejection}")
        return None

    def _leave_unnamed(self, subscription: Subscription) -> None:
        """Removes an administrator's new framework outside the namespaces, which no later scheduler would find by its name."""
        self.id = None
        subscription.call("TEARDOWN", {})
        if self._namespace:
            raise Error(f"the namespace '{self._namespace}' does not exist; to use it as a role, pass an `id`")
        self.id = self._info["name"]

    def _fail(self, cause: str) -> None:
        """Raises the leader's error, unless it confirms a teardown."""
        if not (self._is_tearing_down and cause == REMOVED):
            raise Error(f"cannot run framework '{self._info['name']}': {cause}") from None
        self._is_stopping = True

    def _serve(self, subscription: Subscription, view: Json, callbacks: Callbacks) -> None:
        """Handles events and sends calls, until the subscription is lost or the scheduler stops."""
        restored = self._tasks.restore(view)
        if self._awaited_id not in (None, self.id) and not self.tasks:
            log.warning("framework %s was removed while this copy waited as a standby", self._awaited_id)
            self.teardown()
        self._awaited_id = None
        answered = self._resume()
        for status in restored:
            self._report(status, callbacks)
        failures, retry_at = 0, 0.0
        while True:
            while self._calls and time.monotonic() >= retry_at:
                call = self._calls[0]
                try:
                    subscription.call(call.kind, call.fields)
                except (*CONNECTION_ERRORS, ResponseError) as error:
                    # The first failure waits for the stream, which ends with an ERROR if another scheduler has taken over.
                    failures, retry_at = failures + 1, time.monotonic() + RETRY_SECONDS
                    if not self._may_retry(call, error, failures):
                        return
                else:
                    failures = 0
                    self._calls.popleft()
                    if call.kind == "TEARDOWN":
                        self._is_stopping = True
                        return
            if self._is_stopping:
                return
            try:
                received = self._events.get(timeout=max(retry_at - time.monotonic(), 0) if self._calls else None)
            except queue.Empty:
                continue
            if received and received[0] is subscription:
                if isinstance(event := received[1], Exception):
                    self._warn(f"lost the subscription at {subscription.leader}: {event}")
                    return
                self._handle(event, answered, callbacks)

    def _may_retry(self, call: Call, error: Exception, failures: int) -> bool:
        """Returns whether to repeat a failed call in this subscription. Raises an error if two subscriptions have rejected it."""
        if failures == 1 or (isinstance(error, ResponseError) and error.is_overload):
            return True
        if isinstance(error, ResponseError) and error.status != 401:
            if call.was_rejected:
                raise Error(f"cannot send {call.kind}: {error}") from None
            call.was_rejected = True
        self._warn(f"cannot send {call.kind}: {error}")
        return False

    def _resume(self) -> set[str]:
        """Prepares the calls of a new subscription. Returns the ids of the offers that those answer, which the leader may resend.

        A repeated ACCEPT is safe: the leader applies it at most once, and otherwise reports the states of its tasks.
        """
        pending = self._calls.copy()
        for call in pending:
            if call.kind == "ACCEPT":
                call.fields["operations"] = [it for it in call.fields["operations"] if not self._is_superseded(it)]
        if active := self.active():
            self._send("RECONCILE", {"tasks": [it.reference() for it in active]})
        if self._is_suppressed and all(it.kind != "SUPPRESS" for it in pending):
            # At the front, it cannot undo a REVIVE from another thread.
            self._calls.appendleft(Call("SUPPRESS", {}))
        return {it["value"] for call in pending for it in call.fields.get("offer_ids", [])}

    def _is_superseded(self, operation: Json) -> bool:
        """Returns whether an operation launches a task that another scheduler has launched meanwhile."""
        return any(not self._tasks.find(it["task_id"]["value"]) for it in operation.get("launch", {}).get("task_infos", []))

    def _report(self, status: Status, callbacks: Callbacks) -> None:
        if status.state in (State.DROPPED, State.ERROR):
            log.warning("task '%s' has not started: %s", status.name, status.message or status.state)
        if status.state is State.DROPPED:
            self.revive()
        callbacks.update(status)

    def _handle(self, event: Json, answered: set[str], callbacks: Callbacks) -> None:
        body = event.get(event["type"].lower(), {})
        match event["type"]:
            case "OFFERS" if not self._is_tearing_down:
                if offers := [Offer(it, self._tasks) for it in body.get("offers", []) if it["id"]["value"] not in answered]:
                    callbacks.offers(offers.copy())
                    for offer in offers:
                        self._send(*offer._answer())
                    if (shortage := offers[-1]._shortage) and not self._tasks.has_active():
                        self._warn(f"nothing runs: {shortage}, which the namespace's quota may limit")
            case "UPDATE":
                info = body["status"]
                if status := self._tasks.update(info):
                    self._report(status, callbacks)
                if "uuid" in info:
                    self._send("ACKNOWLEDGE", {key: info[key] for key in ("agent_id", "task_id", "uuid")})
            case "UPDATE_OPERATION_STATUS" if "uuid" in body["status"]:
                info = body["status"]
                fields = {key: info[key] for key in ("agent_id", "operation_id") if key in info}
                self._send("ACKNOWLEDGE_OPERATION_STATUS", fields | {"uuid": info["uuid"]["value"]})
            case "INVERSE_OFFERS":
                for inverse in body["inverse_offers"]:
                    agent = inverse["agent_id"]["value"]
                    agrees = callbacks.drain(Drain(agent, [it for it in self.active() if it.agent == agent]))
                    filters = {} if agrees else {"filters": {"refuse_seconds": DRAIN_REFUSE_SECONDS}}
                    self._send(f"{'ACCEPT' if agrees else 'DECLINE'}_INVERSE_OFFERS", {"inverse_offer_ids": [inverse["id"]], **filters})
            case "ERROR":
                self._fail(body["message"])
