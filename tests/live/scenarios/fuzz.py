"""Sends calls of every type with mutated fields, bytes and HTTP framing, while a witness framework holds an offer and runs a task.

For a long run, use `tests/live/run fuzz --fuzz-seconds 3600`. A seed reproduces the choices, but not the timing.
"""

import json
import time

from client import Client
from cluster import Cluster
from fuzz import calls, mutate
from fuzz.scheduler import JSON, Scheduler
from fuzz.schema import EncodeError, Schema
from fuzz.wire import exchange, request

# The duration, which run.py can override.
seconds = 20
PROTOBUF = {"Content-Type": "application/x-protobuf", "Accept": "application/json"}
CONTENT_TYPES = ("text/plain", "application/json; charset=latin-1", "", "application/x-protobuf", "\x7f", "a" * 5000)
DOCUMENTED = (501, 503)
SETTLE_SECONDS = 5
# The number of consecutive equal states that counts as settled.
SETTLED = 4
# (weight, generator, path, protobuf message)
TARGETS = (
    (8, calls.scheduler, "/api/v1/scheduler", "mesos.v1.scheduler.Call"),
    (6, calls.operator, "/api/v1", "mesos.v1.master.Call"),
    (2, calls.executor_call, "/api/v1/executor", "mesos.v1.executor.Call"),
    (2, calls.agent_call, "/api/v1", "mesos.v1.agent.Call"),
    (3, calls.classic, None, None),
    (1, calls.agent_classic, None, None),
)
ON_AGENT = (calls.executor_call, calls.agent_call, calls.agent_classic)


def run(mesolith, rng):
    with Cluster(mesolith, masters=1, agents=2) as cluster:
        with Client(cluster.addresses(), role="witness", capabilities=("MULTI_ROLE", "PARTITION_AWARE")) as client:
            witness = Witness(client)
            fuzzer = Fuzzer(cluster, witness, rng)
            try:
                fuzzer.run()
            finally:
                fuzzer.scheduler.close()
            witness.leave()
        cluster.stop()
        cluster.verify("master-1")


class Witness:
    """A framework that must stay unaffected. It runs a task on one agent, and holds an offer of that agent's other resources."""

    def __init__(self, client):
        self.client = client
        client.wait("a registration", lambda: client.registrations)
        client.run("witness", "exec sleep 654987")
        client.wait_state("witness", "TASK_RUNNING")
        self.agent = client.tasks["witness"].info["agent_id"]["value"]
        client.hoard = True
        client.driver.reviveOffers()
        client.wait("offers of both agents", lambda: len(agents_of(client.offers)) == 2)
        self.other = next(it for it in agents_of(client.offers) if it != self.agent)
        declined = [{"value": key} for key, it in client.offers.items() if it["agent_id"]["value"] == self.other]
        for offer in declined:
            client.offers.pop(offer["value"])
            client.driver.declineOffer([offer], {"refuse_seconds": 31_536_000})
        self.before = self.observed()

    def observed(self):
        """Returns everything that this framework can observe."""
        client = self.client
        with client.changed:
            updates = {name: list(task.updates) for name, task in client.tasks.items()}
            return client.framework_id, client.registrations, sorted(client.offers), updates, list(client.errors)

    def check(self, last):
        assert self.observed() == self.before, f"the witness noticed {last}: {self.before} became {self.observed()}"

    def leave(self):
        client = self.client
        assert client.call(client.driver.killTask, {"value": "witness"})
        client.wait_state("witness", "TASK_KILLED")


def agents_of(offers):
    return {offer["agent_id"]["value"] for offer in offers.values()}


