"""Deploys a sequence as a member of a namespace, and compares what the commands claim with what a visitor gets."""

import contextlib
import json
import re
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from functools import cached_property

from contract import Browser, Observation, Request, Review, read
from managed import Hosts
from tenants.team import start_team

from rollouts.generate import Release, Shape
from rollouts.programs import Program
from rollouts.visitor import Entrance, Visitor

TIMEOUT_SECONDS = 600
SETTLE_SECONDS = 180
# The pauses between failovers. Every election restarts the deadlines, the longest of which is two minutes.
FAILOVER_SECONDS = (45, 45, 150)
FIRST_PORT = 10_000
# Each project has two published ports for its site, and then two for an added service.
PORTS_PER_SERVICE = 2
DOWN = ("down", "--volumes", "--remove-orphans")
CAUSES = {"failing": "responds with 500, unlike the previous version", "selective": "most visitors", "local": "listens on 0.0.0.0"}


def poll(what: str, condition: Callable[[], object], seconds: float = SETTLE_SECONDS, pause: float = 1) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(pause)


class Team:
    """A cluster in which every host is a master."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.environment = hosts, start_team(hosts, are_masters=True)
        self.lock, self.failovers = threading.Lock(), []
        # Agents read all tracked connections whenever an instance stops. The visitors' closed ones took half of a debug agent's CPU time.
        for host in hosts:
            host.run("sh", "-c", "echo 2 >/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait")

    @cached_property
    def colleague(self) -> Browser:
        with self.lock:
            return Browser.of_operator(self.hosts, "bob")

    def fail_over(self) -> None:
        """Kills the leader, which affects all running sequences, unless that has just happened or would cost the quorum."""
        # An overloaded cluster can be between two leaders.
        with self.lock, contextlib.suppress(StopIteration, AssertionError, OSError, subprocess.SubprocessError):
            pause = FAILOVER_SECONDS[len(self.failovers) % len(FAILOVER_SECONDS)]
            is_due = all(time.monotonic() - at > pause for at in self.failovers)
            if is_due and all(self.hosts.request("GET", "/ready", address=host.address)[0] == 200 for host in self.hosts):
                self.hosts.leader().kill_master()
                self.failovers.append(time.monotonic())

    def get(self, path: str) -> dict:
        """Reads from the typed API, and waits for a leader. Returns nothing for an object that does not exist."""
        return read(self.hosts, f"workloads/{path}")


class Confirmed:
    """Stands for a browser that has confirmed a release. Like a client that was killed, it learns no verdict."""

    def wait(self, _: float) -> int:
        return -1


class Project:
    def __init__(self, team: Team, number: int, program: Program, shape: Shape) -> None:
        self.team, self.program, self.shape = team, program, shape
        self.name, self.port = f"{program.image}{number}", FIRST_PORT + 2 * PORTS_PER_SERVICE * (number % 5000)
        self.directory = team.hosts.directory / "projects" / self.name
        self.directory.mkdir(parents=True)
        self.routes = [Entrance(host.ip, 80, f"{self.name}.test") for host in team.hosts]
        self.ports = [Entrance(host.ip, self.port, self.name) for host in team.hosts]
        self.serving: Release | None = None
        # A missing log fails the sequence only at its end, so that it hides no worse fault.
        self.without_log: list[int] = []
        self.counts = Counter()
        # The effects in the plans of the running releases.
        self.effects: list[str] = []

    def start(self, log: object, *words: str) -> subprocess.Popen:
        with open(self.directory / f"{log}.log", "wb") as output:
            return subprocess.Popen([self.team.hosts.mesolith, "compose", "--namespace=team", *words], cwd=self.directory,
                                    env=self.team.environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def output(self, log: object) -> str:
        return (self.directory / f"{log}.log").read_text()

    def run(self, *words: str) -> None:
        assert self.start(words[0], *words).wait(TIMEOUT_SECONDS) == 0, self.output(words[0])

    def define(self, release: Release, deploy: dict) -> dict:
        service = self.program.service(Shape() if release.is_added else self.shape, release)
        service["deploy"] |= deploy
        published = enumerate([release.port, self.program.unused_port], self.port + PORTS_PER_SERVICE * release.is_added)
        service["ports"] = [f"{outer}:{inner}" for outer, inner in published if inner]
        service["networks"] = {"default": {"aliases": [f"release{release.number}"]}}
        service["x-mesolith"] = {} if release.is_added else {"ingress": {"host": f"{self.name}.test", "allow_http": True}}
        if release.behavior == "selective":
            # The single visitor needs that long on a loaded machine.
            service["x-mesolith"]["monitor"] = "60s"
        if release.deadline:
            service["x-mesolith"]["deadline"] = f"{release.deadline}s"
        return service

    def review(self) -> Review:
        """Makes the web UI's dry run of the Compose file, once there is a leader."""
        file, reviews = (self.directory / "compose.yaml").read_text(), []
        request = Request("compose", {"file": file, "name": self.name, "namespace": "team", "removeOrphans": True})

        def attempt() -> bool:
            with contextlib.suppress(OSError):
                reviews.append(self.team.colleague.review(request))
            return bool(reviews) and reviews[-1].status < 500 and reviews[-1].status != 307

        poll("a dry run", attempt)
        assert reviews[-1].status == 200, reviews[-1]
        return reviews[-1]

    def confirm(self) -> bool:
        """Returns whether the release was accepted. The plan changes if an overlapping one ends during the review."""
        review = self.review()
        with contextlib.suppress(OSError):
            status, response = self.team.colleague.confirm(review)
            assert status < 400 or status in (409, 412) or status >= 500, response
            return status < 300
        return False

    def latest_number(self) -> int:
        return max((it["number"] for it in self.team.get(f"releases/team/{self.name}").get("releases", [])), default=0)

    def observe(self) -> Observation:
        return Observation.of(self.team.hosts, self.name)

    def check_refusal(self) -> None:
        """Sends a release with a new secret, and with a setting that a member may not use."""
        before, secret = self.observe(), {"key": {"file": "compose.yaml"}}
        services = {"other": {"image": self.program.image, "secrets": ["key"], "privileged": True}}
        (self.directory / "refused.yaml").write_text(json.dumps({"services": services, "secrets": secret}))
        assert self.start("refused", "-f", "refused.yaml", "up", "-d", "--remove-orphans").wait(TIMEOUT_SECONDS) == 1
        before.check_unchanged(self.observe())
        self.counts["refusals"] += 1

    def up(self, release: Release, **deploy: object) -> subprocess.Popen | Confirmed:
        """Starts `up`, and returns after the release's incident."""
        services = {own.name: self.define(own, deploy) for own in ([self.serving, release] if release.is_added else [release])}
        volumes = {"data": {}} if self.shape.has_data else {}
        (self.directory / "compose.yaml").write_text(json.dumps({"services": services, "volumes": volumes}))
        self.counts.update([f"{release.behavior} releases", self.kind_of(release)])
        if release.is_reviewed:
            self.effects += self.review().effects
        if release.uses_ui:
            latest = self.latest_number()
            poll("the confirmation", lambda: self.confirm() or self.latest_number() != latest)
            self.counts["through the UI"] += 1
            return Confirmed()
        process = self.start(release.number, "up", "--wait", "--remove-orphans", f"--wait-timeout={TIMEOUT_SECONDS}")
        if release.incident:
            poll("the release", lambda: process.poll() is not None or " is deploying" in self.output(release.number), pause=0.2)
            time.sleep(release.after)
            if release.incident == "failover":
                self.team.fail_over()
            else:
                self.counts[release.incident] += process.poll() is None
            if release.incident == "killed":
                process.kill()
        return process

    def kind_of(self, release: Release) -> str:
        if not self.serving:
            return "first deployments"
        return "added services" if release.is_added else "updates" if release.name == self.serving.name else "renames"

    def service(self) -> dict:
        return self.team.get(f"services/team/{self.name}/{self.serving.name}")

    def latest(self) -> dict:
        return self.team.get(f"releases/team/{self.name}")["releases"][0]

    def responses(self) -> set[int | str]:
        return {entrance.get() for entrance in 2 * (self.routes + self.ports)}

    def check_serves(self) -> None:
        found = self.responses()
        assert found == {self.serving.number}, f"release {self.serving.number} should serve, and the responses are {found}"

    def check_alias(self) -> None:
        number, port = self.serving.number, self.serving.port
        words = ("exec", self.serving.name, "wget", "-qO-", f"release{number}:{port}")

        def has_run() -> bool:
            return self.start("exec", *words).wait(TIMEOUT_SECONDS) == 0 or "mesolith: " not in self.output("exec")

        # `exec` needs a leader, unlike the alias, whose first request must succeed.
        poll("a leader for `exec`", has_run, pause=5)
        assert f"release-{number}" in self.output("exec"), f"the old alias does not serve: {self.output('exec')}"

    def settle(self) -> None:
        def is_steady() -> bool:
            service = self.service()
            instances = service.get("instances", [])
            has_failed_version = service.get("state") == "failed" and any(it["version"] == service["version"] for it in instances)
            return ([it["state"] for it in instances] == ["serving"] * self.shape.replicas and not service["deployment"]
                    and not has_failed_version and self.responses() == {self.serving.number})

        poll(f"release {self.serving.number} to serve alone", is_steady, pause=2)

    def check_result(self, release: Release, status: int) -> None:
        """Checks what the command has claimed or, if it was killed, what the leader has recorded."""
        if status < 0:
            poll("the release", lambda: self.latest()["endedAt"], TIMEOUT_SECONDS, pause=4)
            assert self.latest()["state"] == ("succeeded" if release.is_good else "failed"), self.latest()
            return
        output = self.output(release.number)
        assert status == (0 if release.is_good else 1), f"release {release.number} has the status {status}: {output[-400:]}"
        expected = self.program.symptom if release.behavior == "broken" else f"starting release-{release.number}"
        if not release.is_good and expected not in output:
            self.without_log.append(release.number)
        cause = CAUSES.get(release.behavior, "")
        assert release.incident or cause in output, f"the error of release {release.number} lacks its cause: {output[-400:]}"
        warns = re.search(f"/{release.name} accepts no connections .* check the number", output)
        assert bool(warns) == bool(release.is_good and self.program.unused_port and not release.is_checked)

    def conclude(self, release: Release, status: int) -> None:
        """Checks the end of a release that no other has replaced."""
        self.check_result(release, status)
        if release.is_added:
            added = Entrance(self.ports[0].ip, self.port + PORTS_PER_SERVICE, self.name)
            assert not release.is_good or added.get() == release.number, "the added service does not serve"
            self.check_serves()
        elif release.is_good:
            is_handing_over, self.serving = status < 0 and self.kind_of(release) == "renames", release
            if is_handing_over:
                self.settle()
            self.check_serves()
            if release.is_reviewed:
                self.check_same_definitions(release)
        elif self.serving and self.shape.has_data and not self.spares_data(release):
            assert status < 0 or "`mesolith compose rollback`" in self.output(release.number), "the error does not name the command"
            time.sleep(2)
            assert self.ports[0].get() != self.serving.number, "the old version has returned to newer data"
            self.run("rollback")
            self.check_serves()
        elif self.serving:
            self.settle()
            self.check_alias()

    def check_same_definitions(self, release: Release) -> None:
        """Checks that the other client would change nothing in what one has deployed."""
        if release.uses_ui:
            before = self.observe()
            self.run("up", "--wait", "--remove-orphans")
            before.check_unchanged(self.observe())
        else:
            plan = self.review().plan
            assert not any(it["changes"] for it in plan["services"] if it["id"].endswith(f"/{release.name}")), plan

    def spares_data(self, release: Release) -> bool:
        return release.spares_data and not self.program.always_writes and self.kind_of(release) == "updates"

    def update(self, overlapping: list[Release]) -> None:
        is_reviewed, self.effects = all(release.is_reviewed for release in overlapping), []
        if is_reviewed:
            self.check_refusal()
            before = self.observe()
        # The kernel forwards a published port, and only the ingress can hold requests during a gap.
        visitor = Visitor(self.routes if self.shape.has_gaps else self.routes + self.ports)
        may_fail = any(self.may_fail_requests(release) for release in overlapping)
        try:
            processes = [self.up(release) for release in overlapping]
            *earlier, (last, status) = zip(overlapping, [process.wait(TIMEOUT_SECONDS) for process in processes], strict=True)
            for release, own_status in earlier:
                # `up --wait` also fails if its release succeeds, and is replaced before the command ends.
                if own_status == 0 or re.search(r"release \d+ succeeded", self.output(release.number)):
                    assert release.is_good, f"release {release.number} has succeeded"
                    self.serving = release
                    may_fail |= any(self.may_fail_requests(other) for other in overlapping)
            self.conclude(last, status)
        finally:
            visitor.finish()
        if is_reviewed:
            before.check_planned(self.observe(), self.effects)
            is_announced = any("offline" in effect or "stops" in effect for effect in self.effects)
            assert is_announced or not visitor.failures or not all(it.is_good for it in overlapping), (self.effects, visitor.failures[:5])
            self.counts["plans"] += 1
        assert may_fail or not visitor.failures, f"requests failed during release {last.number}: {visitor.failures[:5]}"
        self.counts[f"requests that {'may' if may_fail else 'must not'} fail"] += visitor.releases.total() + len(visitor.failures)
        self.counts["failed requests"] += len(visitor.failures)

    def may_fail_requests(self, release: Release) -> bool:
        """Returns whether a bad release receives the site's requests, or stops its only instance."""
        if release.is_good or release.is_added:
            return False
        answers = release.behavior in ("crashing", "selective") or (release.behavior == "broken" and self.program.listens_early)
        return self.shape.has_gaps or (answers and self.kind_of(release) == "updates")

    def play(self, releases: list[Release]) -> None:
        overlapping = []
        for release in releases:
            if not self.serving:
                self.conclude(release, self.up(release).wait(TIMEOUT_SECONDS))
                continue
            overlapping.append(release)
            if release.incident != "overlaps":
                self.update(overlapping)
                overlapping = []
        assert not self.without_log, f"the errors of the releases {self.without_log} lack their logs"
        self.run(*DOWN)
