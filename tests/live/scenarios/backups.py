"""A team's volumes are backed up while they are written, restored, moved, and brought back with the whole cluster."""

import json
import re
import shutil
import signal
import subprocess
from pathlib import Path
from random import Random
from typing import Any

from cluster import descendants, kill
from daemons import require, wait
from docker_run.images import save_all
from managed import Host, Hosts, ip
from tenants.team import start_team

from .node_changes import back_up, problems
from .node_changes import restore as restore_masters

RESOURCES = "--agent-flag=--resources=cpus:8;mem:8192;disk:1000000"
# Appends to two volumes in turn, and rewrites a third file without changing its size or time.
WRITER = """
n=$$(cat /a/rows 2>/dev/null | wc -l); tail -n +1 /a/rows >/b/rows.new && mv /b/rows.new /b/rows
while :; do
  n=$$((n + 1)); printf %09d $$n 1<>/a/last; touch -d 2001-01-01 /a/last; echo $$n >>/a/rows; echo $$n >>/b/rows; sleep 0.02
done"""
ODD_FILES = """cd /a; echo x >one; ln one two; ln -s /etc/passwd link; dd of=sparse bs=1M seek=8 count=0; mkdir empty
dd if=/dev/zero of=allocated bs=1M count=4; chown 7:8 . one; chmod 750 ."""
DESCRIBE = "cd /a; stat -c '%n %u %g %a %F' . empty; stat -c '%N %u %g %a %h %s' one two link sparse; cat /anonymous/note"
DESCRIBE += "; echo $(($(stat -c %b allocated) / 2048)) MB"


class Shop:
    def __init__(self, hosts: Hosts, environment: dict[str, str]) -> None:
        self.hosts, self.environment, self.directory = hosts, environment, hosts.directory / "shop"
        self.directory.mkdir()

    def run(self, *words: str, status: int = 0) -> str:
        result = self.hosts.cli(*words, check=False, cwd=self.directory, env=self.environment, input="", timeout=300)
        assert result.returncode == status, result
        return result.stdout + result.stderr * (words[0] != "compose" or words[3] != "exec")

    def compose(self, *words: str, status: int = 0) -> str:
        return self.run("compose", "--namespace", "team", *words, status=status)

    def up(self, *flags: str, **keys: Any) -> None:
        db = {"image": "mesolith.internal/team/plain:1", "init": True, "restart": "always", "stop_grace_period": "0s"}
        db |= {"command": ["sh", "-c", WRITER], "volumes": ["data:/a", "log:/b", "/anonymous"]}
        db |= {"labels": {"mesolith.backup.dump": "date >/b/dump"}, "x-mesolith": {"monitor": "0s"}}
        idle = {key: db[key] for key in ("image", "restart", "stop_grace_period", "x-mesolith")} | {"command": ["sleep", "1000000"]}
        project = {"name": "shop", "services": {"db": db | keys, "idle": idle}, "volumes": {"data": {}, "log": {}}}
        (self.directory / "compose.yaml").write_text(json.dumps(project))
        self.compose("up", "--wait", *flags)

    def sh(self, script: str) -> str:
        wait("the service", lambda: json.loads(self.run("service", "list", "--json"))[0]["serving"] == 1)
        return self.compose("exec", "db", "sh", "-ec", script)

    def host(self) -> Host:
        [name] = {it["host"] for it in json.loads(self.run("service", "volumes", "--json"))}
        return next(it for it in self.hosts if it.name == name)


def start_cluster(hosts: Hosts) -> Shop:
    """Starts the hosts, and pushes the shop's image as a member of its team."""
    hosts.environment["MESOLITH_AGENT_PING_TIMEOUT"] = "4secs"
    shop = Shop(hosts, start_team(hosts))
    save_all(hosts.registry)
    shop.run("image", "push", str(hosts.registry / "plain.tar"), "team/plain:1")
    return shop


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 4) as hosts:
        spare = hosts.all.pop()
        shop = start_cluster(hosts)
        hosts.all.append(spare)
        shop.up()
        shop.sh(ODD_FILES + "; echo kept >/anonymous/note")
        files = shop.sh(DESCRIBE)
        repository = hosts.directory / "repository"
        key = check_settings(shop, repository)
        check_snapshots(shop, repository, key)
        check_restore(shop)
        check_release(shop)
        check_move(shop)
        assert shop.sh(DESCRIBE) == files
        check_lost_host(shop)
        assert shop.sh(DESCRIBE) == files
        check_cluster(shop, spare, repository, key)
        assert shop.sh(DESCRIBE) == files


