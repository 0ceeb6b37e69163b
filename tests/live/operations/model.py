"""Says which code and rows a project must have. It knows only the commands, their exit codes and the clock."""

import time
from dataclasses import dataclass, field

Rows = tuple[str, ...]
# The leader dates a backup from its order, which the agent receives a little later.
CLOCK_TOLERANCE_SECONDS = 0.25


@dataclass(frozen=True)
class World:
    code: int
    rows: Rows


@dataclass
class Period:
    """A time in which a volume may have had some rows. Periods overlap while a command changes them."""

    rows: Rows
    # Counts the volumes that have had the name.
    generation: int
    since: float
    until: float = float("inf")


@dataclass
class Release:
    code: int
    # The rows in the snapshot that the next release has taken.
    saved: Rows | None = None


@dataclass
class Model:
    rows: Rows = ()
    generation: int = 0
    periods: list[Period] = field(default_factory=lambda: [Period((), 0, 0)])
    # The releases that have succeeded and are not undone, oldest first.
    releases: list[Release] = field(default_factory=list)
    # Whether a release has failed since the last of those.
    has_failed: bool = False
    # When the last command began that has claimed to save the rows.
    saved_at: float = 0
    # When the first restore of the present volume began.
    restored_at: float | None = None
    # The rows that the latest restore has replaced.
    replaced: Rows | None = None

    @property
    def world(self) -> World:
        return World(self.releases[-1].code, self.rows)

    def change(self, rows: Rows, began: float, is_new_volume: bool = False) -> None:
        """Notes that a command, which began at that time and has just ended, has left these rows."""
        self.periods[-1].until = time.time()
        if is_new_volume:
            self.generation, self.restored_at, self.replaced = self.generation + 1, None, None
        self.rows = rows
        self.periods.append(Period(rows, self.generation, began))

    def restore(self, rows: Rows, began: float) -> None:
        self.replaced, self.restored_at = self.rows, self.restored_at or began
        self.change(rows, began)

    def at(self, instant: float) -> list[Period]:
        return [it for it in self.periods if it.since - CLOCK_TOLERANCE_SECONDS <= instant <= it.until]

    def release(self, code: int, takes_snapshot: bool) -> None:
        if self.releases:
            self.releases[-1].saved = self.rows if takes_snapshot else None
        self.releases.append(Release(code))
        self.has_failed = False

    def fail(self, takes_snapshot: bool) -> None:
        self.releases[-1].saved, self.has_failed = self.rows if takes_snapshot else None, True

    def after_rollback(self, with_data: bool) -> World | None:
        """Returns the only result that a rollback may report as a success, if there is one."""
        earlier = self.releases if self.has_failed else self.releases[:-1]
        if not earlier or (with_data and earlier[-1].saved is None):
            return None
        return World(earlier[-1].code, earlier[-1].saved if with_data else self.rows)

    def roll_back(self) -> None:
        if not self.has_failed:
            self.releases.pop()
        self.has_failed = False

    def is_ambiguous(self, backups: list[float]) -> bool:
        """Returns whether the newest backup is of a recreated volume, its predecessor has one too, and nobody has chosen since."""
        generations = [{it.generation for it in self.at(instant)} for instant in backups]
        is_settled = self.restored_at is not None and backups[-1] > self.restored_at
        return generations[-1] == {self.generation} and any(self.generation not in it for it in generations) and not is_settled