class Fuzzer:
    def __init__(self, cluster, witness, rng):
        self.cluster, self.witness, self.rng = cluster, witness, rng
        self.master = cluster.addresses()[0]
        self.schema = Schema()
        self.scheduler = Scheduler(self.master)
        agents = get(self.master, "/slaves")["slaves"]
        self.agent = next(it["pid"].split("@")[1] for it in agents if it["id"] == witness.other)
        self.counts = {}

    def run(self):
        stop_time, number = time.monotonic() + seconds, 0
        state = self.settle()
        while time.monotonic() < stop_time:
            number += 1
            state = self.step(state)
            if number % 40 == 0:
                self.check(number)
                state = self.settle()
        self.check(number)
        statuses = ", ".join(f"{status}: {count}" for status, count in sorted(self.counts.items(), key=str))
        print(f"  {number} calls, with the statuses {statuses}", flush=True)
        for status in (200, 202, 400, 415):
            assert self.counts.get(status), f"no call returned {status}"

    def step(self, state):
        """Sends one call, and returns the state after it. A rejected call must not change the state."""
        if not self.scheduler.is_open:
            # A valid call has torn the framework down.
            self.scheduler.subscribe()
            state = self.settle()
        (sent, is_short), address, description = self.generate()
        response = exchange(address, sent, is_short)
        status = response.status if response else None
        self.counts[status] = self.counts.get(status, 0) + 1
        assert status is None or status < 500 or status in DOCUMENTED, f"{description}: {response}"
        if status is not None and 400 <= status < 500:
            after = self.state()
            lost = offers_in(state) - offers_in(after)
            changed = differs(without_offers(state), without_offers(after))
            assert not lost and not changed, f"{description} was rejected with {response}; offers {lost} are lost; {changed}"
            return after
        # A successful read changes nothing.
        return state if "GET_" in str(description[0]) and status == 200 else self.settle()

    def generate(self):
        """Returns an encoded request, its destination, and a description for failure messages."""
        rng = self.rng
        _, generator, path, message = rng.choices(TARGETS, [it[0] for it in TARGETS])[0]
        context = {"agent": self.witness.other, **self.scheduler.context()}
        generated = generator(context, rng)
        ids = [context["agent"], context["framework"], "nobody", *context["offers"][:2]]
        if generator is calls.scheduler:
            # A scheduler must not be able to affect another framework by using its ids.
            ids += [self.witness.agent, self.witness.client.framework_id, "witness", *self.witness.client.offers]
        address = self.agent if generator in ON_AGENT else self.master
        headers = self.scheduler.headers() if generator is calls.scheduler else dict(JSON)
        if path is None:
            method, path, fields = generated
            fields = mutate.mutated(rng, fields, ids) if rng.random() < 0.7 else fields
            is_form = isinstance(fields, dict) and ("slaveId" in fields or "frameworkId" in fields)
            body = mutate.form(rng, fields) if is_form else mutate.to_json(rng, fields)
            if rng.random() < 0.2:
                path = path.replace("=", rng.choice(("=-", "=%ff", "=99999999999999999999", "&&=")), 1)
            if rng.random() < 0.1:
                method = rng.choice(("GET", "POST", "PUT", "DELETE", "PATCH", "HEAD"))
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            return self.send(method, path, headers, body), address, (method, path, body[:2000])
        if generated["type"] == "SUBSCRIBE" and rng.random() < 0.9:
            headers.pop("Mesos-Stream-Id", None)
        call = mutate.mutated(rng, generated, ids) if rng.random() < 0.8 else generated
        body, headers = self.encode(message, call, headers)
        return self.send("POST", path, headers, body), address, (generated["type"], path, headers, body[:2000])

    def encode(self, message, call, headers):
        rng = self.rng
        if rng.random() < 0.35:
            try:
                body = self.schema.encode(message, call)
                body = mutate.corrupted(rng, body) if rng.random() < 0.4 else body
                return body, {**headers, **PROTOBUF}
            except (EncodeError, RecursionError):
                pass
        body = mutate.to_json(rng, call)
        return mutate.corrupted(rng, body) if rng.random() < 0.1 else body, headers

    def send(self, method, path, headers, body):
        """Encodes a request, sometimes with a malformed header. Also returns whether it is shorter than it declares."""
        rng, length = self.rng, None
        kind = rng.randrange(40)
        if kind == 0:
            headers = {**headers, "Content-Type": rng.choice(CONTENT_TYPES)}
        elif kind == 1:
            headers = {name: value for name, value in headers.items() if name != "Content-Type"}
        elif kind == 2:
            length = rng.choice((len(body) + 7, max(len(body) - 3, 0), -1, "x", 1 << 62))
        elif kind == 3:
            headers = {**headers, "Accept": rng.choice(("text/html", "", "*/*;q=x", "a" * 3000))}
        elif kind == 4:
            headers = {**headers, "Mesos-Stream-Id": rng.choice(("x", "", "\xff", "y" * 3000))}
        elif kind == 5:
            headers = {**headers, "Content-Encoding": "gzip"}
        elif kind == 6:
            headers = {**headers, "Transfer-Encoding": "chunked"}
        return request(method, path, headers, body, length), kind in (2, 6)

    def check(self, number):
        """Checks that the daemons are healthy and the witness is unaffected."""
        for address in (self.master, self.agent):
            response = exchange(address, request("GET", "/health", {}, b""))
            assert response and response.status == 200, f"{address} after {number} calls: {response}"
        self.witness.check(f"the {number} calls so far")
        # Undo drains and suppressions, which would leave the fuzzer without offers.
        agent = {"agent_id": {"value": self.witness.other}}
        post(self.master, {"type": "REACTIVATE_AGENT", "reactivate_agent": agent})
        if self.scheduler.is_open:
            offers = self.scheduler.context()["offers"]
            self.scheduler.call({"type": "DECLINE", "decline": {"offer_ids": [{"value": it} for it in offers]}})
            self.scheduler.discard_offers(offers)
            self.scheduler.call({"type": "REVIVE"})

    def state(self):
        return post(self.master, {"type": "GET_STATE"})

    def settle(self):
        """Waits until the accepted calls have taken effect and the state is stable, and returns it."""
        deadline, states = time.monotonic() + SETTLE_SECONDS, []
        while time.monotonic() < deadline:
            states.append(self.state())
            recent = states[-SETTLED:]
            if is_idle(recent[-1]) and len(recent) == SETTLED and all(it == recent[-1] for it in recent):
                break
            time.sleep(0.03)
        return states[-1]


