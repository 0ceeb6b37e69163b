"""A pymesos framework with a ledger of the tasks it launched and the updates it received and acknowledged."""

import logging
import threading
import time
import urllib.request

from pymesos import MesosSchedulerDriver, Scheduler

TERMINAL = {
    "TASK_FINISHED",
    "TASK_FAILED",
    "TASK_KILLED",
    "TASK_ERROR",
    "TASK_LOST",
    "TASK_DROPPED",
    "TASK_GONE",
    "TASK_GONE_BY_OPERATOR",
}
# pymesos uses one master at a time. This is how often that master is checked.
MASTER_CHECK_SECONDS = 0.5
# The timeout of a call. The default of pymesos is a day.
CALL_TIMEOUT_SECONDS = 60

logging.getLogger("pymesos").setLevel(logging.CRITICAL)


class Ledger:
    """The scheduler's record of one task."""

    def __init__(self, info):
        self.info = info
        # Whether a launch was sent, whatever its result.
        self.launch_sent = False
        # (state, uuid, reason), oldest first, each uuid once.
        self.updates = []
        # The message of the latest update.
        self.message = None
        # (state, reason) of the updates that the master generated, which have no UUID.
        self.master_updates = []
        self.acknowledged = set()

    @property
    def state(self):
        return self.updates[-1][0] if self.updates else None

    @property
    def ended(self):
        return self.state in TERMINAL


