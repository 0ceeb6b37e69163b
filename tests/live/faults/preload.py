"""Builds and controls preload.c, which shifts a master's clock, and fails or delays its writes."""

import struct
import subprocess
from pathlib import Path

from cluster import Cluster

# The integers in the file that the library reads.
FAULTS = ("ahead_s", "disk_fails", "sync_ms")


def prepare(cluster: Cluster, name: str) -> list[str]:
    """Returns the prefix of a master's command that loads the library, without a fault."""
    library, faults = cluster.path("preload.so"), cluster.path(f"{name}.faults")
    if not Path(library).exists():
        subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c"), "-ldl"], check=True)
    Path(faults).write_bytes(bytes(8 * len(FAULTS)))
    return ["env", f"LD_PRELOAD={library}", f"FAULTS={faults}"]


def change(cluster: Cluster, name: str, **faults: int) -> None:
    """Sets some of a master's faults, and keeps the others."""
    with open(cluster.path(f"{name}.faults"), "r+b") as file:
        for fault, value in faults.items():
            file.seek(8 * FAULTS.index(fault))
            file.write(struct.pack("q", value))
