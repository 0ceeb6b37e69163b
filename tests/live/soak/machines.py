"""Gives each host a disk that can be filled, and a mount namespace that a power failure takes with it."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from cluster import descendants, is_running, kill, remove_cgroups, thaw
from daemons import wait
from managed import Host, Hosts, ip

DISK_BYTES = 16 << 30


@contextlib.contextmanager
def own_disks(hosts: Hosts) -> Iterator[None]:
    """The disks are in memory, and outlast reboots."""
    with contextlib.ExitStack() as stack:
        for host in hosts:
            host.work_dir.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=755", "tmpfs", host.work_dir], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", host.work_dir], check=True)
            stack.callback(keep_journal, host)
            host.assign_boot_id()
        stack.callback(hosts.kill_all)
        yield


def keep_journal(host: Host) -> None:
    """Copies the journal beside the logs, which a failure keeps."""
    if (host.work_dir / "master").exists():
        shutil.copytree(host.work_dir / "master", host.work_dir.with_suffix(".journal"))


def resize_disk(host: Host, size: int) -> bool:
    """Fails if the disk already has more."""
    return subprocess.run(["mount", "-o", f"remount,size={size}", host.work_dir], check=False, capture_output=True).returncode == 0


def cgroup_root(host: Host) -> str:
    return host.environment()["MESOLITH_CGROUPS_ROOT"]


def power_off(host: Host) -> None:
    """Kills everything on the host without a packet, and deletes its kernel's state."""
    network, root = os.readlink(host.netns), cgroup_root(host)

    def is_own(pid: int) -> bool:
        with contextlib.suppress(OSError):
            return os.readlink(f"/proc/{pid}/ns/net") == network or root in Path(f"/proc/{pid}/cgroup").read_text()
        return False

    def is_off() -> bool:
        pids = [it for it in descendants() if is_running(it) and is_own(it)]
        # No process may see another die.
        for number in signal.SIGSTOP, signal.SIGKILL:
            for pid in pids:
                kill(pid, number)
        thaw(root)
        return not pids

    ip(f"link delete {host.name}")
    wait(f"the processes of {host.name} to die", is_off)
    host.process.wait()
    host.process = None
    remove_cgroups(root)
    shutil.rmtree((host.work_dir / "run").resolve())


def power_on(host: Host) -> None:
    host.connect()
    host.assign_boot_id()
    host.start(detach=True)