def run_conflict(mesolith: str, _: Random) -> None:
    """Restored masters find two copies of a volume. The one that they retire does not expire."""
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 3) as hosts:
        shop, master = start_cluster(hosts), hosts.all[0]
        hosts.cli("agent", "deactivate", master.name)
        shop.up()
        shop.sh("echo kept >/anonymous/note")
        wait("the anonymous volume", lambda: len(json.loads(shop.run("service", "volumes", "--json"))) == 3)
        hosts.cli("backup", "enable", hosts.directory / "repository")
        shop.run("backup", "now", "team/shop")
        back_up(master)
        lost = lose_host(shop)
        restore_masters(master)
        lost.start()
        wait("the retained copy", lambda: list(lost.work_dir.glob("agent/volumes/.conflicts/*/*/diverged")))
        hosts.cli("backup", "confirm-restore")
        shop.sh("test ! -e /a/diverged")


def run_interrupted(mesolith: str, _: Random) -> None:
    """A move fails, and then the masters and its source are lost. Nothing uses the empty copy that it has left."""
    require(nft="nftables", restic="restic", rsync="rsync", chattr="e2fsprogs")
    with Hosts(mesolith, 3) as hosts:
        shop, master = start_cluster(hosts), hosts.all[0]
        hosts.cli("agent", "deactivate", master.name)
        shop.up()
        shop.sh("echo kept >/a/note; echo kept >/anonymous/note")
        wait("the anonymous volume", lambda: len(json.loads(shop.run("service", "volumes", "--json"))) == 3)
        hosts.cli("backup", "enable", hosts.directory / "repository")
        shop.run("backup", "now", "team/shop")
        back_up(master)
        source = shop.host()
        [target] = [it for it in hosts.all[1:] if it is not source]
        [role] = source.work_dir.glob("agent/volumes/roles/*")
        copies = target.work_dir / role.relative_to(source.work_dir)
        copies.mkdir(parents=True, exist_ok=True)
        # The agent can create volumes in an append-only directory, but neither replace nor remove them.
        target.run("chattr", "+a", copies)
        try:
            assert hosts.cli("node", "drain", source.name, "--wait", check=False, timeout=300).returncode == 1
            source.stop(signal.SIGKILL)
            # An agent deletes its list of volumes when the disk is too full to update it.
            target.stop(signal.SIGKILL)
            (target.work_dir / "agent/meta/volumes").unlink()
            target.start()
            restore_masters(master)
            wait("the target", lambda: hosts.cli("agent", "list", check=False).stdout and hosts.nodes()[target.name]["agent"])
        finally:
            target.run("chattr", "-a", copies)
        hosts.cli("agent", "gone", source.name, "--yes")
        hosts.cli("backup", "confirm-restore")

        def is_refused() -> bool:
            assert not list(copies.glob("*/rows")), "the service has started on an empty volume"
            return "without its data" in shop.run("why", "team/shop/db")

        wait("the refused launch", is_refused)
        assert "without its data" in shop.run("backup", "now", "team/shop", status=1)
        # During a retry of the launch, the export fails because the volume is in use.
        export = ("service", "export-volume", "team/shop", "empty.tar", "--volume", "data")
        wait("the rejected export", lambda: "without its data" in shop.run(*export, status=1))
        shop.compose("restore")
        assert shop.sh("cat /a/note /anonymous/note").split() == ["kept", "kept"]
        shop.run("backup", "now", "team/shop")


def check_settings(shop: Shop, repository: Path) -> str:
    hosts = shop.hosts
    assert "get no backups" in problems(hosts) and "backups are off" in shop.run("backup", "now", "team", status=1)
    assert "administrator" in shop.run("backup", "enable", str(repository), status=1)
    assert "cannot use the repository" in hosts.cli("backup", "enable", "/proc/none", check=False).stderr
    key = hosts.cli("backup", "enable", repository).strip()
    wrong = hosts.cli("backup", "enable", repository, check=False, env=hosts.administrator() | {"MESOLITH_RECOVERY_KEY": "0" * 40})
    assert "does not open" in wrong.stderr, wrong
    hosts.cli("backup", "now", timeout=300)
    assert "get no backups" not in problems(hosts) and "no recent backup" not in problems(hosts)
    assert "on its own disk" in shop.run("backup", "status") and hosts.cli("backup", "key").strip() == key
    assert str(repository) not in shop.run("backup", "status")
    assert "Not authorized" in shop.run("service", "restore", "other/db", status=1)
    return key