def is_idle(state):
    """Returns whether only the witness's task is running."""
    parts = state["get_state"]
    return len(parts["get_tasks"].get("tasks", [])) == 1 and not parts["get_executors"].get("executors")


def offers_in(state):
    frameworks = state["get_state"]["get_frameworks"].get("frameworks", [])
    return {offer["id"]["value"] for framework in frameworks for offer in framework.get("offers", [])}


def without_offers(state):
    """Removes the offers, because new ones appear whenever an offer filter expires."""
    if isinstance(state, dict):
        retained = ((key, it) for key, it in state.items() if key not in ("offers", "offered_resources"))
        return {key: without_offers(it) for key, it in retained}
    return [without_offers(it) for it in state] if isinstance(state, list) else state


def differs(before, after, path=""):
    """Describes the first difference between two states, or returns None."""
    if isinstance(before, dict) and isinstance(after, dict):
        keys = sorted(before.keys() | after.keys())
        pairs = ((key, before.get(key), after.get(key)) for key in keys)
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        pairs = zip(range(len(before)), before, after)
    else:
        return None if before == after else f"{path} was {json.dumps(before)[:1000]} and is {json.dumps(after)[:1000]}"
    found = (differs(one, other, f"{path}/{key}") for key, one, other in pairs)
    return next((difference for difference in found if difference), None)


def get(address, path):
    return json.loads(exchange(address, request("GET", path, {}, b"")).body)


def post(address, call):
    response = exchange(address, request("POST", "/api/v1", JSON, json.dumps(call).encode()))
    return json.loads(response.body) if response.body and response.status == 200 else {}