class Client(Scheduler):
    """Launches the tasks in `queue` on any offer. The condition variable `changed` guards all state."""

    # The durations of the offer filters.
    decline_seconds, accept_seconds = 1, 0

    def __init__(self, masters, name="live", role="*", framework_id=None, capabilities=(), principal="live", secret=None):
        self.masters = masters
        self.changed = threading.Condition(threading.RLock())
        self.tasks = {}
        self.queue = []
        self.offers = {}
        self.hoard = False
        self.framework_id = framework_id
        self.registrations = 0
        self.errors = []
        self.stopping = threading.Event()
        framework = {
            "user": "root",
            "name": name,
            "checkpoint": True,
            "failover_timeout": 3600,
            "principal": principal,
        }
        if capabilities:
            framework["roles"] = [role]
            framework["capabilities"] = [{"type": each} for each in capabilities]
        else:
            framework["role"] = role
        if framework_id:
            framework["id"] = {"value": framework_id}
        self.driver = MesosSchedulerDriver(
            self,
            framework,
            masters[0],
            implicit_acknowledgements=False,
            principal=principal,
            secret=secret,
            timeout=CALL_TIMEOUT_SECONDS,
        )

    def __enter__(self):
        self.driver.start()
        self.watchdog = threading.Thread(target=self._watch, daemon=True)
        self.watchdog.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self, failover=False):
        """Tears the framework down, or with `failover` only stops this scheduler."""
        if not self.stopping.is_set():
            self.stopping.set()
            self.watchdog.join()
            self.driver.stop(failover)
            self.driver.join()

    def _watch(self):
        """Points the driver at a live master, because pymesos would keep retrying the dead one."""
        while not self.stopping.wait(MASTER_CHECK_SECONDS):
            if self.driver.master and not is_healthy(self.driver.master):
                alive = next((it for it in self.masters if is_healthy(it)), None)
                if alive:
                    self.driver.change_master(alive)

    # The interface for scenarios.

    def run(self, task_id, command, cpus=0.01, mem=8, **more):
        """Queues a task for launch."""
        info = {
            "task_id": {"value": task_id},
            "name": task_id,
            "command": {"shell": True, "value": command},
            "resources": [scalar("cpus", cpus), scalar("mem", mem)],
            **more,
        }
        with self.changed:
            self.tasks[task_id] = Ledger(info)
            self.queue.append(task_id)
            self.call(self.driver.reviveOffers)

    def call(self, call, *arguments):
        """Makes a call, and returns whether the master accepted it. Connection errors are recorded, not raised."""
        try:
            call(*arguments)
            return self.driver.connected
        except Exception as error:  # noqa: BLE001 - pymesos passes on any socket error
            self.errors.append(repr(error))
            return False

    def wait(self, what, condition, seconds=30):
        """Waits until a condition holds. `what` describes it in the failure message."""
        deadline = time.monotonic() + seconds
        with self.changed:
            # Also polls, because not every condition is signalled by a callback.
            while not (is_met := condition()) and time.monotonic() < deadline:
                self.changed.wait(0.5)
        assert is_met, f"waited {seconds} s for {what}; {self.summary()}"

    def wait_state(self, task_id, state, seconds=30):
        self.wait(f"{task_id} to be {state}", lambda: self.tasks[task_id].state == state, seconds)

    def wait_ended(self, seconds=30):
        self.wait(
            "all tasks to end", lambda: all(task.ended for task in self.tasks.values()), seconds
        )

    def summary(self):
        states = {}
        for task_id, task in self.tasks.items():
            states.setdefault(str(task.state), []).append(task_id)
        by_state = {state: len(ids) if len(ids) > 5 else ids for state, ids in states.items()}
        return f"tasks {by_state}, {len(self.queue)} queued, last errors {self.errors[-3:]}"

    def reconcile(self):
        """Reconciles all launched tasks that are not terminal."""
        with self.changed:
            infos = [task.info for task in self.tasks.values() if task.launch_sent and not task.ended]
            if infos:
                self.call(self.driver.reconcileTasks, infos)

    # Callbacks of pymesos.

    def registered(self, driver, framework_id, master_info):
        with self.changed:
            self.framework_id = framework_id["value"]
            self.registrations += 1
            # The master resends the offers that are still valid.
            self.offers.clear()
            self.changed.notify_all()
            if self.registrations > 1:
                self.reconcile()

    def reregistered(self, driver, master_info):
        self.registered(driver, {"value": driver.framework_id}, master_info)

    def resourceOffers(self, driver, offers):
        with self.changed:
            for offer in offers:
                self.offers[offer["id"]["value"]] = offer
            if not self.hoard:
                for offer in offers:
                    self._use(driver, offer)
            self.changed.notify_all()

    def _use(self, driver, offer):
        """Launches as much of the queue as fits."""
        self.offers.pop(offer["id"]["value"], None)
        left = {name: sum(amounts(offer, name)) for name in ("cpus", "mem")}
        launched = []
        for task_id in list(self.queue):
            needed = {it["name"]: it["scalar"]["value"] for it in self.tasks[task_id].info["resources"]}
            if all(left[name] >= amount for name, amount in needed.items()):
                left = {name: left[name] - needed[name] for name in left}
                self.queue.remove(task_id)
                launched.append(task_id)
        if not launched:
            self.call(driver.declineOffer, [offer["id"]], {"refuse_seconds": self.decline_seconds})
            return
        for task_id in launched:
            self.tasks[task_id].info["agent_id"] = offer["agent_id"]
            self.tasks[task_id].launch_sent = True
        infos = [self.tasks[task_id].info for task_id in launched]
        self.call(driver.launchTasks, [offer["id"]], infos, {"refuse_seconds": self.accept_seconds})

    def offerRescinded(self, driver, offer_id):
        with self.changed:
            self.offers.pop(offer_id["value"], None)
            self.changed.notify_all()

    def statusUpdate(self, driver, status):
        with self.changed:
            task = self.tasks.get(status["task_id"]["value"])
            uuid = status.get("uuid")
            if task is not None:
                # Ignore duplicates, and updates for terminal tasks: the master can report an acknowledged
                # terminal task as unknown.
                if uuid is None:
                    task.master_updates.append((status["state"], status.get("reason")))
                known = uuid is not None and any(uuid == known for _, known, _ in task.updates)
                if not known and not task.ended:
                    task.updates.append((status["state"], uuid, status.get("reason")))
                    task.message = status.get("message")
            if uuid is not None and self.call(driver.acknowledgeStatusUpdate, status) and task:
                task.acknowledged.add(uuid)
            self.changed.notify_all()

    def error(self, driver, message):
        with self.changed:
            self.errors.append(message)


def is_healthy(address):
    try:
        with urllib.request.urlopen(f"http://{address}/health", timeout=1):
            return True
    except OSError as error:
        # A managed master accepts only a scheduler's calls without TLS.
        return getattr(error, "code", None) == 403


def scalar(name, value, **more):
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **more}


def amounts(offer, name):
    """Returns the unreserved amounts of a scalar resource in an offer."""
    return [
        it["scalar"]["value"]
        for it in offer["resources"]
        if it["name"] == name and not it.get("reservations") and not it.get("reservation")
    ]
