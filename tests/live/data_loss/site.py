"""A managed cluster with a team, and that team's Compose projects."""

import contextlib
import copy
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from daemons import TIMEOUT, require, wait
from managed import Host, Hosts
from overlay import wait_joined
from second_day import images

from .ledger import NAME, Ledger

RESOURCES = {"cpus": 8, "mem": 8192, "disk": 1000000}
CODE = "./code:/code:ro"
WEB = {"image": "site", "volumes": [CODE, "sqlite:/data"], "expose": [8000], "x-mesolith": {"ingress": NAME}}


@contextlib.contextmanager
def hosts_with(mesolith: str, count: int, *names: str) -> Iterator[Hosts]:
    """Yields hosts whose registry has these images of `second_day`. `SECOND_DAY_CACHE` keeps them."""
    require(apt="apt", busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync")
    with tempfile.TemporaryDirectory() as temporary:
        # The hosts' namespaces reach no mirror.
        archives = [images.build(it, Path(os.environ.get("SECOND_DAY_CACHE", temporary)).resolve()) for it in names]
        with Hosts(mesolith, count) as hosts:
            hosts.registry.mkdir()
            for archive in archives:
                (hosts.registry / archive.name).symlink_to(archive)
            yield hosts


@contextlib.contextmanager
def reflinks(host: Host, gigabytes: int) -> Iterator[None]:
    """Puts the work directory of a host on XFS."""
    require(**{"mkfs.xfs": "xfsprogs"})
    file = host.work_dir.with_suffix(".xfs")
    with file.open("wb") as disk:
        disk.truncate(gigabytes << 30)
    host.work_dir.mkdir()
    subprocess.run(["mkfs.xfs", "-q", "-m", "reflink=1", file], check=True)
    subprocess.run(["mount", "-o", "loop", file, host.work_dir], check=True)
    try:
        yield
    finally:
        host.hosts.kill_all()
        subprocess.run(["umount", "--lazy", host.work_dir], check=True)
        file.unlink()


def on(host: Host, **keys: Any) -> dict[str, Any]:
    """Returns the keys that keep a service on a host."""
    return {"x-mesolith": {"constraints": [f"hostname:LIKE:{host.name}"]} | keys}


class Site:
    timeout = 2 * TIMEOUT

    def __init__(self, hosts: Hosts, members: list[Host], masters: int = 1, disks: Callable[[Host], list[dict]] = lambda _: []) -> None:
        self.disks = disks
        self.hosts, self.members, self.began = hosts, members, time.monotonic()
        first, *others = members
        first.init(self.resources(first))
        for number, host in enumerate(others, 2):
            host.join(hosts.token(master=number <= masters), self.resources(host))
        wait_joined(hosts)
        self.log_in("team", "ann")

    def log_in(self, namespace: str, principal: str) -> None:
        """Creates a namespace, and acts as its member from now on."""
        hosts, self.namespace = self.hosts, namespace
        hosts.cli("namespace", "create", namespace, "--operator", principal)
        self.environment = hosts.environment | {
            "MESOLITH_MASTER": ",".join(it.address for it in hosts.masters()),
            "LIBPROCESS_SSL_CA_FILE": shutil.copy(self.members[0].work_dir / "node/ca.pem", hosts.directory),
            "MESOLITH_TOKEN": json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": principal})[1])["token"],
            "XDG_CONFIG_HOME": str(hosts.directory / principal),
        }

    def add_team(self, namespace: str, principal: str) -> Site:
        other = copy.copy(self)
        other.log_in(namespace, principal)
        return other

    def resources(self, host: Host) -> str:
        scalars = [{"name": name, "type": "SCALAR", "scalar": {"value": it}} for name, it in RESOURCES.items()]
        return f"--agent-flag=--resources={json.dumps(scalars + self.disks(host))}"

    def step(self, title: str) -> None:
        print(f"  {time.monotonic() - self.began:4.0f} s  {title}", flush=True)

    def admin(self, *words: Any, **options: Any) -> Any:
        return self.hosts.cli(*words, **{"timeout": self.timeout} | options)

    def member(self, *words: Any, **options: Any) -> Any:
        return self.admin(*words, env=self.environment, stdin=subprocess.DEVNULL, **options)

    def compose(self, project: str, *words: str, **options: Any) -> Any:
        return self.member("compose", f"--namespace={self.namespace}", *words, cwd=self.hosts.directory / project, **options)

    def up(self, project: str, services: dict[str, dict], volumes: list[str], **keys: Any) -> None:
        directory = self.hosts.directory / project
        shutil.copytree(Path(__file__).with_name("code"), directory / "code", dirs_exist_ok=True)
        services = {name: {"restart": "always"} | it for name, it in services.items()}
        (directory / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {it: {} for it in volumes}} | keys))
        self.compose(project, "up", "--wait")

    def ledger(self, *databases: str, name: str = NAME, kind: type[Ledger] = Ledger) -> Ledger:
        return kind(list(databases), [it.ip for it in self.members], self.admin("ingress", "ca"), name)

    def status(self) -> dict[str, Any]:
        """Returns the overview of the backups, once there is a leader."""
        return json.loads(wait("the leader", lambda: self.admin("backup", "status", "--json", check=False).stdout).splitlines()[0])

    def owner(self, volume: str) -> Host:
        [name] = [it["host"] for it in self.status()["subjects"] if it["name"] == volume]
        return next(it for it in self.hosts if it.name == name)

    def back_up(self, path: str) -> str:
        """Takes a backup, and returns its time for `--at`."""
        self.member("backup", "now", path)
        milliseconds = max(it["atMs"] for it in json.loads(self.member("backup", "list", path, "--json")))
        return datetime.fromtimestamp(milliseconds // 1000, UTC).strftime(f"%Y-%m-%dT%H:%M:%S.{milliseconds % 1000:03}Z")

    def drain(self, host: Host) -> None:
        self.admin("node", "drain", host.name, "--wait")
        self.admin("agent", "reactivate", host.name)

    def restore_cluster(self, host: Host, repository: Any, key: str, *flags: str) -> None:
        (self.hosts.directory / "key").write_text(key)
        host.init(self.resources(host), f"--restore={repository}", f"--key-file={self.hosts.directory / 'key'}", *flags)
        wait("the volumes", lambda: "all volumes are restored" in host.log() or "lacks volumes" in host.log(), self.timeout)
        assert "lacks volumes" not in host.log(), host.log()[-3000:]
        self.hosts.cli("backup", "confirm-restore", env=self.hosts.administrator() | {"MESOLITH_MASTER": host.address})
