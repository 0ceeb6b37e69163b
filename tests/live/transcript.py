"""Reads the commands and their output from the `console` blocks of a page, and compares that output with the real one.

A comment on the line before a block changes how its commands run:

    <!-- test: poll -->          each is repeated until its output matches
    <!-- test: fails -->         each must exit with 1
    <!-- test: background -->    each keeps running
    <!-- test: power-off -->     the host with the volume loses power, and is `host3` from then on; otherwise like `poll`

In the output, `…` stands for any text, and a line of only `…` for any number of lines.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

BLOCK = re.compile(r"^(?:<!-- test: (poll|fails|background|power-off) -->\n)?```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
PROMPT = re.compile(r"(\w*)\$ (.*)")
# What differs between two runs. The numbers in any other text must be equal.
VARIABLE = {
    "TIME": r"\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b",
    "INDEX": r"^ *\d+(?=  TIME)",
    "ID": r"\b[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}(-S\d+)?\b",
    "INSTANCE": r"(?<=\w-)[0-9a-f]{6}\b",
    "ELECTION": r"(?:(?<=leader=)|(?<=term[= ])|(?<=master ))\d+\b",
    "DURATION": r"\b\d+m?s( \d+ms)?\b",
    "ADDRESS": r"\b\d+(\.\d+){3}\b",
    "HOST": r"\bhost\d(,host\d)*\b",
}


@dataclass
class Step:
    """A command, the host in its prompt, and the output below it."""

    host: str
    command: str
    mode: str
    output: list[str] = field(default_factory=list)

    def matches(self, output: str) -> bool:
        lines = [it for it in map(normalize, self.output) if it]
        pattern = "".join(r"(?:.*\n)*" if it == "…" else ".*".join(map(re.escape, it.split("…"))) + r"\n" for it in lines)
        return bool(re.fullmatch(pattern, "".join(f"{it}\n" for it in map(normalize, output.splitlines()) if it)))


def normalize(line: str) -> str:
    for name, pattern in VARIABLE.items():
        line = re.sub(pattern, name, line)
    return " ".join(line.split())


def read(page: Path) -> list[Step]:
    steps: list[Step] = []
    for mode, block in BLOCK.findall(page.read_text()):
        for line in block.splitlines():
            if prompt := PROMPT.fullmatch(line):
                steps.append(Step(*prompt.groups(), mode))
            elif steps[-1].command.endswith("\\"):
                steps[-1].command += f"\n{line}"
            else:
                steps[-1].output.append(line)
    assert steps, f"{page} has no commands"
    return steps
