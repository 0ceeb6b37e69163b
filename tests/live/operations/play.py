"""Runs a sequence on one project as a member of its namespace, and checks each claim through ports, disks and restic."""

import http.client
import json
import re
import signal
import time
from collections.abc import Collection
from datetime import UTC, datetime
from subprocess import CompletedProcess

from daemons import wait

from operations.commands import Commands
from operations.generate import Step, formats
from operations.ledger import Ledger, Store
from operations.model import Model, Rows, World
from operations.site import TIMEOUT_SECONDS, Site

FIRST_PORT = 10_000
SERVE = "mkdir -p /tmp/www; cd /tmp/www; echo $$RELEASE >release; ln -sf /data/rows rows; ln -sf /log/rows log; exec httpd -f -p 80"
# Like a migration, a bad release changes the data before it fails.
CRASH = "for it in /data/rows /log/rows; do grep -qx bad-$$RELEASE $$it || echo bad-$$RELEASE >>$$it; done; exit 1"


def timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


class Project(Commands):
    def __init__(self, site: Site, number: int) -> None:
        super().__init__(site, f"shop{number}")
        self.port, self.model, self.codes, self.writes = FIRST_PORT + 2 * (number % 5000), Model(), 0, 0
        self.ledger = Ledger(site, [f"{self.group}/data", f"{self.group}/log"])
        self.stores = [Store(site, self.name, form) for form in formats(number)]
        # Whether the product must accept a rollback that the model has a result for. Otherwise it may ask.
        self.is_plain = False

    def play(self, steps: list[Step]) -> None:
        self.up(Step("up"))
        for store in self.stores:
            store.deploy()
            store.check()
        for step in steps:
            self.write()
            getattr(self, step.kind)(step)
            self.counts[step.kind] += 1
            self.ledger.check(self.expect([self.model.world]).rows)
            for store in self.stores:
                store.check()

    def remove(self) -> None:
        """Leaves the cluster as the next sequence needs it, also after a failure."""
        for host in self.site.agents:
            if not host.process:
                host.start()
            self.site.hosts.cli("agent", "reactivate", host.name, check=False)
        self.compose(None, "down", "--volumes")
        for store in self.stores:
            store.remove()
        self.site.delete_copies(self.site.copies())

    def define(self, is_bad: bool = False, rolls_back: bool = False) -> int:
        self.codes += 1
        base = {"image": "tiny", "init": True, "restart": "always", "stop_grace_period": "0s", "entrypoint": ["sh", "-c", SERVE],
                "environment": {"RELEASE": str(self.codes)}, "user": "root", "x-mesolith": {"monitor": "1s"},
                "healthcheck": {"test": "wget -qO- 127.0.0.1/release", "interval": "1s", "timeout": "60s", "start_period": "600s",
                                "start_interval": "1s"}}
        placed = lambda rule: {"placement": {"constraints": [f"node.hostname {rule} {self.site.master.name}"]}}
        db = base | {"volumes": ["data:/data", "log:/log"], "ports": [f"{self.port}:80"], "deploy": placed("!=")}
        if is_bad:
            db["entrypoint"] = ["sh", "-c", CRASH]
            db["deploy"] |= {"update_config": {"failure_action": "rollback"}} if rolls_back else {}
        web = base | {"ports": [f"{self.port + 1}:80"], "deploy": placed("=="), "depends_on": {"db": {"condition": "service_healthy"}}}
        project = {"name": self.name, "services": {"db": db, "web": web}, "volumes": {"data": {}, "log": {}}}
        (self.directory / "compose.yaml").write_text(json.dumps(project))
        return self.codes

    # Observations

    def releases(self) -> list[dict]:
        return self.site.get(f"workloads/releases{self.group}").get("releases", [])

    def backups(self) -> list[dict]:
        return self.site.get(f"backups?path={self.group}")["backups"]

    def times(self) -> list[float]:
        return sorted(it["atMs"] / 1000 for it in self.backups())

    def look(self) -> World:
        """Returns the first complete response. Only a service that does not respond yet is asked again."""

        def read() -> list[str]:
            return [self.site.fetch(port, path) for port, path in
                    [(self.port, "/release"), (self.port + 1, "/release"), (self.port, "/rows"), (self.port, "/log")]]

        db, web, rows, log = wait("a response", read, TIMEOUT_SECONDS)
        assert db == web and rows == log, (db, web, rows, log)
        return World(int(db), tuple(rows.split()))

    def expect(self, allowed: Collection[World]) -> World:
        found = self.look()
        assert found in allowed, f"found {found}, and the model allows {allowed}"
        return found

    def is_closed(self) -> bool:
        try:
            self.site.fetch(self.port, "/release")
        except (OSError, http.client.HTTPException):
            return True
        return False

    def saved_rows(self, backup: dict) -> Rows:
        nodes = map(json.loads, self.site.restic("ls", "--json", backup["snapshot"]).splitlines())
        paths = [it["path"] for it in nodes if it.get("path", "").endswith("#data#group/rows")]
        return tuple(self.site.restic("dump", backup["snapshot"], paths[0]).split()) if paths else ()

    # Steps

    def write(self) -> None:
        self.writes += 1
        row, began = f"{self.name}-{self.writes}", time.time()
        # The container answers on its port a moment before the leader lists it as running.
        script = f"for it in /data/rows /log/rows; do grep -qx {row} $it || echo {row} >>$it; done 2>/dev/null"
        self.site.wait("the write", lambda: self.compose(None, "exec", "-T", "db", "sh", "-c", script).returncode == 0)
        self.model.change((*self.model.rows, row), began)
        self.ledger.acknowledge(row)

    def up(self, step: Step) -> None:
        code, had_failed = self.define(), self.model.has_failed
        is_undisturbed = self.insist(step, "compose", "--namespace=team", "up", "--wait", *["--snapshot"] * step.with_data)
        self.model.release(code, step.with_data)
        self.is_plain = is_undisturbed and not had_failed
        self.expect([self.model.world])
        if step.uses_ui:
            self.check_same_definitions()

    def fail(self, step: Step) -> None:
        rolls_back, count, began = step.choice % 2 == 0, len(self.releases()), time.time()
        code = self.define(is_bad=True, rolls_back=rolls_back)
        result = self.compose(step, "up", "--wait", *["--snapshot"] * step.with_data)
        assert result.returncode != 0, result
        self.settle()
        if len(self.releases()) == count:
            assert step.is_disturbed, result
            return
        self.is_plain = not step.is_disturbed and not self.model.has_failed
        self.model.fail(step.with_data)
        [directory] = self.on_disk(self.owner())
        rows = tuple((directory / "rows").read_text().split())
        assert rows == (*self.model.rows, f"bad-{code}") or (step.is_disturbed and rows == self.model.rows), rows
        self.model.change(rows, began)
        if not rolls_back:
            # The database is down until the operator acts.
            self.rollback(Step("rollback", step.with_data and self.is_plain), is_down=True)

    def rollback(self, step: Step, is_down: bool = False) -> None:
        before, after, began = self.model.world, self.model.after_rollback(step.with_data), time.time()
        count, words = len(self.releases()), ["rollback", *["--with-data"] * step.with_data]
        result = self.compose(step, *words)
        if result.returncode != 0 and step.is_disturbed and len(releases := self.releases()) > count:
            # The leader has the request. If the fault has failed its release, the operator repeats it.
            result = CompletedProcess(words, 0) if releases[0]["state"] == "succeeded" else self.compose(None, *words)
            assert result.returncode == 0, result
        if result.returncode != 0:
            assert not is_down and (step.is_disturbed or not (after and self.is_plain)), result
            self.counts["refused"] += not step.is_disturbed
            self.expect([before])
            return
        assert after, f"no release or snapshot fits: {result}"
        self.expect([after])
        self.model.roll_back()
        if step.with_data:
            self.model.restore(after.rows, began)
        self.is_plain = False

    def scale(self, step: Step) -> None:
        count = 1 + step.choice % 3
        self.insist(step, "service", "scale", f"{self.group}/web", str(count), "--force")
        assert self.site.get(f"workloads/services{self.group}/web")["serving"] == count

    def down(self, step: Step, destroys: bool = False) -> None:
        owner = self.owner()
        self.insist(step, "compose", "--namespace=team", "down", *["--volumes"] * destroys)
        assert self.is_closed()
        if destroys:
            wait("the destruction", lambda: not self.on_disk(owner), TIMEOUT_SECONDS)
            self.model.change((), time.time(), is_new_volume=True)
            self.ledger.delete(self.ledger.rows)
        else:
            assert tuple((self.on_disk(owner)[0] / "rows").read_text().split()) == self.model.rows
        self.up(Step("up"))
        self.is_plain = False

    def recreate(self, step: Step) -> None:
        self.down(step, destroys=True)

    def backup(self, step: Step | None) -> None:
        began = time.time()
        self.insist(step, "backup", "now", self.group)
        assert self.saved_rows(self.backups()[-1]) == self.model.rows
        self.model.saved_at = began

    def candidates(self, instant: float) -> set[World]:
        return {World(self.model.world.code, it.rows) for it in self.model.at(instant)}

    def start_restore(self, step: Step, *flags: str) -> tuple[CompletedProcess, set[World]]:
        """Runs a restore, and returns what it may have restored. If the product asks, this chooses the earlier volume."""
        if not self.times():
            self.backup(None)
        times = self.times()
        assert times[-1] >= self.model.saved_at, "the last backup is no longer listed"
        if step.with_data:
            at = times[step.choice % len(times)]
            return self.compose(step, "restore", f"--at={timestamp(at)}", *flags), self.candidates(at)
        is_ambiguous, result = self.model.is_ambiguous(times), self.compose(step, "restore", *flags)
        assert not (is_ambiguous and result.returncode == 0), f"two backups could be meant: {result}"
        if asked := re.search(r"`--at (\S+)` for the data before", result.stdout):
            self.counts["asked"] += 1
            at = datetime.fromisoformat(asked[1]).timestamp()
            assert min(it.generation for it in self.model.at(at)) < self.model.generation, result
            return self.compose(None, "restore", f"--at={asked[1]}", *flags), self.candidates(at)
        # A scheduled backup may have ended meanwhile.
        return result, {world for at in self.times() if at >= times[-1] for world in self.candidates(at)}

    def restore(self, step: Step) -> None:
        began = time.time()
        result, restored = self.start_restore(step)
        assert result.returncode == 0 or step.is_disturbed, result
        found = self.expect(restored if result.returncode == 0 else {*restored, self.model.world})
        # Every step follows a write, but a backup can have that too.
        if result.returncode == 0 or found != self.model.world:
            self.model.restore(found.rows, began)
        elif found in restored:
            self.model.replaced, self.model.restored_at = None, self.model.restored_at or began

    def undo(self, step: Step) -> None:
        if self.model.replaced is None:
            self.restore(Step("restore"))
            self.write()
        began, after = time.time(), World(self.model.world.code, self.model.replaced)
        result = self.compose(step, "restore", "--undo")
        assert result.returncode == 0 or step.is_disturbed, result
        found = self.expect([after] if result.returncode == 0 else [after, self.model.world])
        if found == after:
            self.model.change(after.rows, began)
            self.model.replaced = None

    def file(self, step: Step) -> None:
        self.backup(None)
        rows, at = self.model.rows, timestamp(self.times()[-1])
        self.write()
        began = time.time()
        for path in ("/data/rows", "/log/rows"):
            self.insist(step, "compose", "--namespace=team", "restore", f"--path=db:{path}", f"--at={at}")
        self.model.change(rows, began)
        self.model.replaced = None

    def expire(self, step: Step) -> None:
        self.backup(None)
        old, enable = {it["snapshot"] for it in self.backups()}, ["backup", "enable", str(self.site.repository)]
        self.insist(step, *enable, "--every=1mins", "--keep=1mins", as_member=False)
        try:
            self.site.wait("the expiry", lambda: old - {it["snapshot"] for it in self.backups()})
        finally:
            self.insist(None, *enable, "--every=1days", "--keep=14days", as_member=False)
        self.is_plain = False
        self.check_repository()

    def check_repository(self) -> None:
        stored, listed = self.site.restic("list", "snapshots").split(), self.backups()
        assert all(any(full.startswith(it["snapshot"]) for full in stored) for it in listed), (listed, stored)
        assert max(it["atMs"] for it in listed) / 1000 >= self.model.saved_at

    def relocate(self, step: Step) -> None:
        self.backup(None)
        site, before = self.site, set(self.times())
        site.moves += 1
        site.repository = site.repository.rename(site.repository.with_name(f"repository-{site.moves}"))
        self.insist(step, "backup", "enable", str(site.repository), as_member=False)
        assert set(self.times()) >= before
        self.check_repository()
        self.write()
        self.restore(Step("restore", step.with_data, step.choice))

    def drain(self, step: Step) -> None:
        source = self.owner()
        self.insist(step, "node", "drain", source.name, "--wait", as_member=False)
        [target] = [it for it in self.site.agents if it is not source]
        assert tuple((self.on_disk(target)[0] / "rows").read_text().split()) == self.model.rows
        self.site.hosts.cli("agent", "reactivate", source.name)
        wait("the former copy", lambda: not self.on_disk(source), TIMEOUT_SECONDS)

    def lose(self, step: Step) -> None:
        """The host's tasks keep running, as in a partition. It returns after the restore, and keeps its rows."""
        if not self.times():
            self.backup(None)
            self.write()
        lost, rows, began = self.owner(), self.model.rows, time.time()
        lost.stop(signal.SIGKILL)
        self.site.wait_connected()
        result, restored = self.start_restore(step, "--lost")
        assert result.returncode == 0 or step.is_disturbed, result
        if self.owner() is lost:
            assert result.returncode != 0, result
            result, restored = self.start_restore(Step("lose", step.with_data, step.choice), "--lost")
            assert result.returncode == 0, result
        self.model.restore(self.expect(restored).rows, began)
        lost.start()
        self.site.wait_connected()

        def is_kept() -> bool:
            files = [it / "rows" for place in (".replaced", ".conflicts") for it in self.on_disk(lost, place)]
            return not self.on_disk(lost) and any(it.exists() and tuple(it.read_text().split()) == rows for it in files)

        wait("the kept copy", is_kept, TIMEOUT_SECONDS)
