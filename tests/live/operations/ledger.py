"""The record, outside the cluster, of every acknowledged write, and services of each format that store such writes."""

import json
import time
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path

from daemons import wait

from operations.site import TIMEOUT_SECONDS, Site

IDLE = "trap exit TERM; sleep 100000 & wait"
MAX_LOSS_SECONDS = 120


@dataclass
class Ledger:
    """The writes to some volumes, each of which gets every row. Every row is unique in the cluster."""

    site: Site
    volumes: list[str]
    # The time of each acknowledgement.
    rows: dict[str, float] = field(default_factory=dict)

    def acknowledge(self, row: str) -> None:
        self.rows[row] = time.time()

    def delete(self, rows: Collection[str]) -> None:
        """Notes that a request has named the volume or the copy with these rows."""
        self.rows = {row: at for row, at in self.rows.items() if row not in rows}

    def files(self, copy: dict) -> list[Path]:
        """Returns the files with rows in a copy that `backup copies` lists."""
        return list((self.site.hosts.directory / copy["host"] / "agent/volumes").glob(f".*/{copy['id']}/**/rows"))

    def rows_in(self, copies: list[dict]) -> set[str]:
        return {row for copy in copies for file in self.files(copy) for row in file.read_text().split()}

    def missing(self, served: Collection[str]) -> set[str]:
        """Returns the rows that are not served, and that any of the volumes has in none of its listed copies."""
        unserved = self.rows.keys() - set(served)
        copies = self.site.copies() if unserved else []
        return {row for volume in self.volumes for row in unserved - self.rows_in([it for it in copies if it["volume"] == volume])}

    def check(self, served: Collection[str]) -> None:
        """An agent reports a copy a moment after it has set it aside."""
        deadline = time.monotonic() + 60
        while missing := self.missing(served):
            assert time.monotonic() < deadline, f"{sorted(missing)} are neither served nor in listed copies of {self.volumes}"
            time.sleep(1)


class Store:
    """A service that no step names. It must keep all its rows, whatever happens to the project and the hosts."""

    def __init__(self, site: Site, project: str, form: str) -> None:
        self.site, self.form, self.name = site, form, f"{project}-{form}"
        self.directory = site.hosts.directory / "projects" / self.name
        self.directory.mkdir(parents=True)
        self.is_compose = form in ("anonymous", "failover")
        self.id = f"/team/{self.name}{'/db' * self.is_compose}"
        self.ledger = Ledger(site, [f"/team/{self.name}/data"])

    def cli(self, *words: str, check: bool = True) -> str | None:
        result = self.site.run(list(words), self.directory, None, None)
        assert result.returncode == 0 or not check, result
        return result.stdout if result.returncode == 0 else None

    def save(self, name: str, document: dict) -> Path:
        (self.directory / name).write_text(json.dumps(document))
        return self.directory / name

    def deploy(self) -> None:
        master = self.site.master.name
        run = ["service", "run", self.id, "--user=root", f"--constraint=hostname:UNLIKE:{master}"]
        service = {"image": "tiny", "user": "root", "restart": "always", "command": ["sh", "-c", IDLE]}
        if self.form == "run":
            self.cli(*run, "--image=tiny", "--volume=/data=16", "--", "sh", "-c", IDLE)
        elif self.form == "image":
            # Its `VOLUME` is /data.
            self.cli(*run, "--image=store", "--", "sh", "-c", IDLE)
        elif self.form == "marathon":
            volumes = [{"containerPath": "data", "mode": "RW", "persistent": {"size": 16}},
                       {"containerPath": "/data", "hostPath": "data", "mode": "RW"}]
            app = {"id": self.id, "cmd": IDLE, "user": "root", "cpus": 0.1, "mem": 32, "constraints": [["hostname", "UNLIKE", master]],
                   "container": {"type": "DOCKER", "docker": {"image": "tiny"}, "volumes": volumes},
                   "networks": [{"mode": "container", "name": "mesolith-cluster"}]}
            self.cli("service", "apply", str(self.save("app.json", app)))
        else:
            if self.form == "anonymous":
                service |= {"volumes": ["/data"], "deploy": {"placement": {"constraints": [f"node.hostname != {master}"]}}}
            else:
                service |= {"volumes": ["data:/data"], "x-mesolith": {"failover": {"max_loss": f"{MAX_LOSS_SECONDS}s"}}}
            self.save("compose.yaml", {"services": {"db": service}, "volumes": {"data": {}} if self.form == "failover" else {}})
            self.cli("compose", "--namespace=team", "up", "--wait")

    def execute(self, script: str) -> list[str]:
        """Runs a script in the container, once there is one. Returns the words of its output."""

        def attempt() -> list[str]:
            output = self.cli("service", "exec", self.id, "--", "sh", "-c", script, check=False)
            time.sleep(output is None)
            return [] if output is None else [output]

        return wait(f"{self.id} to run", attempt, TIMEOUT_SECONDS)[0].split()

    def served(self) -> list[str]:
        return self.execute("cat /data/rows 2>/dev/null; true")

    def write(self) -> list[str]:
        """Appends a row, and returns all rows."""
        row = f"{self.name}-{time.time_ns()}"
        rows = self.execute(f"echo {row} >>/data/rows && cat /data/rows")
        self.ledger.acknowledge(row)
        return rows

    def check(self) -> None:
        missing = self.ledger.rows.keys() - set(self.write())
        assert not missing, f"{self.id} has lost {sorted(missing)}"

    def remove(self) -> None:
        if self.is_compose:
            self.cli("compose", "--namespace=team", "down", "--volumes", check=False)
        else:
            self.cli("service", "remove", self.id, "--destroy-volumes", "--force", check=False)
