"""The first process of the scenario's namespaces: python -m comparison MESOLITH DIRECTORY SEED..."""

import os
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from contained import private_hosts

from comparison import candidate, image, intended
from comparison.generate import sequence
from comparison.probes import Server
from comparison.reference import Reference

CONCURRENT_SEQUENCES = 6


def main(mesolith: str, directory: Path, seeds: list[int]) -> None:
    intended.check_manual()
    with private_hosts(mesolith, directory, 2) as hosts, ThreadPoolExecutor(CONCURRENT_SEQUENCES) as pool:
        image.save_all(hosts.registry)
        server, sequences = Server(), {seed: sequence(seed) for seed in seeds}
        reference = Reference(hosts, server, Path(os.environ.get("COMPARISON_CACHE", directory)))
        if not all(reference.path(steps).exists() for steps in sequences.values()):
            reference.start(directory)
        side = candidate.start_cluster(hosts, server)
        # Docker waits where the cluster computes, so their sequences overlap. An interrupted run has reported what it has done.
        results = pool.map(lambda steps: candidate.compare(side, steps, reference.observations(steps)), sequences.values())
        failed, allowed = [], Counter()
        for seed, (report, subjects) in zip(sequences, results, strict=True):
            allowed.update(subjects)
            if report:
                failed.append(seed)
                print(f"seed {seed}", *report, sep="\n  ", flush=True)
            else:
                print(f"  seed {seed} matches", flush=True)
        print(f"  {len(sequences) - len(failed)} of {len(sequences)} sequences match; with intended differences: {dict(allowed)}")
        assert not failed, f"unlisted differences: COMPARISON_SEEDS={','.join(map(str, failed))}"


main(sys.argv[1], Path(sys.argv[2]), [int(it) for it in sys.argv[3:]])
