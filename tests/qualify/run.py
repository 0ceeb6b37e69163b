"""Runs the rows of the qualification on one release build of the current commit, and prints their results."""

import argparse
import hashlib
import json
import os
import random
import re
import signal
import subprocess
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rows import BUILD, Row, rows

# A test that lacks a tool exits with 0, but has not passed.
SKIP = re.compile(r"^SKIPPED|^live \S+ \.\.\. skipped", re.MULTILINE)


class Candidate:
    """A commit, with the directory of its binaries and the variables for the rows' scripts."""

    def __init__(self, target: Path, commit: str, version: str) -> None:
        self.directory = target / "qualify" / commit
        self.directory.mkdir(parents=True, exist_ok=True)
        # The candidates for a release share their seeds, so that a further commit cannot evade one that has failed.
        if not (seed := self.directory.with_name(f"seed-{version}")).exists():
            seed.write_text(str(random.randrange(1 << 40)))
        self.seed = int(seed.read_text())
        variables = {"CARGO_TARGET_DIR": target, "TOOLS": target / "qualify/tools", "BUILT": self.directory}
        variables |= {"MESOLITH": self.directory / "mesolith", "SECOND_DAY_CACHE": target / "qualify/images"}
        self.environment = os.environ | {name: str(it) for name, it in variables.items()}

    def directory_of(self, row: Row) -> Path:
        if not row.program or not (program := self.directory / row.program).exists():
            return self.directory
        digest = hashlib.sha256(program.read_bytes() + json.dumps(row.parts).encode()).hexdigest()
        return self.directory.with_name(f"{row.name}-{digest[:12]}")


class Results:
    """The log and the attempts of each part of a row."""

    def __init__(self, candidate: Candidate, row: Row) -> None:
        self.row, self.environment, self.directory = row, candidate.environment, candidate.directory_of(row)
        self.directory.mkdir(exist_ok=True)

    def attempts(self, part: str) -> list[dict]:
        file = self.directory / f"{part}.jsonl"
        return [json.loads(it) for it in file.read_text().splitlines()] if file.exists() else []

    def has_passed(self, part: str) -> bool:
        return any(it["passed"] for it in self.attempts(part))

    def run(self, part: str) -> None:
        if self.has_passed(part):
            return
        log, began = self.directory / f"{part}.{len(self.attempts(part)) + 1}.log", time.monotonic()
        with log.open("w") as output:
            command = ["bash", "-euo", "pipefail", "-c", self.row.parts[part]]
            status = subprocess.call(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        if status in (-signal.SIGINT, 128 + signal.SIGINT):
            return
        passed = status == 0 and not SKIP.search(log.read_text(errors="replace"))
        with (self.directory / f"{part}.jsonl").open("a") as file:
            print(json.dumps({"passed": passed, "seconds": time.monotonic() - began}), file=file)
        print(f"{part}: {'passed' if passed else f'failed; see {log}'}", flush=True)

    def is_complete(self) -> bool:
        return all(map(self.has_passed, self.row.parts))

    def describe(self) -> str:
        """Failed attempts stay in the table, so that a repetition cannot hide an intermittent failure."""
        row = self.row
        attempts = [it for part in row.parts for it in self.attempts(part)]
        has_failed = any(self.attempts(it) and not self.has_passed(it) for it in row.parts)
        result = "passed" if self.is_complete() else "FAILED" if has_failed else "incomplete"
        cells = [row.name, result, f"{sum(map(self.has_passed, row.parts))} of {len(row.parts)}"]
        cells += [str(sum(not it["passed"] for it in attempts)), f"{sum(it['seconds'] for it in attempts) / 60:.0f}"]
        return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/qualify/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="ROW", help="rows or their parts; all by default")
    parser.add_argument("--table", action="store_true", help="only print the results so far")
    arguments = parser.parse_args()
    if subprocess.check_output(["git", "status", "--porcelain"]):
        parser.error("the work tree differs from its commit")
    # The results outlast a commit that only records them in the manual.
    commit = subprocess.check_output(["git", "log", "-1", "--format=%H", "--", ".", ":!*.md"], text=True)[:12]
    version = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
    candidate = Candidate(Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve(), commit, version)
    table, names = rows(candidate.seed), set(arguments.names)
    if unknown := names - {name for row in table for name in (row.name, *row.parts)}:
        parser.error(f"unknown row {', '.join(unknown)}; choose from {', '.join(it.name for it in table)}")
    for row in [] if arguments.table else table:
        parts = [it for it in row.parts if row is BUILD or not names or names & {it, row.name}]
        with ThreadPoolExecutor(os.cpu_count() if row.is_parallel else 1) as pool:
            list(pool.map(Results(candidate, row).run, parts))
        if not Results(candidate, BUILD).is_complete():
            break
    print(f"\nCommit {commit}, seeds from {candidate.seed}\n\n| row | result | parts | failed attempts | minutes |\n|---|---|---|---|---|")
    results = [Results(candidate, it) for it in table]
    print("\n".join(it.describe() for it in results))
    sys.exit(0 if all(it.is_complete() for it in results) else 1)


if __name__ == "__main__":
    main()
