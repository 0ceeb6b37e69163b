"""Derives a sequence of commands from a seed."""

import random
from dataclasses import dataclass

# An expiry takes minutes, because the shortest retention is one.
WEIGHTS = {"up": 6, "fail": 4, "scale": 2, "down": 2, "recreate": 2, "backup": 5, "expire": 1, "restore": 5, "undo": 2, "file": 1,
           "rollback": 6, "drain": 2, "relocate": 2, "lose": 2, "refuse": 2, "race": 3, "reboot": 2, "cut": 1, "revert": 1, "retire": 1}
FAILOVER_WEIGHTS = {"lose": 1, "shut_down": 1, "cut": 1, "successor_fails": 1, "backups_fail": 1}
# The ways to define a service with data, apart from the project's named volumes.
FORMATS = ("run", "marathon", "anonymous", "image")
# A follower is a client that has submitted its operation.
VICTIMS = ("client", "follower", "follower", "master", "agent")
STEPS = (5, 9)
INTERRUPTED_SHARE = 0.4
UI_SHARE = 0.4
# Every such seed has a database with `failover`.
FAILOVER_PERIOD = 10


@dataclass(frozen=True)
class Step:
    kind: str
    # A snapshot before a release, a rollback with data, or a restore of an earlier backup than the newest.
    with_data: bool = False
    # Selects among the backups, the numbers of replicas, or the ways to undo a failed release.
    choice: int = 0
    # The process that is killed, and when, as a share of the command's usual duration.
    victim: str | None = None
    moment: float = 0
    # Whether it sends the requests of the web UI, if that has the command.
    uses_ui: bool = False

    @property
    def is_disturbed(self) -> bool:
        """Returns whether its fault may change its outcome."""
        return self.victim not in (None, "follower")


def formats(seed: int) -> list[str]:
    return [FORMATS[seed % len(FORMATS)]]


def has_failover(seed: int) -> bool:
    return seed % FAILOVER_PERIOD == 0


def sequence(seed: int) -> list[Step]:
    rng = random.Random(seed)
    if has_failover(seed):
        return [Step(kind) for kind in rng.choices(list(FAILOVER_WEIGHTS), list(FAILOVER_WEIGHTS.values()), k=2)]

    def draw(kind: str) -> Step:
        victim = rng.choice(VICTIMS) if rng.random() < INTERRUPTED_SHARE else None
        return Step(kind, rng.random() < 0.6, rng.randrange(1000), victim, round(rng.random(), 2), not victim and rng.random() < UI_SHARE)

    return [draw(kind) for kind in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(*STEPS))]


# Together, these have every victim, and every kind but the expiry and the slow faults of hosts.
SAMPLES = [
    [
        Step("up", True, uses_ui=True),
        Step("scale", choice=1),
        Step("rollback", True, uses_ui=True),
        Step("fail", True),
        Step("rollback", True, victim="client", moment=0.5),
        Step("race"),
    ],
    [Step("backup"), Step("recreate", uses_ui=True), Step("backup"), Step("restore", victim="follower"), Step("undo"), Step("relocate"),
     Step("file"), Step("down", victim="follower"), Step("sabotage")],
    [Step("backup", victim="master", moment=0.3), Step("drain", victim="agent", moment=0.4), Step("lose"), Step("refuse"), Step("reboot")],
]
