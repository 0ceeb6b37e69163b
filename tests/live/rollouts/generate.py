"""Generates a service's shape and its releases from a seed."""

import random
from dataclasses import dataclass, replace

# A broken release exits before it answers, and a crashing one soon afterwards. A failing one responds to every request with 500.
BEHAVIORS = ("good", "slow", "broken", "crashing", "hanging", "failing")
# These keep running, so only their deadline ends the release.
LASTING = ("hanging", "failing")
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
    # Only a lasting failure has one, and some of those wait for the default limit.
    deadline: int | None = None
    # The name of its service. Another one than before is a rename, unless the service `is_added` beside the one that serves.
    name: str = "web"
    is_added: bool = False
    # Whether it writes nothing to its volume.
    spares_data: bool = False
    # Whether a second person deploys it with the requests of the web UI.
    uses_ui: bool = False
    # Whether its plan is compared with what happens, after a request that is refused.
    is_reviewed: bool = False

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
    (WRITER, Release(2, "broken", spares_data=True)),
    (WRITER, Release(2, "failing", deadline=15, spares_data=True)),
    (Shape(2), Release(2, "failing", is_checked=True, deadline=10)),
    (Shape(), Release(2, "failing", deadline=10, name="app")),
    # It fails the requests of visitors, and not those of the agent.
    (Shape(), Release(2, "selective")),
    (Shape(), Release(2, name="app")),
    (Shape(), Release(2, "crashing", name="app")),
    (Shape(order="stop-first"), Release(2, "broken", name="app")),
]] + [(Shape(), [Release(1, "crashing")]), (Shape(), [Release(1), *2 * [Release(2, "hanging", deadline=5)]])]
# Its first deployment listens only on 127.0.0.1, where its health check passes.
SAMPLES += [(Shape(), [Release(1, "local", is_checked=True, deadline=10)])]


def as_new(release: Release) -> Release:
    """Adapts a release to a service that replaces none. No version shows that it should respond, and an added one has no route."""
    if release.incident == "overlaps":
        release = replace(release, incident=None)
    if release.behavior not in LASTING:
        return release
    return replace(release, behavior="hanging", is_checked=release.is_checked or release.is_added, deadline=DEADLINE_SECONDS)


def releases(rng: random.Random, behaviors: list[str]) -> list[Release]:
    """Returns first deployments until one works, and then a release for each behavior."""
    result, name = [], "web"

    def draw(behavior: str, may_overlap: bool = False) -> Release:
        port = result[-1].port if result and rng.random() < 0.5 else rng.choice(PORTS)
        incident = rng.choice([None, None, None, "killed", "failover", *2 * ["overlaps" if may_overlap else None]])
        deadline = DEADLINE_SECONDS if behavior in LASTING and rng.random() < 0.96 else None
        return Release(len(result) + 1, behavior, port, rng.random() < 0.33, incident, round(rng.uniform(0, 6), 1), deadline, name,
                       uses_ui=incident is None and rng.random() < 0.5, is_reviewed=True)

    if rng.random() < 0.25:
        result.append(as_new(draw(rng.choice(BEHAVIORS[2:]))))
    result.append(draw(rng.choice(BEHAVIORS[:2])))
    for position, behavior in enumerate(behaviors, 1):
        change = rng.choices(["updated", "renamed", "added"], [6, 2.5, 1.5])[0]
        if change == "renamed":
            name = f"web{position}"
        release = draw(behavior, position < len(behaviors))
        if change == "added" and result[-1].incident != "overlaps":
            release = as_new(replace(release, name=f"added{position}", is_added=True))
        elif not release.incident and result[-1].incident != "overlaps":
            release = replace(release, spares_data=rng.random() < 0.5)
        result.append(release)
    return result


def sequence(seed: int) -> tuple[Shape, list[Release]]:
    rng = random.Random(seed)
    return rng.choice(SHAPES), releases(rng, rng.choices(BEHAVIORS, k=2))
