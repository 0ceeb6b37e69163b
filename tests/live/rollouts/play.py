"""Deploys a sequence as a member of a namespace, and compares what the commands claim with what a visitor gets."""

import contextlib
import http.client
import json
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable

from managed import Hosts
from tenants.team import start_team

from rollouts.generate import Release, Shape
from rollouts.programs import Program
from rollouts.visitor import Entrance, Visitor

TIMEOUT_SECONDS = 600
SETTLE_SECONDS = 90
# Every election restarts the deadlines, the longest of which is two minutes.
FAILOVER_SECONDS = 45
FAILOVERS_MAX = 10
FIRST_PORT = 10_000


def poll(what: str, condition: Callable[[], object], seconds: float = SETTLE_SECONDS, pause: float = 0.5) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(pause)


class Team:
    """A cluster in which every host is a master."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.environment = hosts, start_team(hosts, are_masters=True)
        self.lock, self.failovers = threading.Lock(), []

    def fail_over(self) -> None:
        """Kills the leader, which affects all running sequences, unless that has just happened."""
        with self.lock:
            if len(self.failovers) < FAILOVERS_MAX and all(time.monotonic() - at > FAILOVER_SECONDS for at in self.failovers):
                self.hosts.leader().kill_master()
                self.failovers.append(time.monotonic())

    def service(self, project: str) -> dict:
        """Returns nothing while there is no leader."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            status, text = self.hosts.request("GET", f"/api/workloads/services/team/{project}/web")
            return json.loads(text) if status == 200 else {}
        return {}


class Project:
    def __init__(self, team: Team, number: int, program: Program, shape: Shape) -> None:
        self.team, self.program, self.shape = team, program, shape
        self.name, self.port = f"{program.image}{number}", FIRST_PORT + 2 * (number % 5000)
        self.directory = team.hosts.directory / "projects" / self.name
        self.directory.mkdir(parents=True)
        self.routes = [Entrance(host.ip, 80, f"{self.name}.test") for host in team.hosts]
        self.ports = [Entrance(host.ip, self.port, self.name) for host in team.hosts]
        self.serving, self.counts = 0, Counter()

    def start(self, log: object, *words: str) -> subprocess.Popen:
        with open(self.directory / f"{log}.log", "wb") as output:
            return subprocess.Popen([self.team.hosts.mesolith, "compose", "--namespace=team", *words], cwd=self.directory,
                                    env=self.team.environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def output(self, log: object) -> str:
        return (self.directory / f"{log}.log").read_text()

    def run(self, *words: str) -> None:
        assert self.start(words[0], *words).wait(TIMEOUT_SECONDS) == 0, self.output(words[0])

    def up(self, release: Release, **deploy: object) -> subprocess.Popen:
        """Starts `up`, and returns after the release's incident."""
        service = self.program.service(self.shape, release)
        service["deploy"] |= deploy
        service["ports"] = [f"{self.port + index}:{port}" for index, port in enumerate([release.port, self.program.unused_port]) if port]
        service["x-mesolith"] = {"ingress": {"host": f"{self.name}.test", "allow_http": True}}
        if release.deadline:
            service["x-mesolith"]["deadline"] = f"{release.deadline}s"
        volumes = {"data": {}} if self.shape.has_data else {}
        (self.directory / "compose.yaml").write_text(json.dumps({"services": {"web": service}, "volumes": volumes}))
        process = self.start(release.number, "up", "--wait")
        self.counts[f"{release.behavior} releases"] += 1
        if release.incident:
            poll("the release", lambda: f"release-{release.number}" in str(self.team.service(self.name).get("template")))
            time.sleep(release.after)
            if release.incident == "failover":
                self.team.fail_over()
            else:
                self.counts[release.incident] += process.poll() is None
            if release.incident == "killed":
                process.kill()
        return process

    def responses(self) -> set[int | str]:
        return {entrance.get() for entrance in 2 * (self.routes + self.ports)}

    def check_serves(self, number: int) -> None:
        self.serving, found = number, self.responses()
        assert found == {number}, f"release {number} should serve, and the responses are {found}"

    def settle(self) -> None:
        def is_steady() -> bool:
            service = self.team.service(self.name)
            instances = service.get("instances", [])
            has_failed_version = service.get("state") == "failed" and any(it["version"] == service["version"] for it in instances)
            return ([it["state"] for it in instances] == ["serving"] * self.shape.replicas and not service["deployment"]
                    and not has_failed_version and self.responses() == {self.serving})

        poll(f"release {self.serving} to serve alone", is_steady)

    def conclude(self, release: Release, status: int) -> None:
        """Checks the end of a release that no other has replaced."""
        output = self.output(release.number)
        if status < 0:
            poll("the deployment", lambda: not self.team.service(self.name).get("deployment", "unknown"), TIMEOUT_SECONDS)
        else:
            assert status == (0 if release.is_good else 1), f"release {release.number} has the status {status}"
            expected = self.program.symptom if release.behavior == "broken" else f"starting release-{release.number}"
            assert release.is_good or expected in output, f"the error of release {release.number} lacks its log"
            assert ("check the number" in output) == bool(release.is_good and self.program.unused_port and not release.is_checked)
        if release.is_good:
            self.check_serves(release.number)
        elif self.shape.has_data:
            assert status < 0 or "`mesolith compose rollback`" in output, "the error does not name the command"
            time.sleep(2)
            assert self.ports[0].get() != self.serving, "the old version has returned to newer data"
            self.run("rollback")
            self.check_serves(self.serving)
        else:
            self.settle()

    def update(self, overlapping: list[Release]) -> None:
        # The kernel forwards a published port, and only the ingress can hold requests during a gap.
        visitor = Visitor(self.routes if self.shape.has_gaps else self.routes + self.ports)
        try:
            processes = [self.up(release) for release in overlapping]
            *earlier, (last, status) = zip(overlapping, [process.wait(TIMEOUT_SECONDS) for process in processes], strict=True)
            for release, own_status in earlier:
                # `up --wait` also fails if its release succeeds, and is replaced before the command ends.
                if own_status == 0 or f"release {release.number} succeeded" in self.output(release.number):
                    assert release.is_good, f"release {release.number} has succeeded"
                    self.serving = release.number
            self.conclude(last, status)
        finally:
            visitor.finish()
        harmless = {"good", "slow"}
        if not self.shape.has_gaps:
            harmless |= {"hanging"} if self.program.listens_early else {"hanging", "broken"}
        may_fail = any(release.behavior not in harmless for release in overlapping)
        assert may_fail or not visitor.failures, f"requests failed during release {last.number}: {visitor.failures[:5]}"
        self.counts[f"requests that {'may' if may_fail else 'must not'} fail"] += visitor.releases.total() + len(visitor.failures)
        self.counts["failed requests"] += len(visitor.failures)

    def play(self, releases: list[Release]) -> None:
        self.conclude(releases[0], self.up(releases[0]).wait(TIMEOUT_SECONDS))
        overlapping = []
        for release in releases[1:]:
            overlapping.append(release)
            if release.incident != "overlaps":
                self.update(overlapping)
                overlapping = []
        self.run("down", "--volumes")
