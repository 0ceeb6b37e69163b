"""Measures the time from a power cut until PostgreSQL serves on another host, beside a restore with bare restic. Run it as root."""

import argparse
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import wait
from data_loss.failover import Database, avoiding
from data_loss.keys import passwords
from data_loss.site import Site, hosts_with
from soak.machines import power_off

MEGABYTES_PER_SCALE = 15
ROWS_PER_SCALE = 100_000
ALLOWANCE_SECONDS = 40
Site.timeout = 1800


def bare_restore(repository: Path, key: str, target: Path) -> float:
    """Returns the time until the latest snapshot is durable, without a cache, as on the successor."""
    environment = os.environ | {"RESTIC_PASSWORD": passwords(key)["volumes"], "RESTIC_REPOSITORY": str(repository / "volumes")}
    os.sync()
    began = time.monotonic()
    subprocess.run(["restic", "--quiet", "--no-cache", "--no-lock", "restore", "latest", "--target", target], env=environment, check=True)
    os.sync()
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--megabytes", type=int, default=1024, help="the size of the tables; the disk needs eight times as much")
    arguments = parser.parse_args()
    with hosts_with(str(arguments.mesolith.resolve()), 3, "postgres") as hosts:
        site, scale = Site(hosts, hosts.all, masters=3), max(1, arguments.megabytes // MEGABYTES_PER_SCALE)
        database, repository, scratch = Database(site, max_loss="2h"), hosts.directory / "repository", hosts.directory / "scratch"
        key = site.admin("backup", "enable", repository)
        database.up()
        lost = database.holder()
        client = next(it for it in hosts if it is not lost)
        wait("the database", lambda: database.psql("SELECT 1", client))
        site.compose("shop", "exec", "db", "pgbench", "-U", "postgres", "-q", "-i", "-I", "dtGp", "-s", str(scale), "shop")
        database.psql("CHECKPOINT", client)
        site.member("backup", "now", "team/shop")
        database.await_protection()
        bare = bare_restore(repository, key, scratch)
        size = subprocess.check_output(["du", "-sm", scratch], text=True).split()[0]
        shutil.rmtree(scratch)
        os.sync()
        role = "the leader's" if hosts.leader() is lost else "a follower's"
        began = time.monotonic()
        power_off(lost)
        with avoiding(site, lost):
            wait("the successor", lambda: time.sleep(0.2) or database.writers(), site.timeout)
            wait("a commit", lambda: database.psql("UPDATE pgbench_branches SET bbalance = 1 WHERE bid = 1", client), site.timeout)
            seconds = time.monotonic() - began
            assert database.psql("SELECT count(*) FROM pgbench_accounts", client) == str(scale * ROWS_PER_SCALE)
        print(f"{size} MB with the log, on {role} host (load {os.getloadavg()[0]:.1f})")
        print(f"failover: {seconds:.1f} s; restic alone: {bare:.1f} s; the target is {ALLOWANCE_SECONDS + bare:.1f} s")


if __name__ == "__main__":
    main()
