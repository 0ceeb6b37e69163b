"""A stalled first backup is reported, a killed deletion leaves no lock, and a restore fails if its service still waits."""

import json
import os
import signal
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from time import sleep

from cluster import is_running, kill
from daemons import require, wait
from data_loss.gate import Gate
from managed import Hosts

from .backups import Shop, start_cluster

INTERVAL = 60
TIMEOUT = 4 * INTERVAL


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 2) as hosts:
        gate, repository = Gate(hosts), hosts.directory / "repository"
        shop, master = start_cluster(hosts), hosts.all[0]
        hosts.cli("agent", "deactivate", master.name)
        shop.up(command=["sleep", "1000000"])
        hosts.cli("agent", "reactivate", master.name)
        check_stalled_first_backup(hosts, gate, repository)
        check_killed_deletion(hosts, gate, repository / "volumes")
        hosts.cli("backup", "enable", repository, "--every=1days", "--keep=1days")
        shop.run("backup", "now", "team/shop")
        check_waiting_service(shop)


def check_stalled_first_backup(hosts: Hosts, gate: Gate, repository: Path) -> None:
    def overdue() -> set[str]:
        return {found["object"] for found in json.loads(hosts.cli("conditions", "--json")) if found["code"] == "backup-overdue"}

    with gate.closed(" backup --force"):
        hosts.cli("backup", "enable", repository, "--every=1mins", "--keep=1mins")
        assert not overdue()
        sleep(2 * INTERVAL)
        names = wait("the condition", overdue, TIMEOUT)
        status = hosts.cli("backup", "status", "--json", check=False)
        assert status.returncode == 1
        assert names == {subject["name"] for subject in json.loads(status.stdout)["subjects"] if subject["isOverdue"]}


def check_killed_deletion(hosts: Hosts, gate: Gate, repository: Path) -> None:
    """No backup or deletion runs after a kill, because on this host either would remove the lock itself."""
    master, obstacle = hosts.all[0], repository / "snapshots" / ("0" * 64)

    def locks() -> list[Path]:
        return list(repository.glob("locks/" + "?" * 64))

    def start_deletion() -> int:
        """Returns the pid of a restic that has its lock, and is blocked by a named pipe."""
        # A repeated deletion has nothing to prune, so it does not open the pipe.
        for _ in range(8):
            [held] = wait("the deletion", gate.held, TIMEOUT)
            if f"RESTIC_REPOSITORY={repository}" not in Path(f"/proc/{held.stem}/environ").read_text():
                held.unlink()
                continue
            os.mkfifo(obstacle)
            held.unlink()
            if is_blocked(int(held.stem)):
                return int(held.stem)
            obstacle.unlink()
        raise AssertionError("no deletion has kept its lock")

    def is_blocked(pid: int) -> bool:
        def opens_pipe() -> bool:
            with suppress(OSError):
                pipes.callback(os.close, os.open(obstacle, os.O_WRONLY | os.O_NONBLOCK))
                return True
            return False

        wait("restic to block or exit", lambda: not is_running(pid) or locks() and opens_pipe())
        return is_running(pid)

    with ExitStack() as pipes, gate.closed(" forget "):
        start_deletion()
        master.kill_master()
        master.stop(signal.SIGKILL)
        wait("restic to release its lock", lambda: not locks())
        obstacle.unlink()
        master.start()
        restic, daemon = start_deletion(), master.daemon("master")
        assert daemon
        # As in a power failure, neither process can clean up.
        os.kill(daemon, signal.SIGSTOP)
        kill(restic)
        kill(daemon)
        master.stop(signal.SIGKILL)
        # This process inherits orphans, and restic counts a zombie as alive.
        os.waitpid(restic, 0)
        obstacle.unlink()
        assert locks()
    with gate.closed(r" forget \| backup "):
        master.start()
        wait("the restarted master to remove the lock", lambda: not locks())


def check_waiting_service(shop: Shop) -> None:
    """The anonymous volume was empty at the lost host's last report, so it has no backup."""
    lost = shop.host()
    lost.stop(signal.SIGKILL)
    wait("the disconnection", lambda: not shop.hosts.nodes()[lost.name]["agent"])
    sleep(10)
    assert "a restore cannot start /team/shop/db" in shop.compose("restore", status=1)
