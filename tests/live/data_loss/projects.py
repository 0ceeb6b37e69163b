"""Compose projects of an administrator, with the image `plain`, and what restic has stored of them."""

import contextlib
import json
import os
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from daemons import wait
from managed import Host, Hosts

from .keys import passwords

IDLE = {"image": "plain", "command": ["sleep", "1000000"], "init": True, "restart": "always", "stop_grace_period": "0s"}
IDLE |= {"x-mesolith": {"monitor": "0s"}}


class Projects:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.repository = hosts, hosts.directory / "repository"
        self.key, self.environment = "", hosts.administrator()

    def run(self, *words: Any, status: int = 0, project: str = "") -> str:
        options = {"check": False, "cwd": self.hosts.directory / project, "env": self.environment, "input": "", "timeout": 600}
        result = self.hosts.cli(*words, **options)
        assert result.returncode == status, result
        return result.stdout + result.stderr * ("--json" not in words and "exec" not in words)

    def compose(self, project: str, *words: str, status: int = 0) -> str:
        return self.run("compose", *words, status=status, project=project)

    def write(self, project: str, services: dict[str, dict], **volumes: dict) -> None:
        (self.hosts.directory / project).mkdir(exist_ok=True)
        content = {"services": {name: IDLE | it for name, it in services.items()}, "volumes": volumes}
        (self.hosts.directory / project / "compose.yaml").write_text(json.dumps(content))

    def up(self, project: str, services: dict[str, dict], **volumes: dict) -> None:
        self.write(project, services, **volumes)
        self.compose(project, "up", "--wait")

    def serving(self, service: str) -> int:
        return next(it["serving"] for it in json.loads(self.run("service", "list", "--json")) if it["id"] == f"/{service}")

    def await_reason(self, service: str, text: str) -> None:
        wait(f"{service} to report {text!r}", lambda: text in self.run("why", service))
        assert not self.serving(service)

    def enable_backups(self) -> None:
        self.key = self.hosts.cli("backup", "enable", self.repository).strip()

    def status(self) -> dict[str, Any]:
        return json.loads(self.hosts.cli("backup", "status", "--json", check=False, env=self.environment).stdout.splitlines()[0])

    def restic(self, *words: Any) -> str:
        command = ["restic", "--no-cache", "--no-lock", "-r", self.repository / "volumes", *words]
        return subprocess.check_output(command, env=os.environ | {"RESTIC_PASSWORD": passwords(self.key)["volumes"]}, text=True)

    def check_latest(self, project: str, directory: Path) -> None:
        """Checks with restic alone that the newest backup of a project's only volume equals a directory."""
        latest = json.loads(self.run("backup", "list", project, "--json"))[-1]["snapshot"]
        with tempfile.TemporaryDirectory() as target:
            self.restic("restore", latest, "--target", target)
            [saved] = [it for it in Path(target).iterdir() if it.name != ".merges"]
            found, expected = describe(saved), describe(directory)
        assert found == expected, {it: (found.get(it), expected.get(it)) for it in found | expected if found.get(it) != expected.get(it)}


def describe(root: Path) -> dict[str, tuple]:
    """Describes a tree. In what restic alone extracts, the time of a changed file can be a nanosecond late."""

    def facts(path: Path) -> tuple:
        it = path.lstat()
        content = (it.st_nlink, it.st_mtime_ns // 10**9, hash(path.read_bytes())) if stat.S_ISREG(it.st_mode) else None
        attributes = {} if path.is_symlink() else {name: os.getxattr(path, name) for name in os.listxattr(path)}
        return it.st_mode, it.st_uid, it.st_gid, content, attributes, path.is_symlink() and path.readlink()

    return {str(it.relative_to(root)): facts(it) for it in [root, *root.rglob("*")]}


def directory_of(hosts: Hosts, project: str, volume: str = "data") -> Path:
    [found] = hosts.directory.glob(f"host*/agent/volumes/roles/*/{project}.*#{volume}#*")
    return found


@contextlib.contextmanager
def small_disk(host: Host, megabytes: int) -> Iterator[None]:
    """Puts the work directory of a host on an ext4 of its own."""
    file = host.work_dir.with_suffix(".ext4")
    with file.open("wb") as disk:
        disk.truncate(megabytes << 20)
    host.work_dir.mkdir()
    subprocess.run([shutil.which("mkfs.ext4") or "/sbin/mkfs.ext4", "-q", "-m0", "-I256", file], check=True)
    subprocess.run(["mount", "-o", "loop", file, host.work_dir], check=True)
    (host.work_dir / "lost+found").rmdir()
    try:
        yield
    finally:
        host.hosts.kill_all()
        subprocess.run(["umount", "--lazy", host.work_dir], check=True)
        file.unlink()


def bytes_read(host: Host, counter: str = "rchar") -> int:
    """Returns what the agent and its finished children have read: with system calls, or as `read_bytes` from the disk."""
    return int(dict(it.split(": ") for it in Path(f"/proc/{host.daemon('agent')}/io").read_text().splitlines())[counter])
