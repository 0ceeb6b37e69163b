"""A backup reads and stages only what has changed, pauses no service in vain, and delays no other team."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

from daemons import require, wait
from data_loss.projects import Projects, bytes_read, directory_of, small_disk
from docker_run.images import save_all
from managed import Host, Hosts
from overlay import wait_joined

RESOURCES = "--agent-flag=--resources=cpus:8;mem:8192;disk:1000000"
MB = 1 << 20
# Limits rsync to 100 kB a second while the file `slow` exists.
RSYNC = """#!/bin/sh
case "$*" in *rsync://*) [ -e {directory}/slow ] && exec {program} --bwlimit=100 "$@";; esac
exec {program} "$@"
"""
# Fails the backups of volumes while the file `broken` exists.
RESTIC = """#!/bin/sh
case "$*" in *" backup --"[fp]*) [ -e {directory}/broken ] && echo "broken for the test" >&2 && exit 1;; esac
exec {program} "$@"
"""


def run(mesolith: str, random: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync", **{"mkfs.ext4": "e2fsprogs"})
    with Hosts(mesolith, 3) as hosts, small_disk(hosts.all[1], 300):
        (large, small, other), tools = hosts, hosts.directory / "tools"
        tools.mkdir()
        for name, wrapper in (("rsync", RSYNC), ("restic", RESTIC)):
            (tools / name).write_text(wrapper.format(directory=tools, program=shutil.which(name)))
            (tools / name).chmod(0o755)
        hosts.environment["PATH"] = f"{tools}:{hosts.environment['PATH']}"
        save_all(hosts.registry)
        token = large.init(RESOURCES)[0]
        # By its memory, a move prefers this host.
        small.join(token, RESOURCES.replace("8192", "16384"))
        other.join(token, RESOURCES)
        wait_joined(hosts)
        projects = Projects(hosts)
        projects.enable_backups()
        check_changes(projects, large, random)
        check_full_disk(projects, small, random)
        check_target(projects, other, large, random)
        check_teams(projects, large)
        check_hopeless_pause(projects, large, tools / "slow", random)


def create(projects: Projects, name: str, host: Host, **keys: object) -> Path:
    projects.up(name, {"db": {"volumes": ["data:/d"]} | keys}, data={"x-mesolith": {"host": host.name}})
    return directory_of(projects.hosts, name)


def settle() -> None:
    """Waits until no file counts as recently changed."""
    time.sleep(2.1)


def rewrite(path: Path, content: bytes) -> None:
    """Changes a file without its size or its modification time."""
    before = path.stat()
    with path.open("r+b") as file:
        file.write(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def swap(first: Path, second: Path) -> None:
    spare = first.with_name("spare")
    first.rename(spare)
    second.rename(first)
    spare.rename(second)


def check_changes(projects: Projects, host: Host, random: Random) -> None:
    root = create(projects, "files", host)
    for name in ("a/one", "a/two", "b/one", "b/two", "large"):
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_bytes(random.randbytes(40 * MB if name == "large" else 1000))
        os.utime(root / name, (10**9, 10**9))
    (root / "a/link").hardlink_to(root / "b/two")
    settle()
    projects.run("backup", "now", "files")
    changes: list[Callable[[], object]] = [
        lambda: None,
        lambda: rewrite(root / "a/one", b"first"),
        lambda: rewrite(root / "a/one", b"second"),
        lambda: swap(root / "a", root / "b"),
        lambda: rewrite(root / "b/link", b"third"),
        lambda: ((root / "a").rename(root / "c"), (root / "c/new").write_text("new"), (root / "b/two").chmod(0o600)),
        lambda: ((root / "c/one").unlink(), (root / "c/one").symlink_to("/etc/passwd")),
        lambda: (os.setxattr(root / "b/one", "user.a", b"1"), os.setxattr(root / "b", "user.b", b"2"), os.setxattr(root, "user.c", b"3")),
        lambda: (os.removexattr(root / "b", "user.b"), os.setxattr(root / "b/one", "user.a", b"4"), (root / "b/one").chmod(0o4755)),
        lambda: ((root / "c/one").unlink(), (root / "c/one").mkdir(), (root / "c/one/#*[").write_text("below a former link")),
        lambda: (shutil.rmtree(root / "c"), restart_agent(projects.hosts, host)),
        lambda: None,
    ]
    skeleton = host.work_dir / "agent/volumes/.skeletons" / root.name
    placeholder = (skeleton / "copy/large").stat()
    for change in changes:
        change()
        settle()
        before = bytes_read(host)
        projects.run("backup", "now", "files")
        assert bytes_read(host) - before < 20 * MB, bytes_read(host) - before
        projects.check_latest("files", root)
        # No backup has touched the placeholder of the unchanged file, and none takes space.
        assert (skeleton / "copy/large").stat().st_ctime_ns == placeholder.st_ctime_ns and placeholder.st_blocks == 0
    check_failure_and_restore(projects, root)
    # Without its parent, a backup reads everything.
    for snapshot in projects.repository.glob("volumes/snapshots/*"):
        snapshot.unlink()
    projects.run("backup", "now", "files")
    projects.check_latest("files", root)
    assert skeleton.exists()
    projects.compose("files", "down", "-v")
    wait("the deletion of the skeleton", lambda: not skeleton.exists())


def restart_agent(hosts: Hosts, host: Host) -> None:
    registrations = host.log().count("registered with the leader")
    os.kill(host.daemon("agent"), signal.SIGKILL)
    wait("the next agent", lambda: host.log().count("registered with the leader") > registrations)
    wait_joined(hosts)


def check_failure_and_restore(projects: Projects, root: Path) -> None:
    """The next backup has a change that a failed one has staged, and then that of a restore."""
    saved, broken = (root / "b/one").read_bytes(), projects.hosts.directory / "tools/broken"
    rewrite(root / "b/one", b"before the failure")
    settle()
    broken.touch()
    assert "broken for the test" in projects.run("backup", "now", "files", status=1)
    broken.unlink()
    earlier = json.loads(projects.run("backup", "list", "files", "--json"))[-1]["snapshot"]
    projects.run("backup", "now", "files")
    projects.check_latest("files", root)
    projects.compose("files", "restore", f"--snapshot={earlier}")
    assert (root / "b/one").read_bytes() == saved
    settle()
    projects.run("backup", "now", "files")
    projects.check_latest("files", root)


def check_full_disk(projects: Projects, host: Host, random: Random) -> None:
    root = create(projects, "full", host, command=["sh", "-c", "while sleep 0.2; do [ -e /d/stop ] || date >>/d/log; done"])
    for number in range(16):
        (root / str(number)).write_bytes(random.randbytes(10 * MB))
    assert shutil.disk_usage(root).free < 160 * MB
    settle()
    projects.run("backup", "now", "full")
    rewrite(root / "3", b"changed")
    (root / "stop").touch()
    settle()
    projects.run("backup", "now", "full")
    projects.check_latest("full", root)


def check_target(projects: Projects, source: Host, target: Host, random: Random) -> None:
    """The data is larger than its reservation, and than the free space of the preferred host."""
    (create(projects, "large", source) / "file").write_bytes(random.randbytes(MB) * 150)
    projects.run("node", "drain", source.name, "--wait")
    assert any(target.work_dir.glob("agent/volumes/roles/*/large.*/file"))
    projects.compose("large", "down", "-v")


def check_teams(projects: Projects, host: Host) -> None:
    root = create(projects, "hanging", host, labels={"mesolith.backup.dump": "while [ -e /d/hang ]; do sleep 1; done"})
    create(projects, "other", host)
    (root / "hang").touch()
    options = {"env": projects.environment, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen([projects.hosts.mesolith, "backup", "now", "hanging"], **options) as hanging:
        wait("the dump", lambda: any(it["progress"] == "running the dump command" for it in projects.status()["subjects"]))
        assert "/other/data: saved" in projects.run("backup", "now", "other") and hanging.poll() is None
        projects.run("backup", "cancel", "hanging")
        assert "it was cancelled" in hanging.communicate(timeout=60)[1] and hanging.returncode == 1
    assert "no backup" in projects.run("backup", "cancel", "other", status=1)
    (root / "hang").unlink()
    projects.run("backup", "now", "hanging")


def check_hopeless_pause(projects: Projects, host: Host, slow: Path, random: Random) -> None:
    root = create(projects, "growing", host, command=["sh", "-c", "while sleep 1; do date >>/d/log; done"])
    projects.run("backup", "now", "growing")
    (root / "log").write_bytes(random.randbytes(6 * MB))
    slow.touch()
    pauses = len(re.findall("took a snapshot", host.log()))
    assert "nothing was paused" in projects.run("backup", "now", "growing", status=1)
    assert len(re.findall("took a snapshot", host.log())) == pauses
