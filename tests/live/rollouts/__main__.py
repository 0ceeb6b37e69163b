"""The first process of the scenario's namespaces: python -m rollouts MESOLITH DIRECTORY samples|swarm|applications|seeds [SEED...]"""

import os
import random
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from contained import private_hosts

from rollouts import generate, swarm
from rollouts.generate import BEHAVIORS, Release, Shape
from rollouts.play import DOWN, Project, Team
from rollouts.programs import DJANGO, GITEA, TINY, save_images

CONCURRENT_SEQUENCES = int(os.environ.get("ROLLOUT_JOBS", "10"))
Sequence = tuple[Project, list[Release]]


def sequences(team: Team, mode: str, seeds: list[int]) -> list[Sequence]:
    if mode == "applications":
        result = []
        for seed in seeds:
            rng = random.Random(seed)
            for program, shape in ((DJANGO, Shape(3)), (GITEA, generate.WRITER)):
                behaviors = [*rng.sample(BEHAVIORS, len(BEHAVIORS)), "good"]
                result.append((Project(team, len(result), program, shape), generate.releases(rng, behaviors)))
        return result
    generated = enumerate(generate.SAMPLES) if mode == "samples" else ((seed, generate.sequence(seed)) for seed in seeds)
    return [(Project(team, number, TINY, shape), releases) for number, (shape, releases) in generated]


def passes(sequence: Sequence) -> bool:
    project, releases = sequence
    try:
        project.play(releases)
    except Exception:  # noqa: BLE001 (one sequence must not end the others)
        title = f"{time.strftime('%T')} {project.directory}"
        print(title, project.shape, *releases, traceback.format_exc(limit=-2), sep="\n  ", flush=True)
        project.start("down", *DOWN).wait()
        return False
    print(f"  {time.strftime('%T')} {project.name} passes: {dict(project.counts)}", flush=True)
    return True


def main(mesolith: str, directory: Path, mode: str, seeds: list[int]) -> None:
    with private_hosts(mesolith, directory, 3 if seeds else 1) as hosts:
        save_images(hosts.registry, mode == "applications")
        team = Team(hosts)
        if mode == "swarm":
            swarm.compare(team, directory)
            return
        planned = sequences(team, mode, seeds)
        with ThreadPoolExecutor(2 if mode == "applications" else CONCURRENT_SEQUENCES) as pool:
            results = list(pool.map(passes, planned))
        counts = sum((project.counts for project, _ in planned), Counter(failovers=len(team.failovers)))
        print(f"  {sum(results)} of {len(results)} sequences pass: {dict(sorted(counts.items()))}")
        assert all(results), [project.name for (project, _), has_passed in zip(planned, results, strict=True) if not has_passed]


main(sys.argv[1], Path(sys.argv[2]), sys.argv[3], list(map(int, sys.argv[4:])))
