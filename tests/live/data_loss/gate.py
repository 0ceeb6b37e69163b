"""Holds the runs of rsync and restic before they start, so that a test can cause a fault at an exact step."""

import contextlib
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from daemons import wait
from managed import Hosts

WRAPPER = """#!/bin/sh
if [ -e {directory}/closed ] && echo "{name} $*" | grep -qf {directory}/closed; then
  : >{directory}/$$.held
  while [ -e {directory}/$$.held ] && [ -e {directory}/closed ]; do sleep 0.1; done
fi
exec {program} "$@"
"""
RSYNC_CLIENT = "^rsync .*rsync://"


class Gate:
    """It must be created before the daemons start."""

    def __init__(self, hosts: Hosts) -> None:
        self.directory = hosts.directory / "gate"
        self.directory.mkdir()
        for name in ("rsync", "restic"):
            (self.directory / name).write_text(WRAPPER.format(directory=self.directory, name=name, program=shutil.which(name)))
            (self.directory / name).chmod(0o755)
        hosts.environment["PATH"] = f"{self.directory}:{hosts.environment['PATH']}"

    @contextlib.contextmanager
    def closed(self, pattern: str) -> Iterator[None]:
        """Holds the commands that match a pattern of grep."""
        (self.directory / "closed").write_text(pattern)
        try:
            yield
        finally:
            for file in [self.directory / "closed", *self.held()]:
                file.unlink()

    def held(self) -> list[Path]:
        return list(self.directory.glob("*.held"))

    def hold(self, is_wanted: Callable[[], object] = lambda: True) -> int:
        """Lets commands pass until one arrives while the condition is true, and returns its pid."""
        while True:
            [file, *_] = wait("a command at the gate", self.held)
            if is_wanted():
                return int(file.stem)
            file.unlink()