def check_snapshots(shop: Shop, repository: Path, key: str) -> None:
    """restic alone reads a backup, whose volumes show one instant."""
    password = shop.hosts.all[0].run("sha256sum", input=f"volumes:{key}").stdout.split()[0]
    [backup, *_] = json.loads(shop.run("backup", "list", "--json"))[::-1]
    target = shop.hosts.directory / "extracted"
    restic = ["restic", "--no-cache", "-r", repository / "volumes", "restore", backup["snapshot"], "--target", target]
    shop.hosts.all[0].run(*restic, env=shop.hosts.environment | {"RESTIC_PASSWORD": password})
    [last], [dump] = target.glob("*/last"), target.glob("*/dump")
    first, second = (len((it.parent / "rows").read_text().split()) for it in (last, dump))
    assert int(last.read_text()) >= first >= second >= max(1, int(last.read_text()) - 1), (last.read_text(), first, second)

    config = repository / "volumes/config"
    config.rename(config.with_suffix(".away"))
    assert "config" in shop.run("backup", "now", "team/shop", status=1) and "no recent backup" in problems(shop.hosts)
    assert 'backups_overdue{subject="/team/shop/data"} 1' in shop.hosts.request("GET", "/metrics")[1]
    assert "config" in shop.compose("restore", status=1)
    events = shop.hosts.cli("events", "--since=1h").splitlines()
    assert all(any(name in it and "failure=" in it for it in events) for name in ("BackupFailed", "TransferAdvanced")), events
    config.with_suffix(".away").rename(config)


def check_restore(shop: Shop) -> None:
    shop.sh("echo later >/a/later")
    assert "no backup up to that time" in shop.compose("restore", "--at", "2days", status=1)
    assert "ago" in shop.run("service", "restore", "team/shop/db")
    shop.sh("test ! -e /a/later; test -s /a/one")
    wait("the history", lambda: "began to restore the backup of" in shop.run("why", "team/shop/db"))
    assert [it.read_text() for it in shop.host().work_dir.glob("agent/volumes/.replaced/*/*/later")] == ["later\n"]


def check_release(shop: Shop) -> None:
    """The second rollback finds the project as a failed attempt leaves it."""
    shop.sh("echo 1 >/a/schema")
    for is_stopped in (False, True):
        shop.up("--snapshot", environment={"RELEASE": "2"})
        shop.sh("echo 2 >/a/schema")
        if is_stopped:
            shop.compose("stop")
        shop.compose("rollback", "--with-data")
        assert [it["serving"] for it in json.loads(shop.run("service", "list", "--json"))] == [1, 1]
        assert shop.sh("cat /a/schema; echo ${RELEASE:-1}").split() == ["1", "1"]


def abandon_drain(hosts: Hosts, host: Host) -> str:
    """Kills the CLI as soon as the leader has accepted its drain, and returns the id of the operation."""
    command = [hosts.mesolith, "node", "drain", host.name, "--wait", "--reason=retired"]
    with subprocess.Popen(command, env=hosts.administrator(), stderr=subprocess.PIPE, text=True) as client:
        started = next(match for line in client.stderr if (match := re.search(r"operation (\d+) .* is moving", line)))
        client.kill()
    return started[1]


def check_move(shop: Shop) -> None:
    source, hosts = shop.host(), shop.hosts
    plan = hosts.cli("node", "drain", source.name, "--dry-run")
    assert "volume /team/shop/data moves" in plan and "/team/shop/db stops" in plan, plan
    operation = abandon_drain(hosts, source)
    output = hosts.cli("operation", "follow", operation, check=False, timeout=300)
    assert output.returncode == 0 and ": done" in output.stderr and "no volume" not in output.stderr, output
    assert '"reason":"retired"' in hosts.cli("operation", "show", operation, "--json").replace(" ", "")
    [retained] = wait("the retained copy", lambda: not any(source.work_dir.glob("agent/volumes/roles/*/*/rows")) and newest_rows(source))
    rows = shop.sh("cat /a/rows")
    assert shop.host() is not source and rows.startswith(retained.read_text())
    assert rows.split() == [str(it + 1) for it in range(len(rows.split()))]
    hosts.cli("agent", "reactivate", source.name)
    if shop.host() is hosts.all[0]:
        hosts.cli("agent", "deactivate", hosts.all[0].name)
        hosts.cli("node", "drain", hosts.all[0].name, "--wait", timeout=300)
        hosts.cli("agent", "reactivate", hosts.all[0].name)


