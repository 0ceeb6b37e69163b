"""Compares snapshots, backups, restores and moves of PostgreSQL under pgbench with the bare tools. Run it as root."""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from daemons import wait
from data_loss.site import Site, hosts_with, on, reflinks
from managed import Host

MEGABYTES_PER_SCALE = 15
COMMAND_TIMEOUT = Site.timeout = 1800
DB = {"image": "postgres", "volumes": ["data:/var/lib/postgresql/data"], "stop_grace_period": "120s"}
LOAD = {"image": "postgres", "stop_grace_period": "0s"}
LOAD |= {"environment": {"PGHOST": "db", "PGUSER": "postgres", "PGDATABASE": "shop", "PGCONNECT_TIMEOUT": "2"}}
LOAD |= {"command": ["sh", "-c", "while :; do pgbench -n -c 4 -R 200 -T 86400 >/dev/null 2>&1; sleep 0.1; done"]}
VOLUME = "/team/shop/data"
# The flags of Proxmox's suspend mode, and the comparison of nanoseconds that correct copies need.
RSYNC = ["rsync", "-aHAXS", "--numeric-ids", "--delete", "--whole-file", "--inplace", "--modify-window=-1"]
VANISHED = 24


def timed(work: Callable[[], Any]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def report(title: str, own: float, peer: str, other: float) -> None:
    print(f"{title}: {own:.2f} s; {own / other:.2f} times the {other:.2f} s of {peer} (load {os.getloadavg()[0]:.1f})", flush=True)


class Bench:
    def __init__(self, site: Site, rounds: int) -> None:
        self.site, self.rounds, self.scratch = site, rounds, site.hosts.directory / "scratch"

    def psql(self, query: str) -> str:
        """Returns nothing while the database is down."""
        words = ["psql", "-h", "127.0.0.1", "-U", "postgres", "-Atc", query, "shop"]
        return self.site.compose("shop", "exec", "db", *words, check=False).stdout.strip()

    def await_commits(self, since: float) -> None:
        query = f"SELECT 1 FROM pgbench_history WHERE extract(epoch FROM mtime) > {since} LIMIT 1"
        wait("commits", lambda: time.sleep(2) or self.psql(query), COMMAND_TIMEOUT)

    def downtime(self, work: Callable[[], Any]) -> float:
        """Returns the longest time without a commit."""
        self.await_commits(began := time.time())
        work()
        self.await_commits(time.time())
        gaps = f"SELECT mtime - lag(mtime) OVER (ORDER BY mtime) AS gap FROM pgbench_history WHERE extract(epoch FROM mtime) > {began}"
        return float(self.psql(f"SELECT extract(epoch FROM max(gap)) FROM ({gaps}) AS gaps"))

    def directory(self) -> Path:
        [file] = self.site.owner(VOLUME).work_dir.glob("agent/volumes/roles/*/*#data#*/PG_VERSION")
        return file.parent

    def pause(self) -> float:
        self.site.back_up("team/shop")
        return int(re.findall(r"pause_ms\W+(\d+)", self.site.owner(VOLUME).log())[-1]) / 1000

    def scripted_pause(self) -> float:
        source = self.directory()
        file, frozen, thawed = freezer(postmaster(source))
        subprocess.run(["sync", "--file-system", source], check=True)
        assert subprocess.run([*RSYNC, f"{source}/", self.scratch], check=False).returncode in (0, VANISHED)
        began = time.monotonic()
        try:
            file.write_text(frozen)
            subprocess.run([*RSYNC, f"{source}/", self.scratch], check=True)
        finally:
            file.write_text(thawed)
        seconds = time.monotonic() - began
        shutil.rmtree(self.scratch)
        return seconds

    def compare_pauses(self) -> None:
        own, other = map(statistics.median, zip(*[(self.pause(), self.scripted_pause()) for _ in range(self.rounds)], strict=True))
        report("pause", own, "scripted rsync", other)

    def restic(self, *words: Any) -> None:
        environment = os.environ | {"RESTIC_PASSWORD": "bench", "RESTIC_REPOSITORY": str(self.scratch / "repository")}
        result = subprocess.run(["restic", "--quiet", "--cache-dir", self.scratch / "cache", *words], env=environment, check=False)
        # Status 3 reports files that have vanished.
        assert result.returncode in (0, 3)

    def enable_backups(self) -> None:
        """Waits for the scheduled backups and the verification, which would disturb the measurements."""

        def is_idle() -> bool:
            return time.sleep(1) or all(it["lastMs"] and not it["progress"] for it in self.site.status()["subjects"])

        self.site.admin("backup", "enable", self.site.hosts.directory / "repository")
        wait("the first backups", is_idle, COMMAND_TIMEOUT)

    def compare_backups(self, kind: str) -> None:
        """Both sides start with an empty repository."""
        for name in "data/*", "index", "snapshots":
            for file in self.site.hosts.directory.glob(f"repository/volumes/{name}/*"):
                file.unlink()
        self.restic("init")
        source = self.directory()
        os.sync()
        other = timed(lambda: self.restic("backup", source))
        report(f"backup {kind}", timed(lambda: self.site.member("backup", "now", "team/shop")), "restic", other)

    def compare_restores(self) -> None:
        """Both sides end when the data is durable."""
        os.sync()
        other = timed(lambda: (self.restic("restore", "latest", "--target", self.scratch / "restored"), os.sync()))
        shutil.rmtree(self.scratch)
        report("restore", timed(lambda: self.site.compose("shop", "restore")), "restic", other)
        self.await_commits(time.time())
        self.delete_replaced()

    def delete_replaced(self) -> None:
        for replaced in self.site.hosts.directory.glob("host*/agent/volumes/.replaced/*"):
            shutil.rmtree(replaced)

    def export_and_import(self) -> None:
        self.site.compose("shop", "stop", "db")
        self.site.admin("service", "export-volume", "team/shop", self.scratch, "--volume=data")
        self.site.admin("service", "import-volume", "team/shop", self.scratch, "--volume=data", "--replace")
        self.site.compose("shop", "start", "db")
        self.scratch.unlink()

    def move_to(self, target: Host) -> float:
        source = self.site.owner(VOLUME)
        self.site.admin("agent", "reactivate", target.name)
        seconds = self.downtime(lambda: self.site.admin("node", "drain", source.name, "--wait"))
        self.delete_replaced()
        return seconds


def postmaster(directory: Path) -> int:
    """Returns a process of the database, all of which work in its directory."""

    def is_inside(process: Path) -> bool:
        try:
            return (process / "cwd").samefile(directory) and (process / "comm").read_text() == "postgres\n"
        except OSError:
            return False

    return next(int(it.name) for it in Path("/proc").glob("[0-9]*") if is_inside(it))


def freezer(pid: int) -> tuple[Path, str, str]:
    """Returns the file that freezes the cgroup of a process, with its values for freezing and for thawing."""
    groups = dict(line.split(":", 2)[1:] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    group = groups.get("freezer") or groups[""]
    assert "mesolith-live-" in group, group
    if "freezer" in groups:
        return Path(f"/sys/fs/cgroup/freezer{group}/freezer.state"), "FROZEN", "THAWED"
    return Path(f"/sys/fs/cgroup{group}/cgroup.freeze"), "1", "0"


def peak_megabytes(site: Site) -> list[int]:
    statuses = [Path(f"/proc/{it.daemon('agent')}/status").read_text() for it in site.members]
    return [int(re.search(r"VmHWM:\s+(\d+)", it)[1]) >> 10 for it in statuses]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--megabytes", type=int, default=1024, help="the size of the tables; the disk needs five times as much")
    parser.add_argument("--rounds", type=int, default=3, help="the number of pauses of each kind")
    arguments = parser.parse_args()
    with hosts_with(str(arguments.mesolith.resolve()), 3, "postgres") as hosts, reflinks(hosts.all[0], 40 + arguments.megabytes // 200):
        (xfs, first, second), site = hosts, Site(hosts, hosts.all)
        bench, scale = Bench(site, arguments.rounds), max(1, arguments.megabytes // MEGABYTES_PER_SCALE)
        # Every host has the image before the measurements.
        site.up("pull", {it.name: LOAD | {"command": "sleep 86400"} | on(it, scratch=True) for it in hosts}, [])
        site.compose("pull", "down")
        site.up("shop", {"load": LOAD | on(xfs, scratch=True)}, [])
        for host in (xfs, second):
            site.admin("agent", "deactivate", host.name)
        site.up("shop", {"load": LOAD | on(xfs, scratch=True), "db": DB}, ["data"])
        wait("the database", lambda: bench.psql("SELECT 1"))
        bench.enable_backups()
        site.compose("shop", "exec", "db", "pgbench", "-U", "postgres", "-q", "-i", "-I", "dtGvp", "-s", str(scale), "shop")
        bench.psql("CHECKPOINT")
        bench.await_commits(time.time())
        size = subprocess.check_output(["du", "-sm", bench.directory()], text=True).split()[0]
        print(f"{size} MB with the log, on {first.name}; the agents' peak memory is {peak_megabytes(site)} MB", flush=True)
        bench.compare_backups("without reflinks")
        bench.compare_restores()
        bench.compare_pauses()
        report("downtime of a move", bench.move_to(second), "export and import", bench.downtime(bench.export_and_import))
        bench.move_to(xfs)
        bench.compare_backups("with reflinks")
        print(f"pause with reflinks: {statistics.median(bench.pause() for _ in range(arguments.rounds)):.2f} s", flush=True)
        print(f"the agents' peak memory is {peak_megabytes(site)} MB")


if __name__ == "__main__":
    main()
