"""PostgreSQL, MariaDB and SQLite keep their acknowledged commits through snapshots, drains and the loss of all hosts.

`SNAPSHOTS` is the number of snapshots, by default 100. SeaweedFS's `weed` must be in the PATH.
"""

import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from random import Random

from cluster import descendants, is_running, kill, unmount_secrets
from daemons import require, wait
from data_loss.keys import cheapen_keys
from data_loss.ledger import Ledger
from data_loss.site import WEB, Site, hosts_with
from managed import GATEWAY, Hosts, ip

REPOSITORY = f"s3:http://{GATEWAY}:8333/backups"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "proof", "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
SERVICES = {
    "postgres": {"image": "postgres", "volumes": ["postgres:/var/lib/postgresql/data"]},
    "mariadb": {"image": "mariadb", "volumes": ["mariadb:/var/lib/mysql"], "secrets": ["password"]},
    "web": WEB | {"image": "mesolith.internal/team/site:1"},
}
VOLUMES = ["postgres", "mariadb", "sqlite"]


def start_s3(hosts: Hosts) -> subprocess.Popen:
    directory = hosts.directory / "s3"
    directory.mkdir()
    keys = dict(zip(["accessKey", "secretKey"], CREDENTIALS.values(), strict=True))
    (directory / "users").write_text(json.dumps({"identities": [{"name": "proof", "credentials": [keys], "actions": ["Admin"]}]}))
    flags = [f"-ip={GATEWAY}", "-dir=.", "-master.telemetry=false", "-master.volumeSizeLimitMB=1024", "-volume.max=64"]
    flags += ["-s3", "-s3.config=users", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
    with (directory / "log").open("w") as log:
        return subprocess.Popen(["weed", "server", *flags], cwd=directory, stdout=log, stderr=log, env=hosts.environment)


@dataclass
class FilerPath:
    """A file or directory of SeaweedFS's filer, with some methods of `Path`."""

    path: str

    def request(self, method: str, body: bytes | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(GATEWAY, 8888)) as connection:
            connection.request(method, self.path, body, {"Accept": "application/json"})
            response = connection.getresponse()
            assert response.status < 300, (method, self.path, response.status)
            return response.read()

    def __truediv__(self, name: str) -> FilerPath:
        return FilerPath(f"{self.path.rstrip('/')}/{name}")

    def iterdir(self) -> list[FilerPath]:
        return [FilerPath(it["FullPath"]) for it in json.loads(self.request("GET"))["Entries"]]

    def read_bytes(self) -> bytes:
        return self.request("GET")

    def write_bytes(self, content: bytes) -> None:
        self.request("PUT", content)

    def unlink(self) -> None:
        self.request("DELETE")


def keys_in_s3(repository: str) -> FilerPath:
    return FilerPath(f"/buckets/backups/{repository}/keys/")


def run(mesolith: str, _: Random) -> None:
    require(weed="seaweedfs", openssl="openssl")
    with hosts_with(mesolith, 4, "postgres", "mariadb", "site") as hosts:
        s3, site = start_s3(hosts), Site(hosts, hosts.all[:3])
        # After the loss of all hosts, only the backup has this image.
        site.member("image", "push", hosts.registry / "site.tar", "team/site:1")
        (hosts.registry / "site.tar").unlink()
        (hosts.directory / "shop").mkdir()
        (hosts.directory / "shop/password").write_text("secret")
        site.up("shop", SERVICES, VOLUMES, secrets={"password": {"file": "password"}})
        ledger = site.ledger(*VOLUMES)
        key = site.admin("backup", "enable", REPOSITORY, env=hosts.administrator() | CREDENTIALS)
        site.admin("backup", "now")
        cheapen_keys(key, site.status, keys_in_s3, site.timeout)
        check_snapshots(site, ledger, int(os.environ.get("SNAPSHOTS", "100")))
        with ledger.load():
            check_outage(site, s3)
            check_drains(site, ledger)
            first = dict(ledger.acknowledged)
            site.admin("backup", "now")
        ledger.check(ledger.acknowledged, ledger.acknowledged)
        check_disaster(site, ledger, s3, (key, first))


def check_snapshots(site: Site, ledger: Ledger, count: int) -> None:
    snapshots = []
    with ledger.load():
        for number in range(count):
            site.step(f"snapshot {number + 1}")
            ledger.await_commits()
            snapshots.append((dict(ledger.acknowledged), site.back_up("team/shop"), dict(ledger.acknowledged)))
    for number, (first, time, last) in enumerate(snapshots):
        site.compose("shop", "restore", "--at", time)
        ledger.acknowledged = ledger.check(first, last)
        site.step(f"snapshot {number + 1} has {ledger.acknowledged}")
        for replaced in site.hosts.directory.glob("host*/agent/volumes/.replaced/*"):
            shutil.rmtree(replaced)


def check_outage(site: Site, s3: subprocess.Popen) -> None:
    site.step("the bucket does not respond")
    s3.send_signal(signal.SIGSTOP)
    result = site.member("backup", "now", "team/shop/web", check=False)
    s3.send_signal(signal.SIGCONT)
    assert result.returncode == 1 and "does not respond" in result.stderr, result


def check_drains(site: Site, ledger: Ledger) -> None:
    """Moves each database at least once."""
    owners = {it: site.owner(f"/team/shop/{it}") for it in VOLUMES}
    for volume, host in owners.items():
        if site.owner(f"/team/shop/{volume}") is host:
            site.step(f"drain of {host.name}")
            site.drain(host)
            assert site.owner(f"/team/shop/{volume}") is not host
            ledger.await_commits()


def check_disaster(site: Site, ledger: Ledger, s3: subprocess.Popen, backup: tuple[str, dict[str, int]]) -> None:
    site.step("all hosts are deleted")
    hosts, spare, (key, first) = site.hosts, site.hosts.all[3], backup
    for host in site.members:
        host.stop(signal.SIGKILL)
        ip(f"link delete {host.name}")
    spared = {s3.pid, int(Path(spare.netns).parts[2])}
    victims = set(descendants()) - spared
    for pid in victims:
        kill(pid)
    wait("the tasks to die", lambda: not any(map(is_running, victims)))
    hosts.runtime_dirs += [it.resolve() for it in hosts.directory.glob("*/run") if it.is_symlink()]
    for directory in [*(it.work_dir for it in site.members), hosts.directory / "config"]:
        unmount_secrets(directory)
        shutil.rmtree(directory)
    hosts.environment |= CREDENTIALS
    site.restore_cluster(spare, REPOSITORY, key)
    ledger.addresses, site.environment["MESOLITH_MASTER"] = [spare.ip], spare.address
    ledger.acknowledged = ledger.check(first, ledger.acknowledged)
    site.step(f"the site is back with {ledger.acknowledged}")
    with ledger.load():
        site.back_up("team/shop")
