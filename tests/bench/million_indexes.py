"""Runs a member's large array on a host with a 2 GB disk, beside another team's database. Run it as root."""

import argparse
import os
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from batch import SLOTS
from daemons import wait
from data_loss.projects import small_disk
from managed import Hosts
from tenants.site import Site

DISK_MB = 2048
# Each row is a new file, which needs an inode, and is synced. A failure ends the database.
DATABASE = "set -e; n=0; while :; do n=$((n + 1)); echo $n | dd of=/data/row-$n conv=fsync 2> /dev/null; sleep 1; done"


def used(path: Path) -> tuple[int, int]:
    """Returns the megabytes and the inodes in use."""
    disk = os.statvfs(path)
    return (disk.f_blocks - disk.f_bfree) * disk.f_frsize >> 20, disk.f_files - disk.f_ffree


def measure(site: Site, count: int) -> None:
    work_dir = site.host.work_dir
    site.ann.run("service", "run", "zebra/db", "--image=plain", "--cpus=0.1", "--volume=data:/data=64", "--", DATABASE)
    [volume] = wait("the database", lambda: [row.parent for row in work_dir.glob("agent/volumes/roles/zebra/**/row-1")])
    before = peak = used(work_dir)
    needs, began = ["--cpus", str(7 / SLOTS), "--mem", "32"], time.monotonic()
    site.bob.run("job", "run", "blog.sweep", "--detach", "--image=plain", f"--count={count}", "--retries=0", *needs, "--", "true")
    while not (run := site.bob.workloads("GET", "runs/blog.sweep/1"))["endedAt"]:
        time.sleep(5)
        peak = tuple(map(max, peak, used(work_dir)))
    seconds, rows = time.monotonic() - began, len(list(volume.glob("row-*")))
    print(f"{run['succeeded']} of {count} indexes succeeded in {seconds:.0f} s; the database wrote {rows} rows")
    print(f"of {DISK_MB} MB and {os.statvfs(work_dir).f_files} inodes, {before} were used before, and at most {peak}")
    assert run["succeeded"] == count and not site.healthy("zebra/db").get("lastFailure"), run


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath)
    parser.add_argument("--count", type=int, default=1_000_000)
    arguments = parser.parse_args()
    with Hosts(arguments.mesolith, 1) as hosts, small_disk(hosts.all[0], DISK_MB):
        measure(Site(arguments.mesolith, hosts), arguments.count)


if __name__ == "__main__":
    main()
