"""Records the observations under Docker Compose, and caches them."""

import contextlib
import hashlib
import http.client
import json
import os
import socket
import subprocess
import urllib.parse
import uuid
from collections import Counter
from pathlib import Path

from daemons import TIMEOUT, wait
from managed import GATEWAY, Hosts
from shop.sides import Docker

from comparison import image, observe
from comparison.generate import MIGRATION, Step, restarts
from comparison.observe import Observation
from comparison.play import Player, Side
from comparison.probes import Server

# Increase this when a change to the harness alters observations in a way that `Reference.path` does not cover.
FORMAT = 1


def write_atomically(path: Path, value: object) -> None:
    partial = path.with_suffix(f".{uuid.uuid4()}")
    partial.write_text(json.dumps(value))
    partial.rename(path)


class Reference:
    def __init__(self, hosts: Hosts, server: Server, cache: Path) -> None:
        self.hosts, self.server, self.cache = hosts, server, cache
        self.compose = os.environ["DOCKER_COMPOSE"]
        # Some builds of Docker Compose print no version.
        self.versions = subprocess.check_output(["dockerd", "--version"]), os.path.getsize(self.compose)
        cache.mkdir(parents=True, exist_ok=True)

    def path(self, steps: list[Step]) -> Path:
        inputs = FORMAT, self.versions, steps, image.PROBE, image.LOCAL_FILES, observe.READ, observe.WRITE, observe.CONNECT
        return self.cache / f"{hashlib.sha256(repr(inputs).encode()).hexdigest()}.json"

    def start(self, directory: Path) -> None:
        """Starts Docker in a directory that outlasts the mount namespace, because Docker mounts its data root."""
        self.socket = directory / "docker.sock"
        (directory / "docker").mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "none", directory / "docker"], check=True)
        # Most of Docker's CPU time goes into starting short-lived Go programs.
        os.environ |= {"GOGC": "800", "GOMAXPROCS": "1"}
        variables = os.environ | Docker(directory, self.hosts.registry).variables
        self.side = Side([self.compose, "--progress=quiet"], variables, self.hosts.directory / "reference", GATEWAY, self.server)

    def running(self, project: str) -> Counter:
        filters = json.dumps({"label": [f"com.docker.compose.project={project}"]})
        with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(TIMEOUT)
            connection.sock.connect(str(self.socket))
            connection.request("GET", f"/containers/json?filters={urllib.parse.quote(filters)}")
            return Counter(it["Labels"]["com.docker.compose.service"] for it in json.load(connection.getresponse()))

    def observe(self, player: Player, step: Step, number: int) -> Observation:
        before, project = player.running(), step.project["name"]
        found = player.act(step, number)
        if step.action not in ("exec", "run", "cp"):
            assert not found.get("command status"), f"Docker Compose failed at step {number}, {step}: {player.stderr}"
        if step.action == "crash" and restarts(step):
            wait("Docker's restart", lambda: player.running() == before)
        wait("Docker's containers", lambda: MIGRATION not in (running := self.running(project)) and running == player.running())
        return found | player.reach(step) | player.inspect(step, number)

    def record(self, steps: list[Step]) -> None:
        player = Player(self.side, steps[0].project["name"])
        try:
            observations = [self.observe(player, step, number) for number, step in enumerate(steps)]
        except AssertionError:
            player.act(steps[-1], len(steps))
            raise
        write_atomically(self.path(steps), observations)

    def observations(self, steps: list[Step]) -> list[Observation]:
        if not self.path(steps).exists():
            self.record(steps)
        return json.loads(self.path(steps).read_text())
