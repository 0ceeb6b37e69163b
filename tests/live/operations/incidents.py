"""The steps in which a request is refused, two people act at once, or a host fails."""

import contextlib
import json
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from unittest import TestCase

from contract import Request, operations, verdict
from soak.machines import power_off
from tenants.team import RESOURCES

from operations import faults
from operations.generate import Step
from operations.play import Project

# Longer than a service needs to start after a boot.
WAITING_SECONDS = 15


class Sequence(Project):
    def refuse(self, step: Step) -> None:
        """Sends requests that would each change something, and must be refused as a whole."""
        ann, file = self.site.browser(True), self.directory / "compose.yaml"
        removal = ann.review(Request(f"removals{self.group}", {"volumes": "own"}))
        before, text = self.observe(), file.read_text()
        status, response = ann.confirm(replace(removal, request=Request(removal.request.path, {})))
        assert status == 412, response
        project = json.loads(text) | {"secrets": {"key": {"file": "key.txt"}}}
        (self.directory / "key.txt").write_text(str(step.choice))
        project["services"]["db"]["secrets"] = ["key"]
        project["services"]["web"]["privileged"] = True
        file.write_text(json.dumps(project))
        results = [self.compose(None, "up", "--wait")]
        file.write_text(text)
        results.append(self.compose(None, "restore", f"--into={self.name}"))
        results.append(self.run(None, "node", "drain", self.site.master.name, as_member=False))
        results.append(self.run(None, "node", "remove", self.owner().name, as_member=False))
        assert all(it.returncode != 0 for it in results), results
        before.check_unchanged(self.observe())
        self.counts["refusals"] += 1 + len(results)

    def race(self, step: Step) -> None:
        [self.race_releases, self.race_drain_and_release, self.race_drain_and_restore][step.choice % 3]()
        self.is_plain = False

    def race_releases(self) -> None:
        """Two people have reviewed a release each. The second plan no longer holds once the first is confirmed."""
        people, known = [self.site.browser(True), self.site.colleague], operations(self.site.hosts)
        drafts = [(self.define(), person.review(self.request_of(("compose", "", "up")))) for person in people]
        with ThreadPoolExecutor() as pool:
            results = list(pool.map(lambda person, draft: person.confirm(draft[1]), people, drafts))
        assert sorted(status for status, _ in results) in ([200, 409], [200, 412]), results
        release = verdict(self.site.hosts, self.site.started_since(known))
        assert release["state"] == "succeeded", release
        self.model.release(drafts[results[0][0] != 200][0], False)

    def beside_drain(self, *words: str) -> bool:
        """Runs a command while an administrator drains the volumes' host. Either may fail. Returns whether the command succeeded."""
        source = self.owner()
        with ThreadPoolExecutor() as pool:
            drain = pool.submit(self.run, None, "node", "drain", source.name, "--wait", as_member=False)
            result = self.compose(None, *words)
        self.settle()
        assert drain.result().returncode != 0 or self.owner() is not source, drain.result()
        assert drain.result().returncode == 0 or result.returncode == 0, (drain.result(), result)
        self.site.hosts.cli("agent", "reactivate", source.name, check=False)
        return result.returncode == 0

    def race_drain_and_release(self) -> None:
        code = self.define()
        assert self.beside_drain("up", "--wait"), "a drain has failed a good release"
        self.model.release(code, False)

    def race_drain_and_restore(self) -> None:
        self.backup(None)
        rows, snapshot = self.model.rows, self.backups()[-1]["snapshot"]
        self.write()
        began = time.time()
        if self.beside_drain("restore", f"--snapshot={snapshot}"):
            self.model.restore(rows, began)
            # The volume may have left the host of the replaced copy.
            self.model.replaced = None

    def reboot(self, step: Step) -> None:
        with faults.powered_off(self.site, self.owner()):
            time.sleep(step.moment * 10)

    def cut(self, step: Step) -> None:
        host = self.owner()
        with faults.broken_link(self.site, host, self.site.master):
            self.site.wait("the disconnection", lambda: host.name not in self.site.connected())
            time.sleep(step.moment * 10)

    def revert(self, _: Step) -> None:
        """The database must not serve older data than it has acknowledged."""
        host = self.owner()
        faults.copy_disk(self.site, host)
        self.write()
        with faults.reverted_disk(self.site, host):
            deadline = time.monotonic() + WAITING_SECONDS
            while time.monotonic() < deadline:
                assert self.is_closed(), f"the database has started on an older copy: {self.look()}"
                time.sleep(0.5)
            shown = self.site.hosts.cli("service", "show", f"{self.group}/db")
            assert "older copy" in shown, shown

    def sabotage(self, _: Step) -> None:
        """Checks that the ledgers detect a row that is gone from a copy, a copy that is not listed, and an emptied volume."""
        self.backup(None)
        self.write()
        row = self.model.rows[-1]
        self.restore(Step("restore"))
        self.ledger.check(self.model.rows)
        copies = [it for it in self.site.copies() if it["volume"] == f"{self.group}/log" and row in self.ledger.rows_in([it])]
        texts = {file: file.read_text() for it in copies for file in self.ledger.files(it)}
        for file, text in texts.items():
            file.write_text(text.replace(f"{row}\n", ""))
        assert self.ledger.missing(self.model.rows) == {row}
        for file, text in texts.items():
            file.write_text(text)
        self.site.delete_copies(copies)
        missing = self.ledger.missing(self.model.rows)
        assert row in missing, missing
        self.ledger.delete(missing)
        self.model.replaced = None
        for store in self.stores:
            store.execute(": >/data/rows")
            with TestCase().assertRaisesRegex(AssertionError, "has lost"):
                store.check()
            store.ledger.rows.clear()

    def retire(self, _: Step) -> None:
        """Removes the volumes' host with its disk, and adds an empty one. Only kept copies may have to be given up for that."""
        host, site, named = self.owner(), self.site, set()
        drain = ["agent", "drain", host.name, "--mark-gone", "--wait"]
        if (result := self.run(None, *drain, as_member=False)).returncode != 0:
            names = re.findall(r"--discard '([^']+)'", result.stdout)
            copies = [it for it in site.copies() if it["id"] in names]
            assert names and len(copies) == len(names), result
            self.counts["refusals"] += 1
            named = self.ledger.rows_in(copies)
            self.insist(None, *drain, *(f"--discard={it}" for it in names), as_member=False)
        with contextlib.suppress(FileNotFoundError):
            power_off(host)
        site.hosts.cli("node", "remove", host.name)
        shutil.rmtree(host.work_dir)
        host.connect()
        host.assign_boot_id()
        host.join(site.hosts.token(), RESOURCES)
        site.wait_connected()
        self.ledger.delete(named & self.ledger.missing(self.model.rows))
        self.model.replaced, self.is_plain = None, False