def newest_rows(host: Host) -> list[Path]:
    copies = host.work_dir.glob("agent/volumes/.replaced/*/*/last")
    return [it.with_name("rows") for it in sorted(copies, key=lambda it: it.stat().st_ctime)[-1:]]


def lose_host(shop: Shop) -> Host:
    """Kills the owner's daemons, and restores its volumes on another host."""
    shop.sh("echo diverged >/a/diverged")
    lost = shop.host()
    lost.stop(signal.SIGKILL)
    wait("the disconnection", lambda: not shop.hosts.nodes()[lost.name]["agent"])
    shop.compose("restore")
    shop.sh("test ! -e /a/diverged")
    return lost


def check_lost_host(shop: Shop) -> None:
    """The former owner returns with its task still running, and does not stay a writer."""
    shop.run("backup", "now", "team/shop")
    lost = lose_host(shop)
    lost.start()
    wait("the retained copy", lambda: list(lost.work_dir.glob("agent/volumes/.replaced/*/*/diverged")))
    assert shop.host() is not lost and len(writers()) == 1


def writers() -> list[int]:
    def is_init(pid: int) -> bool:
        try:
            return b"/a/last" in (line := Path(f"/proc/{pid}/cmdline").read_bytes()) and line.startswith(b"sh\0")
        except OSError:
            return False

    found = {pid: Path(f"/proc/{pid}/ns/mnt") for pid in descendants() if is_init(pid)}
    return list({it.readlink(): pid for pid, it in found.items() if it.exists()}.values())


def rotate_authority(hosts: Hosts, repository: Path, key: str) -> str:
    """Rotates the CA, waits for the backup that this starts, and returns the CA's hash."""
    rotated = json.loads(hosts.request("POST", "/nodes/rotate-ca", {})[1])
    dump = ["restic", "--no-cache", "--no-lock", "-r", repository / "cluster", "dump", "--tag=keys.json", "latest", "/keys.json"]

    def saved() -> dict:
        return json.loads(hosts.all[0].run(*dump, env=hosts.environment | {"RESTIC_PASSWORD": key}).stdout)["authority"]

    wait("a backup of the new CA", lambda: saved()["generation"] == rotated["ca_generation"])
    return rotated["ca_hash"]


def check_cluster(shop: Shop, spare: Host, repository: Path, key: str) -> None:
    hosts = shop.hosts
    shop.sh("echo last >/a/final")
    hosts.cli("backup", "now", timeout=300)
    authority = rotate_authority(hosts, repository, key)
    for host in hosts.all[:-1]:
        host.stop(signal.SIGKILL)
        ip(f"link delete {host.name}")
    for pid in writers():
        kill(pid)
    shutil.rmtree(hosts.registry)
    # A master that dies during a backup leaves a part of a journal.
    partial = ["restic", "--no-cache", "-r", repository / "cluster", "backup", "--stdin", "--stdin-filename=journal.tar"]
    spare.run(*partial, "--tag=journal.tar", input="part", env=hosts.environment | {"RESTIC_PASSWORD": key})
    restore = spare.command("init", "--foreground", f"--restore={repository}")
    wrong = spare.run(*restore, check=False, env=spare.environment() | {"MESOLITH_RECOVERY_KEY": "0" * 40})
    assert "does not open" in wrong.stderr, wrong
    (hosts.directory / "key").write_text(key + "\n")
    spare.init(RESOURCES, f"--restore={repository}", f"--key-file={hosts.directory / 'key'}")
    wait("the volumes", lambda: "all volumes are restored" in spare.log())
    shop.environment["MESOLITH_MASTER"] = spare.address
    assert "only administrators" in shop.run("service", "list", status=1)
    hosts.cli("backup", "confirm-restore")
    assert shop.sh("cat /a/final") == "last\n" and list(hosts.nodes()) == [spare.name]
    assert json.loads(hosts.request("GET", "/nodes")[1])["ca_hash"] == authority
    hosts.cli("backup", "now", timeout=300)
