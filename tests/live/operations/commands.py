"""Makes a change through the CLI or through the web UI's requests, and compares its plan with what happens."""

import json
from collections import Counter
from pathlib import Path
from subprocess import CompletedProcess

from contract import Observation, Request, operations, verdict
from managed import Host

from operations.generate import Step
from operations.model import Rows
from operations.site import Site


class Commands:
    def __init__(self, site: Site, name: str) -> None:
        self.site, self.name, self.counts = site, name, Counter()
        self.group, self.directory = f"/team/{name}", site.hosts.directory / "projects" / name
        self.directory.mkdir(parents=True)

    def on_disk(self, host: Host, place: str = "roles") -> list[Path]:
        return list(host.work_dir.glob(f"agent/volumes/{place}/*/team_{self.name}.instance-*#data#group"))

    def owner(self) -> Host | None:
        names = {it["host"] for it in self.site.get("workloads/volumes")["volumes"] if it["service"] == self.group}
        return next((it for it in self.site.agents if it.name in names), None)

    def stored_rows(self) -> Rows:
        files = [it / "rows" for it in self.on_disk(owner)] if (owner := self.owner()) else []
        return tuple(row for it in files if it.exists() for row in it.read_text().split())

    def observe(self) -> Observation:
        return Observation.of(self.site.hosts, self.name)

    def request_of(self, words: tuple[str, ...]) -> Request | None:
        """Returns the request with which the web UI makes the same change as a command."""
        match words:
            case ["compose", _, "up", *flags]:
                file = (self.directory / "compose.yaml").read_text()
                return Request("compose", {"file": file, "namespace": "team", "snapshot": "--snapshot" in flags})
            case ["compose", _, "down", *flags]:
                return Request(f"removals{self.group}", {"volumes": "own" if "--volumes" in flags else None})
            case ["compose", _, "rollback", *flags]:
                return Request(f"releases{self.group}/rollback", {"withData": "--with-data" in flags})
            case ["node", "drain", host, *_]:
                return Request(f"drains/{self.site.agent_id(host)}", {})
        return None

    def plan(self, words: tuple[str, ...], as_member: bool) -> list[str] | None:
        """Returns the effects of a command, unless it is rejected. The CLI must print those that the web UI shows."""
        dry = [it for it in words if it != "--wait"]
        result = self.site.run([*dry, "--dry-run"], self.directory, None, None, as_member)
        if not (request := self.request_of(words)):
            return result.stdout.splitlines() if result.returncode == 0 else None
        review = self.site.browser(as_member).review(request)
        assert (result.returncode == 0) == (review.status == 200), (result, review)
        assert all(effect in result.stdout for effect in review.effects), (result.stdout, review.effects)
        return review.effects if review.status == 200 else None

    def click(self, request: Request, as_member: bool) -> CompletedProcess:
        """Reviews and confirms a change, and returns its verdict as the status of a command."""
        browser, known = self.site.browser(as_member), operations(self.site.hosts)
        status, response = browser.confirm(browser.review(request))
        if status < 300 and (started := self.site.started_since(known)):
            response = verdict(self.site.hosts, started)
        result = CompletedProcess([request.path], int(status >= 300 or response.get("state", "succeeded") != "succeeded"), str(response))
        self.site.log(self.directory, result, "the web UI")
        self.counts["through the UI"] += 1
        return result

    def run(self, step: Step | None, *words: str, as_member: bool = True) -> CompletedProcess:
        is_disturbed = bool(step and step.is_disturbed)
        has_plan = bool(step) and not is_disturbed and (self.request_of(words) or (words[2:3] == ("restore",) and step.kind != "file"))
        if has_plan:
            before, rows, effects = self.observe(), self.stored_rows(), self.plan(words, as_member)
        if step and step.uses_ui and (request := self.request_of(words)):
            result = self.click(request, as_member)
        else:
            result = self.site.run(list(words), self.directory, step, self.owner() if is_disturbed else None, as_member)
        self.counts["claims"] += result.returncode == 0
        self.counts["without their client"] += result.stdout.endswith(self.site.ABANDONED)
        if is_disturbed and result.returncode != 0:
            self.counts["interrupted"] += 1
            self.settle()
        if has_plan:
            self.check_plan(before, rows, effects, result)
        return result

    def check_plan(self, before: Observation, rows: Rows, effects: list[str] | None, result: CompletedProcess) -> None:
        after, is_kept = self.observe(), self.stored_rows()[:len(rows)] == rows
        if effects is None:
            assert result.returncode != 0 and is_kept, f"the dry run was rejected: {result}"
            before.check_unchanged(after)
            self.counts["refusals"] += 1
        else:
            before.check_planned(after, effects)
            assert is_kept or any("replace" in it or "destroy" in it for it in effects), f"the data has changed, unlike in {effects}"
            self.counts["plans"] += 1

    def check_same_definitions(self) -> None:
        """Checks that neither client would change what the other has just deployed."""
        review = self.site.browser(True).review(self.request_of(("compose", "", "up")))
        assert review.status == 200 and not any(it["changes"] for it in review.plan["services"]), json.dumps(review.plan)
        before = self.observe()
        self.insist(None, "compose", "--namespace=team", "up", "--wait")
        before.check_unchanged(self.observe())

    def compose(self, step: Step | None, *words: str) -> CompletedProcess:
        return self.run(step, "compose", "--namespace=team", *words)

    def insist(self, step: Step | None, *words: str, as_member: bool = True) -> bool:
        """Runs a command that must succeed, again if it was interrupted. Returns whether the first attempt did."""
        result = self.run(step, *words, as_member=as_member)
        if result.returncode != 0:
            assert step and step.is_disturbed, result
            self.insist(None, *words, as_member=as_member)
        return result.returncode == 0

    def settle(self) -> None:
        """Waits for the work that an interrupted command has left to the leader."""

        def is_idle() -> bool:
            transfers = self.site.get(f"backups?path={self.group}")["transfers"]
            return all(it["phase"] in ("done", "failed") for it in transfers) and not self.site.get("workloads/operations")["operations"]

        self.site.wait("the leader's work", is_idle)
