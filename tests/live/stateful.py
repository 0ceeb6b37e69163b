"""A stateful pymesos workload: long-running tasks that each write random data to a persistent volume."""

import json
import urllib.request
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import Random

from client import TERMINAL, Client, scalar
from cluster import Cluster, wait

ROLE = "db"
CPUS = 0.01
DATA_BYTES = 1 << 16
TIMEOUT_SECONDS = 120


class VolumeClient(Client):
    """Launches each pending task when the volume with the task's id is offered."""

    def __init__(self, masters: list[str]) -> None:
        super().__init__(masters, role=ROLE, capabilities=("MULTI_ROLE", "RESERVATION_REFINEMENT", "PARTITION_AWARE"))
        # Command and launch kind of the tasks that have not started. A launch that is lost with its leader is retried.
        self.pending: dict[str, tuple[str, bool]] = {}
        self.states: dict[str, str] = {}

    def _use(self, driver: object, offer: dict) -> None:
        del self.offers[offer["id"]["value"]]
        volumes = {it.get("disk", {}).get("persistence", {}).get("id"): it for it in offer["resources"]}
        operations = [self._launch(name, offer, volumes[name]) for name in self.pending.keys() & volumes.keys()]
        self.call(driver.acceptOffers, [offer["id"]], operations, {"refuse_seconds": 1})

    def _launch(self, name: str, offer: dict, volume: dict) -> dict:
        command, grouped = self.pending[name]
        resources = [scalar(*it, allocation_info={"role": ROLE}) for it in (("cpus", CPUS), ("mem", 32), ("disk", 1))]
        task = {
            "task_id": {"value": name},
            "name": name,
            "agent_id": offer["agent_id"],
            "command": {"value": command},
            "resources": [*resources[:2], volume],
        }
        if not grouped:
            return {"type": "LAUNCH", "launch": {"task_infos": [task]}}
        executor = {"type": "DEFAULT", "executor_id": {"value": name}, "framework_id": offer["framework_id"], "resources": resources}
        return {"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": [task]}}}

    def statusUpdate(self, driver: object, status: dict) -> None:
        with self.changed:
            name = status["task_id"]["value"]
            if name in self.pending or self.states.get(name) not in TERMINAL:
                self.states[name] = status["state"]
            if "uuid" in status:
                self.pending.pop(name, None)
            super().statusUpdate(driver, status)

    def summary(self) -> str:
        return f"states {self.states}, last errors {self.errors[-3:]}"

    def expect(self, name: str, state: str) -> None:
        self.wait(f"{name} to be {state}", lambda: self.states.get(name) == state, TIMEOUT_SECONDS)


@dataclass
class Service:
    """One task and its volume, which share a name."""

    client: VolumeClient
    agent_id: str
    directory: Path
    data: bytes
    # Zero once the task has finished.
    cpus: float


class Workload(ExitStack):
    """Keeps the expected tasks and volume contents, and compares the cluster with them."""

    def __init__(self, cluster: Cluster, rng: Random) -> None:
        super().__init__()
        self.cluster, self.rng = cluster, rng
        self.services: dict[str, Service] = {}

    def framework(self) -> VolumeClient:
        client = self.enter_context(VolumeClient(self.cluster.addresses()))
        client.wait("a registration", lambda: client.registrations, TIMEOUT_SECONDS)
        return client

    def agent_id(self, agent: str) -> str:
        """Waits until an agent is connected to a leader, and returns its id."""
        address = self.cluster.agents[agent]["address"]
        return wait(f"{agent} to register", lambda: (state := get(address, "/state")).get("master_hostname") and state["id"])

    def start(self, name: str, client: VolumeClient, agent: str, grouped: bool = False) -> None:
        """Creates a volume, and runs a task that fills it and waits for `finish`."""
        agent_id, data = self.agent_id(agent), self.rng.randbytes(DATA_BYTES)
        self.cluster.cli("reserve", agent_id, "disk:2", "--role", ROLE)
        self.cluster.cli("volume", "create", agent_id, name, "--role", ROLE, "--size", "2", "--path", "data", "--wait")
        directory = Path(self.cluster.agents[agent]["work_dir"], "volumes/roles", ROLE, name)
        # Fails unless FINISHED means that the directory exists.
        (directory / "input").write_bytes(data)
        self.services[name] = Service(client, agent_id, directory, data, CPUS * (1 + grouped))
        command = "cat data/input >> data/table; until [ -e data/stop ]; do sleep 0.5; done; cat data/input >> data/table"
        with client.changed:
            client.pending[name] = (command, grouped)
        client.expect(name, "TASK_RUNNING")
        wait(f"{name} to write", lambda: (directory / "table").exists() and (directory / "table").stat().st_size >= DATA_BYTES)

    def finish(self, name: str) -> None:
        service = self.services[name]
        (service.directory / "stop").touch()
        service.client.expect(name, "TASK_FINISHED")
        service.cpus = 0

    def destroy(self, name: str) -> None:
        service = self.services.pop(name)
        self.cluster.cli("volume", "destroy", service.agent_id, name, "--role", ROLE, "--wait")
        wait(f"{name} to be deleted", lambda: not service.directory.exists())

    def check(self) -> None:
        """Waits until the leader lists exactly the expected tasks, volumes and used CPUs, then checks the data."""
        services = self.services.items()
        expected = (
            {(name, it.agent_id, it.client.framework_id, "TASK_RUNNING") for name, it in services if it.cpus},
            {(name, it.agent_id) for name, it in services},
            round(sum(it.cpus for _, it in services), 3),
        )
        try:
            wait("the leader's state to match", lambda: self._observe() == expected)
        except AssertionError as error:
            raise AssertionError(f"expected {expected}, found {self._observe()}") from error
        self.check_data()

    def check_data(self) -> None:
        """A task appends its input when it starts and when it finishes, so a second start also fails this check."""
        for name, service in self.services.items():
            assert (service.directory / "table").read_bytes() == service.data * (1 if service.cpus else 2), name

    def finish_all(self) -> None:
        running = [name for name, service in self.services.items() if service.cpus]
        for name in running:
            (self.services[name].directory / "stop").touch()
        for name in running:
            self.finish(name)
        self.check()

    def _observe(self) -> tuple | None:
        leader = self.cluster.leader()
        if not (state := leader and get(self.cluster.masters[leader]["address"], "/state")):
            return None
        tasks = [task for framework in state["frameworks"] for task in framework["tasks"]]
        agents = get(self.cluster.masters[leader]["address"], "/slaves").get("slaves", [])
        reserved = [(it, agent["id"]) for agent in agents for it in agent["reserved_resources_full"].get(ROLE, [])]
        return (
            {(it["id"], it["slave_id"], it["framework_id"], it["state"]) for it in tasks},
            {(it["disk"]["persistence"]["id"], agent) for it, agent in reserved if "disk" in it},
            round(sum(agent["used_resources"]["cpus"] for agent in state["slaves"]), 3),
        )


def get(address: str, path: str) -> dict:
    """Returns a JSON response, or an empty dict if the request fails."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=20) as response:
            return json.load(response)
    except OSError:
        return {}


def wait_for_log(cluster: Cluster, member: str, text: str) -> None:
    wait(f"{member} to log {text!r}", lambda: text in cluster.log(member))
