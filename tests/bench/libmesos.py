"""Measures the time from kill -9 of the leader to the next offer for a Java scheduler on libmesos.so."""

import argparse
import statistics
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from jvm import NEW_JAR, java, published_cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="path of the binary; libmesos.so must be in the same directory")
    parser.add_argument("--kills", type=int, default=11, help="number of leader kills for each kind of master string")
    arguments = parser.parse_args()
    with published_cluster(str(arguments.mesolith.resolve())) as faults:
        for kind, master in (("zk://", faults.zookeeper.url()), ("a master list", ",".join(faults.cluster.addresses()))):
            lines = faults.run(*java(NEW_JAR), "FailoverBenchmark", master, str(arguments.kills)).splitlines()
            seconds = [int(line.split()[1]) / 1e9 for line in lines if line.startswith("sample ")]
            median = statistics.median(seconds)
            print(f"leader kill to next offer on {kind}: p50 {median:.3f} s, max {max(seconds):.3f} s, {len(seconds)} kills")


if __name__ == "__main__":
    main()
