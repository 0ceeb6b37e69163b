"""The first process of the scenario's namespaces: python -m operations MESOLITH DIRECTORY [SEED...]"""

import sys
import time
import traceback
from collections import Counter
from pathlib import Path

from contained import private_hosts
from rollouts.programs import save_images

from operations import failover, generate, incidents
from operations.site import Site


def main(mesolith: str, directory: Path, seeds: list[int]) -> None:
    sequences = {seed: generate.sequence(seed) for seed in seeds} or dict(enumerate(generate.SAMPLES))
    with private_hosts(mesolith, directory, 3) as hosts:
        save_images(hosts.registry, False)
        has_failover = any(map(generate.has_failover, seeds))
        site, failed, counts = Site(hosts, has_failover), [], Counter()
        # A drain, a lost host and the repository concern the whole cluster, so one sequence runs at a time.
        for number, steps in sequences.items():
            project, began = (failover if has_failover else incidents).Sequence(site, number), time.monotonic()
            try:
                project.play(steps)
                print(f"  {project.name} passes in {time.monotonic() - began:.0f} s: {dict(project.counts)}", flush=True)
            except Exception:  # noqa: BLE001 (one sequence must not end the others)
                print(project.directory, *steps, traceback.format_exc(limit=-3), sep="\n  ", flush=True)
                failed.append(project.name)
            counts += project.counts
            project.remove()
        print(f"  {len(sequences) - len(failed)} of {len(sequences)} sequences pass: {dict(sorted(counts.items()))}")
        assert not failed, failed


main(sys.argv[1], Path(sys.argv[2]), list(map(int, sys.argv[3:])))
