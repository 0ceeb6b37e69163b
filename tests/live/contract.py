"""What holds for every operation: the web UI's requests make the same change, the plan is what happens, and a refusal changes nothing."""

import http.client
import json
import re
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from daemons import TIMEOUT, wait
from managed import Hosts

TIMEOUT_SECONDS = 600
# The effects after which a service has other tasks.
STOPS = re.compile("stop|offline|rolling update|fewer instances|is scaled")


class Session(threading.local):
    """A thread's connection to the leader. In a debug build, a TLS handshake costs more than most requests."""

    connection: http.client.HTTPSConnection | None = None
    # A host that loses power closes no connection, so one lasts only while the same daemons run.
    processes: tuple = ()

    def get(self, hosts: Hosts, path: str) -> tuple[int, str]:
        processes = tuple(it.process for it in hosts)
        if not self.connection or processes != self.processes:
            self.connect(hosts, hosts.masters()[0].address)
        self.processes, connection, self.connection = processes, self.connection, None
        connection.request("GET", path, headers={"User-Agent": "mesolith-tests"})
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
        if response.status == 307:
            self.connect(hosts, urllib.parse.urlsplit(response.getheader("Location")).netloc)
        elif response.status in (200, 404):
            # After any other response, the connection's certificate may be one that a rotation of the CA has replaced.
            self.connection = connection
        return response.status, text

    def connect(self, hosts: Hosts, address: str) -> None:
        context = hosts.context(hosts.masters()[0].administrator)
        self.connection = http.client.HTTPSConnection(address, timeout=TIMEOUT, context=context)


SESSION = Session()


def read(hosts: Hosts, path: str) -> dict:
    """Reads from the API, and waits for a leader. Returns nothing for an object that does not exist."""

    def attempt() -> list[dict]:
        status, text = SESSION.get(hosts, f"/api/{path}")
        return [json.loads(text)] if status == 200 else [{}] * (status == 404)

    return wait(path, attempt, TIMEOUT_SECONDS)[0]


@dataclass(frozen=True)
class Request:
    """A POST below /api/workloads."""

    path: str
    body: dict
    force: bool = False


@dataclass(frozen=True)
class Review:
    """The result of a dry run: a plan, or an error."""

    request: Request
    status: int
    plan: dict

    @property
    def effects(self) -> list[str]:
        return [it["text"] for it in self.plan.get("effects", [])]


class Browser:
    """Sends the requests of the web UI: a dry run, and then the change on the condition that its plan still holds."""

    def __init__(self, hosts: Hosts, token: str | None = None) -> None:
        self.hosts, self.token = hosts, token

    @classmethod
    def of_operator(cls, hosts: Hosts, name: str) -> Browser:
        """Adds a second person to the namespace `team`."""
        status, text = hosts.request("POST", "/api/workloads/namespaces/team/members", {"name": name, "level": "operator"})
        assert status < 300, text
        return cls(hosts, json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": name})[1])["token"])

    def send(self, request: Request, **parameters: str) -> tuple[int, dict]:
        path = f"/api/workloads/{request.path}?{urllib.parse.urlencode(parameters | ({'force': 'true'} if request.force else {}))}"
        status, text = self.hosts.request("POST", path, request.body, token=self.token,
                                          headers={"Accept": "application/json, application/problem+json"})
        return status, json.loads(text) if text.startswith("{") else {"message": text}

    def review(self, request: Request) -> Review:
        status, plan = self.send(request, dryRun="true")
        if plan.get("code") == "locked" and not request.force:
            return self.review(replace(request, force=True))
        return Review(request, status, plan)

    def confirm(self, review: Review) -> tuple[int, dict]:
        if review.status != 200:
            return review.status, review.plan
        plan = review.plan
        return self.send(review.request, **{"ifVersion": plan["version"]} if "version" in plan else {"plan": plan["digest"]})


def operations(hosts: Hosts) -> list[dict]:
    """Lists the operations and releases, newest first."""
    return read(hosts, "workloads/operations?all=true")["operations"]


def verdict(hosts: Hosts, operation: str) -> dict:
    """Waits until an operation has ended, and returns it."""
    path = f"workloads/operations/{urllib.parse.quote(operation, safe='')}"
    return wait(f"operation {operation}", lambda: (it := read(hosts, path))["state"] != "running" and it, TIMEOUT_SECONDS)


@dataclass(frozen=True)
class Observation:
    """The state of the objects whose names have some word."""

    versions: dict[str, str]
    # The tasks of the instances that serve, by service.
    tasks: dict[str, frozenset[str]]
    # The persistence id and the host.
    volumes: dict[str, tuple[str, str]]
    secrets: dict[str, str]
    operations: frozenset[tuple[str, str]]

    @classmethod
    def of(cls, hosts: Hosts, name: str) -> Observation:
        is_own: Callable[[str], object] = re.compile(rf"\b{name}(?!\d)").search
        ids = [it["id"] for it in read(hosts, "workloads/services")["services"] if is_own(it["id"])]
        services = {own: service for own in ids if (service := read(hosts, f"workloads/services{own}"))}
        volumes = [it for it in read(hosts, "workloads/volumes")["volumes"] if is_own(it["service"]) and it["state"] != "destroying"]
        return cls(
            {own: service["version"] for own, service in services.items()},
            {own: frozenset(task["id"] for it in service["instances"] if it["state"] == "serving" for task in it["tasks"])
             for own, service in services.items()},
            {f"{it['service']}/{it['name']}": (it["persistenceId"], it["host"]) for it in volumes},
            {it["name"]: it["version"] for it in read(hosts, "workloads/secrets")["secrets"] if is_own(it["name"])},
            frozenset((it["id"], it["requestedAt"]) for it in operations(hosts) if is_own(it["target"])),
        )

    def check_unchanged(self, after: Observation) -> None:
        """An instance may have begun to serve meanwhile."""
        assert replace(self, tasks={}) == replace(after, tasks={}), f"a refusal has changed {self} to {after}"
        self.check_planned(after, [])

    def check_planned(self, after: Observation, effects: list[str]) -> None:
        """Checks that a plan has named every service that has lost a task, and every volume that has moved or disappeared."""

        def naming(name: str) -> Iterator[str]:
            pattern = rf"({re.escape(name)}|all services of {re.escape(name.rpartition('/')[0])})(?![\w/-])"
            return (it for it in effects if re.search(pattern, it))

        for service, tasks in self.tasks.items():
            stopped = tasks - after.tasks.get(service, frozenset())
            assert not stopped or any(map(STOPS.search, naming(service))), f"{set(stopped)} stopped, and the plan was {effects}"
        for volume, place in self.volumes.items():
            assert after.volumes.get(volume) == place or any(naming(volume)), f"{volume} has changed, and the plan was {effects}"
