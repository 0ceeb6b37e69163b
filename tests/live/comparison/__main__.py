"""The first process of the scenario's namespaces: python -m comparison MESOLITH DIRECTORY SEED..."""

import hashlib
import json
import os
import signal
import sys
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from contained import private_hosts

from comparison import candidate, image, intended
from comparison.generate import sequence
from comparison.play import Side
from comparison.probes import Server
from comparison.reference import Reference, write_atomically

CONCURRENT_SEQUENCES = 6


def results_directory(cache: Path, mesolith: str) -> Path:
    """Returns the directory with the sequences that have matched with this binary and this harness."""
    digest = hashlib.sha256()
    for path in [Path(mesolith), *sorted(Path(__file__).parent.glob("*.py"))]:
        with path.open("rb") as file:
            digest.update(hashlib.file_digest(file, "sha256").digest())
    directory = cache / f"matches-{digest.hexdigest()[:16]}"
    directory.mkdir(exist_ok=True)
    return directory


def run_seed(seed: int, reference: Reference, side: Side | None, results: Path) -> list[str] | None:
    """Returns the subjects of the intended differences, or None after reporting any other. Without `side`, it only records."""
    steps = sequence(seed)
    result = results / reference.path(steps).name
    if result.exists():
        return json.loads(result.read_text())
    try:
        expected = reference.observations(steps)
        if not side:
            return []
        report, subjects = candidate.compare(side, steps, expected)
    except (AssertionError, OSError):
        report = traceback.format_exc().splitlines()
    if report:
        print("\n  ".join([f"seed {seed}", *report]), flush=True)
        return None
    write_atomically(result, sorted(subjects))
    print(f"  seed {seed} matches", flush=True)
    return sorted(subjects)


def main(mesolith: str, directory: Path, seeds: list[int]) -> None:
    intended.check_manual()
    # Daemons that a shell starts in the background ignore it. Their containers must not.
    signal.signal(signal.SIGQUIT, signal.SIG_IGN)
    cache = Path(os.environ.get("COMPARISON_CACHE", directory))
    with private_hosts(mesolith, directory, 2) as hosts, ThreadPoolExecutor(CONCURRENT_SEQUENCES) as pool:
        image.save_all(hosts.registry)
        server = Server()
        reference = Reference(hosts, server, cache)
        if not all(reference.path(sequence(seed)).exists() for seed in seeds):
            reference.start(directory)
        side = None if os.environ.get("COMPARISON_ONLY_DOCKER") else candidate.start_cluster(hosts, server)
        results = results_directory(cache, mesolith) if "COMPARISON_CACHE" in os.environ else hosts.directory
        # Docker waits where the cluster computes, so their sequences overlap.
        subjects = dict(zip(seeds, pool.map(lambda seed: run_seed(seed, reference, side, results), seeds), strict=True))
        failed = [seed for seed, it in subjects.items() if it is None]
        allowed = Counter(subject for it in subjects.values() for subject in it or [])
        outcome = f"match; with intended differences: {dict(allowed)}" if side else "are recorded, and none was compared"
        print(f"  {len(seeds) - len(failed)} of {len(seeds)} sequences {outcome}")
        assert not failed, f"unlisted differences or errors: COMPARISON_SEEDS={','.join(map(str, failed))}"


main(sys.argv[1], Path(sys.argv[2]), list(dict.fromkeys(map(int, sys.argv[3:]))))
