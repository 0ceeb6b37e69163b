"""The cluster, its repository, and the faults. The first host has the master, and the others have the volumes."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from cluster import reap
from contract import SESSION, Browser, operations, read, verdict
from daemons import wait
from data_loss.keys import cheapen_keys, passwords
from managed import Host, Hosts
from tenants.team import start_team

from operations.generate import Step

TIMEOUT_SECONDS = 300
FIRST_DURATION_SECONDS = 4


class Site:
    # Ends the output of a command that was killed after its submission.
    ABANDONED = "(the client was killed)\n"

    def __init__(self, hosts: Hosts, are_masters: bool) -> None:
        hosts.environment["MESOLITH_AGENT_PING_TIMEOUT"] = "6secs"
        if are_masters:
            self.emulate_systemd(hosts)
            for host in hosts:
                host.assign_boot_id()
        self.hosts, self.member = hosts, start_team(hosts, are_masters)
        self.colleague = Browser.of_operator(hosts, "bob")
        self.master, *self.agents = hosts.all
        self.repository, self.moves = hosts.directory / "repository-0", 0
        self.key = hosts.cli("backup", "enable", self.repository, timeout=TIMEOUT_SECONDS).strip()
        hosts.cli("backup", "now", timeout=TIMEOUT_SECONDS)
        cheapen_keys(self.key, lambda: self.get("backups"), lambda name: self.repository / name / "keys", TIMEOUT_SECONDS)
        # How long each kind of command took when it last ran undisturbed.
        self.durations: dict[str, float] = defaultdict(lambda: FIRST_DURATION_SECONDS)

    def emulate_systemd(self, hosts: Hosts) -> None:
        """Gives the hosts a `systemctl` that answers only whether they are shutting down."""
        self.system_state, program = hosts.directory / "system-state", hosts.directory / "bin/systemctl"
        self.system_state.write_text("running\n")
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\n[ "$1" = is-system-running ] && cat {self.system_state}\n')
        program.chmod(0o755)
        hosts.environment["PATH"] = f"{program.parent}:{hosts.environment['PATH']}"

    def get(self, path: str) -> dict:
        return read(self.hosts, path)

    def browser(self, as_member: bool) -> Browser:
        return Browser(self.hosts, self.member["MESOLITH_TOKEN"] if as_member else None)

    def agent_id(self, host: str) -> str:
        return self.wait("the agent", lambda: self.connected().get(host))

    def copies(self) -> list[dict]:
        return [it for it in self.get("backups/copies?path=/team")["copies"] if not it["isDeleting"]]

    def delete_copies(self, copies: list[dict]) -> None:
        if copies:
            self.hosts.cli("backup", "delete-copy", *(it["id"] for it in copies), check=False)

    def started_since(self, known: list[dict]) -> str | None:
        """Returns the id of the newest operation, unless an earlier list has it."""
        earlier = {(it["id"], it["requestedAt"]) for it in known}
        return next((it["id"] for it in operations(self.hosts) if (it["id"], it["requestedAt"]) not in earlier), None)

    def run(self, words: list[str], directory: Path, step: Step | None, owner: Host | None,
            as_member: bool = True) -> subprocess.CompletedProcess:
        """Runs a command, and kills the step's victim meanwhile. An agent is that of `owner`, and starts again."""
        known = operations(self.hosts) if step and step.victim == "follower" else []
        environment, began, abandoned = self.member if as_member else self.hosts.administrator(), time.monotonic(), None
        process = subprocess.Popen([self.hosts.mesolith, *words], cwd=directory, env=environment, text=True,
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        if victim := step and step.victim:
            if victim == "follower":
                wait("the submission", lambda: process.poll() is not None or self.started_since(known), TIMEOUT_SECONDS)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(step.moment * self.durations[step.kind])
            if victim == "follower":
                abandoned = process.poll() is None and self.started_since(known)
                process.kill()
            elif victim == "client":
                process.kill()
            elif victim == "master":
                self.master.kill_master()
            else:
                host = owner if owner and owner.process else next(it for it in self.agents if it.process)
                host.stop(signal.SIGKILL)
                host.start(detach=True)
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
        result = subprocess.CompletedProcess(words, process.returncode, output)
        if abandoned:
            ended = verdict(self.hosts, abandoned)
            result = subprocess.CompletedProcess(words, int(ended["state"] != "succeeded"), f"{output}{ended}\n{self.ABANDONED}")
        if victim:
            self.wait_connected()
            # This process adopts the orphans, and restic keeps the lock of a zombie.
            reap()
        elif step:
            self.durations[step.kind] = time.monotonic() - began
        self.log(directory, result, step)
        return result

    def log(self, directory: Path, result: subprocess.CompletedProcess, comment: object) -> None:
        with open(directory / "commands.log", "a") as log:
            log.write(f"{time.strftime('%X')} $ {' '.join(result.args)}  # {comment}\n{result.stdout}status {result.returncode}\n")

    def wait_connected(self) -> None:
        """Waits until the master serves, and exactly the running agents are connected."""

        def is_current() -> bool:
            return self.connected().keys() == {it.name for it in self.hosts if it.process}

        self.wait("the agents", is_current)

    def connected(self) -> dict[str, str]:
        """Returns the ids of the connected agents by their hosts' names."""
        status, text = SESSION.get(self.hosts, "/nodes")
        return {it["name"]: it["agent"] for it in json.loads(text)["nodes"] if it["agent"]} if status == 200 else {}

    def wait[T](self, what: str, condition: Callable[[], T]) -> T:
        """Polls twice a second for a state that takes seconds to reach."""
        return wait(what, lambda: condition() or time.sleep(0.4), TIMEOUT_SECONDS)

    def restic(self, *words: str) -> str:
        """Reads the repository of the volumes without Mesolith."""
        command = ["restic", "--no-cache", "--no-lock", "-r", self.repository / "volumes", *words]
        password = passwords(self.key)["volumes"]
        return subprocess.check_output(command, env=os.environ | {"RESTIC_PASSWORD": password}, text=True)

    def fetch(self, port: int, path: str) -> str:
        """Reads a page through a published port. It raises an `OSError` unless a service responds."""
        with contextlib.closing(http.client.HTTPConnection(self.master.ip, port, timeout=10)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            text = response.read().decode()
            return text if response.status == 200 else ""
