"""Generates a service's shape and its releases from a seed."""

import random
from dataclasses import dataclass

# A broken release exits before it answers, and a crashing one soon afterwards.
BEHAVIORS = ("good", "slow", "broken", "crashing", "hanging")
PORTS = (8000, 8080, 9000)


@dataclass(frozen=True)
class Shape:
    replicas: int = 1
    order: str = "start-first"
    has_data: bool = False
    is_rolling: bool = False

    @property
    def has_gaps(self) -> bool:
        return self.replicas == 1 and self.order == "stop-first"


@dataclass(frozen=True)
class Release:
    number: int
    behavior: str = "good"
    port: int = PORTS[0]
    is_checked: bool = False
    # What happens `after` some seconds: the client is "killed", the next release "overlaps", or a "failover".
    incident: str | None = None
    after: float = 0
    # Only a hanging release has one, and some of those wait for the default limit.
    deadline: int | None = None

    @property
    def is_good(self) -> bool:
        return self.behavior in ("good", "slow")


WRITER = Shape(order="stop-first", has_data=True)
SHAPES = [Shape(), Shape(2), Shape(3), Shape(2, is_rolling=True), Shape(order="stop-first"), Shape(2, "stop-first"), WRITER]
# One update of each kind.
SAMPLES = [(shape, [Release(1), release]) for shape, release in [
    (Shape(2), Release(2, "slow", 8080)),
    (Shape(3), Release(2, "crashing")),
    (Shape(), Release(2, "hanging", 8080, deadline=5)),
    (Shape(), Release(2, "broken", 8080, is_checked=True)),
    (Shape(order="stop-first"), Release(2, "crashing")),
    (WRITER, Release(2, "broken")),
]]


def releases(rng: random.Random, behaviors: list[str]) -> list[Release]:
    """Returns a first release that works, and then one for each behavior."""
    result = [Release(1, rng.choice(BEHAVIORS[:2]), is_checked=rng.random() < 0.33)]
    for number, behavior in enumerate(behaviors, 2):
        port = rng.choice(PORTS) if rng.random() < 0.5 else result[-1].port
        incident = rng.choice([None, None, None, "killed", "failover", "overlaps" if number <= len(behaviors) else None])
        deadline = 10 if behavior == "hanging" and rng.random() < 0.96 else None
        result.append(Release(number, behavior, port, rng.random() < 0.33, incident, round(rng.uniform(0, 6), 1), deadline))
    return result


def sequence(seed: int) -> tuple[Shape, list[Release]]:
    rng = random.Random(seed)
    return rng.choice(SHAPES), releases(rng, rng.choices(BEHAVIORS, k=2))
