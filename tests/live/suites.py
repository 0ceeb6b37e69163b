"""Finds the scenarios that neither CI nor the qualification runs."""

import re
import runpy
from collections.abc import Collection
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def qualified() -> set[str]:
    """Returns the scenarios that the scripts of the qualification's rows name."""
    rows = runpy.run_path(str(ROOT / "tests/qualify/rows.py"))["rows"](0)
    scripts = "\n".join(script for row in rows for script in row.parts.values())
    return {name for names in re.findall(r"tests/live/run((?: \w[\w-]*)+)", scripts) for name in names.split()}


def is_skipped_in_ci(name: str) -> bool:
    """Returns whether CI accepts every skip of this scenario, so that listing it there proves nothing."""
    patterns = [it for it in (ROOT / ".ci/expected-skips").read_text().splitlines() if it and not it.startswith("#")]
    return any(re.search(it, f"live {name} ... skipped") for it in patterns)


def problems(in_ci: Collection[str], on_request: Collection[str]) -> list[str]:
    in_rows = qualified()
    unused = {*on_request, *filter(is_skipped_in_ci, in_ci)} - in_rows
    found = [f"the scenario {it} runs in neither CI nor the qualification: add it to tests/qualify/rows.py" for it in sorted(unused)]
    return found + [f"tests/qualify/rows.py names the unknown scenario {it}" for it in sorted(in_rows - {*in_ci, *on_request})]
