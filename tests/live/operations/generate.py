"""Derives a sequence of commands from a seed."""

import random
from dataclasses import dataclass

# An expiry takes minutes, because the shortest retention is one.
WEIGHTS = {"up": 6, "fail": 4, "scale": 2, "down": 2, "recreate": 2, "backup": 5, "expire": 1, "restore": 5, "undo": 2, "file": 1,
           "rollback": 6, "drain": 2, "relocate": 2, "lose": 2}
VICTIMS = ("client", "master", "agent")
STEPS = (5, 9)
INTERRUPTED_SHARE = 0.3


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


def sequence(seed: int) -> list[Step]:
    rng = random.Random(seed)
    kinds = rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(*STEPS))
    return [Step(kind, rng.random() < 0.6, rng.randrange(1000), rng.choice(VICTIMS) if rng.random() < INTERRUPTED_SHARE else None,
                 round(rng.random(), 2)) for kind in kinds]


# Together, these have every kind but the expiry, and every victim.
SAMPLES = [
    [
        Step("up", True),
        Step("scale", choice=1),
        Step("rollback", True),
        Step("fail", True),
        Step("rollback", True, victim="client", moment=0.5),
    ],
    [Step("backup"), Step("recreate"), Step("backup"), Step("restore"), Step("undo"), Step("relocate"), Step("file"), Step("down")],
    [Step("backup", victim="master", moment=0.3), Step("drain", victim="agent", moment=0.4), Step("lose")],
]
