"""Data counts as saved only on another disk, a rehearsal reaches nothing, and no restore revives access unconfirmed."""

import json
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path
from random import Random

from daemons import require, wait
from managed import GATEWAY, Host, Hosts

from .backups import RESOURCES, Shop
from .backups_repository import on, overview, start
from .node_changes import back_up, problems, restore

SUSPENDED = "accept only administrators"


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 2) as hosts, tempfile.TemporaryDirectory(dir="/dev/shm") as elsewhere:
        shop, (production, spare) = start(hosts), hosts.all
        hosts.masters = lambda: [production]
        assert "no data has a backup on another disk" in production.log()
        check_disks(shop, Path(elsewhere))
        check_rehearsal(shop, spare, Path(elsewhere))
        check_local_backup(shop, production)
        check_plain_copy(shop, production)


def run_revoked(mesolith: str, _: Random) -> None:
    """An administrator, a login and a node that were removed after the backup stay locked out."""
    require(nft="nftables")
    with Hosts(mesolith, 2) as hosts:
        master, removed = hosts.all
        hosts.masters = lambda: [master]
        removed.join(master.init(RESOURCES)[0], RESOURCES)
        hosts.cli("admin", "add", "eve")
        addresses = {"MESOLITH_MASTER": master.address, "MESOLITH_CA": (master.work_dir / "node/ca.pem").read_text()}

        def create_token(*flags: str) -> dict[str, str]:
            return hosts.environment | addresses | {"MESOLITH_TOKEN": hosts.cli("token", "create", *flags).strip()}

        def error_of(login: dict[str, str]) -> str:
            result = hosts.cli("node", "list", check=False, env=login)
            return result.stderr if result.returncode else ""

        logins = [create_token("eve"), create_token()]
        assert [error_of(it) for it in logins] == ["", ""]
        back_up(master)
        removed.stop(signal.SIGKILL)
        hosts.cli("node", "remove", removed.name, "--force")
        wait("the stored removal", (master.work_dir / "node/removed.json").exists)
        restore(master)
        assert all(SUSPENDED in error_of(it) for it in [*logins, create_token("eve")])
        assert error_of(create_token()) == ""
        wait("the repeated removal", lambda: list(hosts.nodes()) == [master.name])
        hosts.cli("admin", "remove", "eve")
        hosts.cli("backup", "confirm-restore")
        assert [bool(error_of(it)) for it in logins] == [True, False]
        status, text = hosts.request("POST", "/enroll/renew", {}, certificate=removed.certificate)
        assert status == 403 and "it was removed" in text, text


def check_disks(shop: Shop, elsewhere: Path) -> None:
    hosts = shop.hosts
    assert "warning: 2 volume(s) get no backups" in shop.compose("up", "--wait")
    key = hosts.cli("backup", "enable", hosts.directory / "repository")
    hosts.cli("backup", "now", timeout=300)
    assert "on its own disk" in shop.run("backup", "status") and "on their own disk" in shop.compose("up", "--wait")
    wait("the condition", lambda: "on their own disk" in problems(hosts))
    assert hosts.cli("backup", "enable", "/proc/none", check=False).stdout == key
    assert hosts.cli("backup", "enable", elsewhere) == key == hosts.cli("backup", "key")
    assert "administrator" in shop.run("backup", "key", status=1)
    (hosts.directory / "key").write_text(key * 2)
    hosts.cli("backup", "now", timeout=300)
    assert not any(it["isOnOwnDisk"] for it in overview(hosts)["subjects"]) and "volume(s)" not in shop.compose("up", "--wait")
    assert "mesolith service restore team/shop" in shop.run("backup", "restore", "team/shop", status=2)


def check_rehearsal(shop: Shop, spare: Host, repository: Path) -> None:
    spare.init(RESOURCES, f"--restore={repository}", f"--key-file={shop.hosts.directory / 'key'}", "--rehearsal")
    wait("the volumes", lambda: "all volumes are restored" in spare.log(), 300)
    original = shop.environment
    with socket.create_server((GATEWAY, 0)) as outside:
        # The listener never responds, so only a rejected connection ends before the timeout.
        probe = f"timeout 2 wget -qO- http://{GATEWAY}:{outside.getsockname()[1]}/ 2>&1 || true"
        outside.settimeout(5)
        shop.sh(probe)
        outside.accept()[0].close()
        shop.environment = original | {"MESOLITH_MASTER": spare.address}
        assert SUSPENDED in shop.run("service", "list", status=1)
        assert "mesolith namespace revoke team ann" in on(spare, "backup", "confirm-restore").stdout
        assert "can't connect" in shop.sh(probe)
    shop.environment = original
    spare.stop()


def check_local_backup(shop: Shop, master: Host) -> None:
    """A token that is revoked after the master's own backup does not work again."""
    hosts, backups = shop.hosts, master.work_dir / "master-backups"
    for earlier in wait("the first local backup", lambda: list(backups.glob("*Z"))):
        shutil.rmtree(earlier)
    join_token = hosts.token()
    [backup] = wait("the next local backup", lambda: list(backups.glob("*Z")))
    hosts.cli("token", "revoke", "--principal=ann")
    master.stop()
    shutil.rmtree(master.work_dir / "master")
    master.run(hosts.mesolith, "backup", "restore", backup, f"--work-dir={master.work_dir}/master", f"--address={master.address}")
    master.start()
    assert SUSPENDED in shop.run("service", "list", status=1)
    joining = hosts.all[1].run(hosts.mesolith, "join", "--no-start", f"--work-dir={hosts.directory}/late", join_token, check=False)
    assert "was revoked" in joining.stderr, joining
    grants = json.loads(hosts.cli("backup", "confirm-restore", "--dry-run", "--json"))
    [revocation] = [it["revocation"] for it in grants if (it["holder"], it["access"]) == ("ann", "token")]
    assert SUSPENDED in shop.run("service", "list", status=1)
    hosts.cli(*revocation.split()[1:])
    hosts.cli("backup", "confirm-restore")
    assert "revoked" in shop.run("service", "list", status=1)


def check_plain_copy(shop: Shop, master: Host) -> None:
    """No agent is ahead of the copy, so only the directory itself reveals it."""
    hosts, journal = shop.hosts, master.work_dir / "master"

    def is_unconfirmed() -> bool:
        master.start()
        return json.loads(hosts.request("GET", "/api/backups/restored-access")[1])["isUnconfirmed"]

    master.stop()
    subprocess.run(["cp", "-a", journal.rename(journal.with_name("original")), journal], check=True)
    assert is_unconfirmed()
    hosts.cli("backup", "confirm-restore")
    master.stop()
    assert not is_unconfirmed()
