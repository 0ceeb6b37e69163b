"""Reads the commands and their output from the `console` blocks of a page, and compares that output with the real one.

A comment on the line before a block changes how its commands run:

    <!-- test: poll -->          each is repeated until its output matches
    <!-- test: fails -->         each must exit with 1
    <!-- test: background -->    each keeps running
    <!-- test: power-off -->     the host with the volume loses power, and is `host3` from then on; otherwise like `poll`
    <!-- test: measured -->      the output has measurements, so its numbers may differ

Several modes are separated by spaces. Two more comments apply to a block in another language:

    <!-- test: save PATH -->     the reader saves the block as this file
    <!-- test: merge -->         the reader adds the block to the Compose file, here as a further override file

In the output, `…` stands for any text, and a line of only `…` for any number of lines.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

BLOCK = re.compile(r"^(?:<!-- test: ([^\n]*) -->\n)?```(\w+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
MODES = {"poll", "fails", "background", "power-off", "measured"}
MEASUREMENT = re.compile(r"(?:\d+m )?DURATION|\b\d+(\.\d+)?( ?[KMG]?i?B\b)?")
PROMPT = re.compile(r"(\w*)\$ (.*)")
# What differs between two runs. The numbers in any other text must be equal.
VARIABLE = {
    "TIME": r"\d{4}-\d\d-\d\d[T ][\d:.]+(Z|\+\d\d:\d\d)?|\b\d{13}\b",
    "INDEX": r"^ *\d+(?=  TIME)",
    "ID": r"\b[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}(-S\d+)?\b",
    "DIGEST": r"\b[0-9a-f]{12,}\b",
    "INSTANCE": r"(?<=\w-)[0-9a-f]{6}\b",
    "ELECTION": r"(?:(?<=leader=)|(?<=term[= ])|(?<=master ))\d+\b",
    "DURATION": r"\b(\d+\.)?\d+m?s( \d+ms)?\b",
    "ADDRESS": r"\b\d+(\.\d+){3}\b",
    "HOST": r"\bhost\d(,host\d)*\b",
}


@dataclass
class File:
    """A block to save. One without a name is an addition to the Compose file."""

    name: str | None
    text: str


@dataclass
class Step:
    """A command, the name in its prompt, and the output below it."""

    prompt: str
    command: str
    modes: set[str]
    output: list[str] = field(default_factory=list)

    def matches(self, output: str) -> bool:
        lines = [it for it in map(self.normalize, self.output) if it]
        pattern = "".join(r"(?:.*\n)*" if it == "…" else ".*".join(map(re.escape, it.split("…"))) + r"\n" for it in lines)
        return bool(re.fullmatch(pattern, "".join(f"{it}\n" for it in map(self.normalize, output.splitlines()) if it)))

    def normalize(self, line: str) -> str:
        for name, pattern in VARIABLE.items():
            line = re.sub(pattern, name, line)
        return " ".join((MEASUREMENT.sub("NUMBER", line) if "measured" in self.modes else line).split())


def read(page: Path) -> list[Step | File]:
    steps: list[Step | File] = []
    for comment, language, block in BLOCK.findall(page.read_text()):
        if comment == "merge" or comment.startswith("save "):
            steps.append(File(comment.partition(" ")[2] or None, block))
            continue
        modes = set(comment.split())
        assert modes <= MODES, f"{page} has an unknown mode: {comment}"
        if language != "console":
            continue
        for line in block.splitlines():
            if prompt := PROMPT.fullmatch(line):
                steps.append(Step(*prompt.groups(), modes))
            elif steps[-1].command.endswith("\\"):
                steps[-1].command += f"\n{line}"
            else:
                steps[-1].output.append(line)
    assert steps, f"{page} has no commands"
    return steps
