"""An application of a generated shape in a namespace of its own, and the people who work on it."""

import contextlib
import json
import subprocess
from pathlib import Path
from random import Random
from typing import Any

from cluster import descendants
from daemons import wait
from managed import Hosts

from .program import IMAGE

# What each service queries for every request. `db` has the only volume.
SHAPES = [
    {"web": ["db"], "db": []},
    {"web": ["api"], "api": ["db"], "db": []},
    {"web": ["cache", "db"], "cache": [], "db": []},
    {"web": ["api", "auth"], "api": ["db"], "auth": ["db"], "db": []},
]
# Ann deploys, Bob makes the harmful changes, and the bystanders the harmless ones. Vic only views.
OWNER, CULPRIT, BYSTANDERS, VIEWER, ADMINISTRATOR = "ann", "bob", ("carol", "dave"), "vic", "erin"
PEOPLE = [OWNER, CULPRIT, *BYSTANDERS, VIEWER, ADMINISTRATOR]
# The first host has the master and the client's proxy, and no services.
STATELESS_HOSTS, DATABASE_HOST = ["host2", "host3"], "host4"
CHECKS = {"none": None, "shallow": "/alive", "deep": "/"}


class Application:
    def __init__(self, hosts: Hosts, tokens: dict[str, str], namespace: str, rng: Random) -> None:
        self.hosts, self.tokens, self.namespace = hosts, tokens, namespace
        self.domain, self.file = f"{namespace}.test", hosts.directory / namespace / "compose.yaml"
        self.needs = rng.choice(SHAPES)
        self.is_declared, self.check, self.patience = rng.random() < 0.5, rng.choice(list(CHECKS)), rng.choice([4, 4, 60])
        self.services = {name: self.define(name, rng) for name in self.needs}
        # No request needs this one.
        self.services["mailer"] = self.define("mailer", rng)

    def __str__(self) -> str:
        return f"{'+'.join(self.needs)}, {'declared' if self.is_declared else 'undeclared'} dependencies, checks: {self.check}"

    def define(self, name: str, rng: Random) -> dict:
        needs = self.needs.get(name, [])
        variables = {"NEEDS": " ".join(needs), "PATIENCE": self.patience, "MODE": "safe", "TABLE": "orders", "GREETING": "hello"}
        variables |= {"PASSWORD": "correct-horse", "SERVICE": self.id(name)}
        placement = {"constraints": [f"node.hostname != {host}" for host in ("host1", DATABASE_HOST)]}
        deploy = {"replicas": rng.choice([1, 2]) if name == "web" else 1, "placement": placement}
        service = {"image": IMAGE, "environment": variables, "mem_limit": "96m", "restart": "always", "expose": [80], "deploy": deploy}
        service["x-mesolith"] = {"scratch": True}
        if name == "web":
            service["x-mesolith"]["ingress"] = {"host": self.domain, "port": 80, "allow_http": True}
        if name == "db":
            placement["constraints"] = [f"node.hostname == {DATABASE_HOST}"]
            variables["WRITES"] = "yes"
            service |= {"volumes": ["data:/data"], "cpus": 0.2, "x-mesolith": {}}
        if needs and self.is_declared:
            service["depends_on"] = needs
        if path := CHECKS[self.check] if name != "mailer" else None:
            test = ["CMD", "wget", "-q", "-O", "/dev/null", f"http://127.0.0.1{path}"]
            service["healthcheck"] = {"test": test, "interval": "4s", "timeout": "6s", "retries": 3, "start_period": "30s"}
        return service

    def id(self, name: str) -> str:
        return f"/{self.namespace}/shop/{name}"

    def run(self, person: str, *words: Any, **options: Any) -> Any:
        environment = {key: value for key, value in self.hosts.administrator().items() if not key.endswith(("CERT_FILE", "KEY_FILE"))}
        return self.hosts.cli(*words, env=environment | {"MESOLITH_TOKEN": self.tokens[person]}, **options)

    def compose(self, person: str, *words: str, **options: Any) -> Any:
        return self.run(person, "compose", "--namespace", self.namespace, "-f", self.file, *words, **options)

    def release(self, person: str, *words: str, **options: Any) -> Any:
        self.file.write_text(json.dumps({"name": "shop", "services": self.services, "volumes": {"data": {}}}))
        return self.compose(person, "up", "-d", *words, **options)

    def create(self) -> None:
        operators = [f"--operator={person}" for person in (OWNER, CULPRIT, *BYSTANDERS)]
        self.hosts.cli("namespace", "create", self.namespace, *operators, f"--viewer={VIEWER}")
        self.file.parent.mkdir()
        self.release(OWNER, timeout=300)

    def remove(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.compose(OWNER, "down", "--volumes", "--timeout=0", check=False)

    def data(self, name: str) -> list[Path]:
        """Returns /data of each running container of a service."""
        found = {}
        for pid in descendants():
            with contextlib.suppress(OSError):
                process = Path(f"/proc/{pid}")
                is_own = f"SERVICE={self.id(name)}\0".encode() in (process / "environ").read_bytes()
                if is_own and (process / "cmdline").read_bytes() == b"/bin/sh\0/start\0":
                    found.setdefault((process / "ns/mnt").readlink(), process / "root/data")
        return list(found.values())

    def mark(self, name: str, marker: str) -> None:
        """Creates one of the files that change what a service does."""
        for directory in wait(f"the containers of {self.id(name)}", lambda: self.data(name)):
            (directory / marker).touch()

    def unmark(self, marker: str) -> None:
        """Deletes a file from the volume of `db`, which need not be running."""
        volumes = next(host for host in self.hosts if host.name == DATABASE_HOST).work_dir / "agent/volumes"
        found = [path for path in volumes.rglob(marker) if f"/{self.namespace}/" in str(path)]
        assert found, f"no volume has the file {marker}"
        for path in found:
            path.unlink()
