"""Observes from outside the cluster which containers have each database's volume."""

import contextlib
import os
import re
import threading
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from cluster import descendants, is_running

PROGRAMS = ("postgres\n", "mariadbd\n", "python3\n", "etcd\n")
# A volume has the same id on every host.
MOUNT = re.compile(r"/volumes/roles/(\S+) (?:/data|/var/lib/\S+) rw")
SCAN_SECONDS = 0.5


def writers() -> dict[str, dict[str, list[int]]]:
    """Returns the processes by volume and mount namespace."""
    found = defaultdict(lambda: defaultdict(list))
    for pid in descendants():
        with contextlib.suppress(OSError):
            if Path(f"/proc/{pid}/comm").read_text() in PROGRAMS:
                namespace = os.readlink(f"/proc/{pid}/ns/mnt")
                for volume in MOUNT.findall(Path(f"/proc/{pid}/mountinfo").read_text()):
                    found[volume][namespace].append(pid)
    return found


@contextlib.contextmanager
def single_writers(count: int) -> Iterator[None]:
    """Fails unless there are `count` volumes, of which none ever has two containers."""
    stop, seen, overlaps = threading.Event(), set(), set()

    def watch() -> None:
        while not stop.wait(SCAN_SECONDS):
            for volume, containers in writers().items():
                seen.add(volume)
                # One can have followed the other during the scan.
                if sum(any(map(is_running, it)) for it in containers.values()) > 1:
                    overlaps.add(volume)

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield
        assert thread.is_alive() and len(seen) == count, seen
        assert not overlaps, f"two writers: {overlaps}"
    finally:
        stop.set()
        thread.join()
