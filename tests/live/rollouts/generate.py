"""Generates a service's shape and its releases from a seed."""

import random
from dataclasses import dataclass, replace

# A broken release exits before it answers, and a crashing one soon afterwards.
BEHAVIORS = ("good", "slow", "broken", "crashing", "hanging")
PORTS = (8000, 8080, 9000)
# Long enough for a container to start, and to write its log, on a loaded machine.
DEADLINE_SECONDS = 20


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
    # The name of its service. Another one than before is a rename, unless the service `is_added` beside the one that serves.
    name: str = "web"
    is_added: bool = False

    @property
    def is_good(self) -> bool:
        return self.behavior in ("good", "slow")


WRITER = Shape(order="stop-first", has_data=True)
SHAPES = [Shape(), Shape(2), Shape(3), Shape(2, is_rolling=True), Shape(order="stop-first"), Shape(2, "stop-first"), WRITER]
# One release of each kind.
SAMPLES = [(shape, [Release(1), release]) for shape, release in [
    (Shape(2), Release(2, "slow", 8080)),
    (Shape(3), Release(2, "crashing")),
    (Shape(), Release(2, "hanging", 8080, deadline=5)),
    (Shape(), Release(2, "broken", 8080, is_checked=True)),
    (Shape(order="stop-first"), Release(2, "crashing")),
    (WRITER, Release(2, "broken")),
    (Shape(), Release(2, name="app")),
    (Shape(), Release(2, "crashing", name="app")),
    (Shape(order="stop-first"), Release(2, "broken", name="app")),
]] + [(Shape(), [Release(1, "crashing")]), (Shape(), [Release(1), *2 * [Release(2, "hanging", deadline=5)]])]


def as_new(release: Release) -> Release:
    """Adapts a release to a service that replaces none. A port that it never opens would only earn a warning."""
    if release.incident == "overlaps":
        release = replace(release, incident=None)
    return replace(release, is_checked=True, deadline=DEADLINE_SECONDS) if release.behavior == "hanging" else release


def releases(rng: random.Random, behaviors: list[str]) -> list[Release]:
    """Returns first deployments until one works, and then a release for each behavior."""
    result, name = [], "web"

    def draw(behavior: str, may_overlap: bool = False) -> Release:
        port = result[-1].port if result and rng.random() < 0.5 else rng.choice(PORTS)
        incident = rng.choice([None, None, None, "killed", "failover", *2 * ["overlaps" if may_overlap else None]])
        deadline = DEADLINE_SECONDS if behavior == "hanging" and rng.random() < 0.96 else None
        return Release(len(result) + 1, behavior, port, rng.random() < 0.33, incident, round(rng.uniform(0, 6), 1), deadline, name)

    if rng.random() < 0.25:
        result.append(as_new(draw(rng.choice(BEHAVIORS[2:]))))
    result.append(draw(rng.choice(BEHAVIORS[:2])))
    for position, behavior in enumerate(behaviors, 1):
        change = rng.choices(["updated", "renamed", "added"], [6, 2.5, 1.5])[0]
        if change == "renamed":
            name = f"web{position}"
        release = draw(behavior, position < len(behaviors))
        if change == "added" and result[-1].incident != "overlaps":
            release = replace(as_new(release), name=f"added{position}", is_added=True)
        result.append(release)
    return result


def sequence(seed: int) -> tuple[Shape, list[Release]]:
    rng = random.Random(seed)
    return rng.choice(SHAPES), releases(rng, rng.choices(BEHAVIORS, k=2))
