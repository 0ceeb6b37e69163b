"""The backups, public certificate and commands of the previous release, during an upgrade from it."""

import contextlib
import json
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from daemons import cli, wait
from managed import GATEWAY, Host, Hosts
from web.clients import Site
from web.pebble import Pebble

from released.application import Application
from released.untouched import SERVICE

# An upload waits while `held` has a directory with the name of its repository.
RESTIC = """#!/bin/sh
case " $* " in *" backup "*)
  while touch "{held}/${{RESTIC_REPOSITORY##*/}}/waiting" 2>/dev/null; do sleep 0.5; done
esac
exec {restic} "$@"
"""
PUBLIC_NAME = "shop.example.org"
# Commands of the released CLI, and a part of their output.
READS = {
    "status": "3 reachable",
    "node list": "host5",
    "agent list": "host5",
    "quorum show": "leader",
    "namespace list": "team",
    "service list": "team/shop/web",
    "service show team/shop/store": "team/shop/store",
    "service volumes": "rows",
    "task list": "store",
    "secret list": "password",
    "image list": "team/app",
    "ingress show": PUBLIC_NAME,
    "backup status": "rows",
    "backup list": "rows",
    "logs team/shop/store": "started store",
    "top --since=1h": "store",
    "why team/shop/worker": "worker",
    "events --since=1h": "team/shop",
}


def wrap_restic(hosts: Hosts) -> None:
    wrapper = hosts.directory / "programs/restic"
    wrapper.parent.mkdir()
    wrapper.write_text(RESTIC.format(held=hosts.directory / "held", restic=shutil.which("restic")))
    wrapper.chmod(0o755)
    hosts.environment["PATH"] = f"{wrapper.parent}:{hosts.environment['PATH']}"


class Operations:
    def __init__(self, application: Application, agents: list[Host]) -> None:
        self.application, self.hosts, self.agents = application, application.hosts, agents
        self.released = self.hosts.mesolith
        pebble = self.pebble = Pebble(self.hosts.directory, GATEWAY, [host.ip for host in agents], 90 * 86400)
        self.hosts.stack.callback(pebble.close)
        pebble.released.set()
        self.root = pebble.root()
        self.run("ingress", "acme", "enable", "--accept-terms", f"--directory={pebble.directory}", f"--server-ca={pebble.certificate}")
        self.call("PUT", f"/api/ingress/hosts/{PUBLIC_NAME}", {"namespace": "team"})
        front = SERVICE | {"command": "httpd -f -p 8000", "volumes": [], "expose": [8000], "x-mesolith": {"ingress": PUBLIC_NAME}}
        (application.directory / "public.yaml").write_text(json.dumps({"services": {"front": front}}))
        application.run("compose", "-p", "public", "-f", "public.yaml", "up", "--wait")
        self.certificates = wait("the certificate", self.served)
        self.run("backup", "enable", self.hosts.directory / "repository")
        self.run("backup", "now")
        self.backups = self.snapshots()

    def run(self, *words: str | Path) -> str:
        """Runs the released CLI as the administrator."""
        return cli(self.released, *words, env=self.hosts.administrator()).stdout

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        status, text = self.hosts.request(method, path, body)
        if status == 503:
            raise ConnectionError(text)
        assert status < 300, (path, status, text)
        return json.loads(text or "{}")

    def served(self) -> set[bytes]:
        return {Site(PUBLIC_NAME, host.ip, ca=self.root).certificate() for host in self.agents}

    def snapshots(self) -> set[str]:
        return {backup["snapshot"] for backup in self.call("GET", "/api/backups")["backups"]}

    @contextlib.contextmanager
    def backup_in_progress(self, repository: str, restarts_agents: bool = False) -> Iterator[None]:
        """Stalls the uploads to "cluster" or "volumes" during the block. They must then complete without another request."""
        held = self.hosts.directory / "held" / repository
        held.mkdir(parents=True)
        requested = wait("the request", lambda: self.call("POST", "/api/backups/requests", {}))["atMs"]
        wait("the upload", (held / "waiting").exists)
        yield
        shutil.rmtree(held.rename(held.with_name("released")))

        def pending() -> list[dict]:
            time.sleep(2)
            subjects = [it for it in self.call("GET", "/api/backups")["subjects"] if it["name"] != "(verification)"]
            return [it for it in subjects if not it["isExcluded"] and (it["lastMs"] or 0) < requested]

        # A leader fails a queued upload as soon as its agent disconnects, and retries it only after ten minutes.
        def is_deferred(subject: dict) -> bool:
            return restarts_agents and subject["failure"] == "its agent is not connected"

        def has_resumed() -> bool:
            backups = all(map(is_deferred, pending())) and self.call("GET", "/api/backups")["backups"]
            return any(backup["volumes"] and backup["atMs"] >= requested for backup in backups or [])

        wait("the interrupted backup", has_resumed, 300)
        if pending():
            self.call("POST", "/api/backups/requests", {})
            wait("the deferred volumes", lambda: not pending(), 300)

    def check(self) -> None:
        assert wait("the certificate", self.served) == self.certificates and self.pebble.count("Added order") == 1
        assert self.snapshots() >= self.backups
        for command, expected in READS.items():
            output = self.run(*command.split())
            assert expected in output, (command, output)

    def finish(self) -> None:
        """The new leader renews with the release's account, and the new agents restore a backup."""
        self.call("POST", f"/api/ingress/renewals/{PUBLIC_NAME}")
        wait("the renewal", lambda: self.served().isdisjoint(self.certificates))
        assert self.pebble.count("accounts in memory") == 1
        self.run("backup", "now", "team/shop")
        self.application.execute("store", "echo mistake >>rows")
        self.run("service", "restore", "team/shop/store")
        self.application.check_instances()


def check_backup_create(hosts: Hosts, released: str, has_level_risen: bool) -> None:
    """The released CLI saves a backup that the new one restores. It restores that itself only while a rollback is possible."""
    for flags in ([], ["--without-history"]):
        directory = Path(tempfile.mkdtemp(dir=hosts.directory))
        cli(released, "backup", "create", directory / "backup", *flags, env=hosts.administrator())
        hosts.cli("secret", "key", "export", directory / "keys", f"--work-dir={hosts.leader().work_dir}/master")
        restore = ["backup", "restore", directory / "backup", f"--keys={directory}/keys", f"--address={GATEWAY}:5050"]
        cli(hosts.mesolith, *restore, f"--work-dir={directory}/new")
        cli(hosts.mesolith, "replay", "verify", directory / "new")
        cli(released, *restore, f"--work-dir={directory}/old", status=int(has_level_risen))
