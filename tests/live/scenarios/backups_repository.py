"""A repository that is moved, copied, emptied, contested or append-only keeps the list of backups true."""

import json
import os
import shutil
import subprocess
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from random import Random

from daemons import cli, require, wait
from managed import GATEWAY, Host, Hosts
from released import history

from .backups import RESOURCES, Shop, start_cluster
from .stored_host import fixture_of

TIMEOUT = 300
# Records how each run is authenticated. With the file `version`, it claims to be that release.
WRAPPER = """#!/bin/sh
echo "$RESTIC_REPOSITORY $RESTIC_REST_PASSWORD $*" >>{directory}/runs
[ "$1" = version ] && [ -e {directory}/version ] && exec cat {directory}/version
exec {program} "$@"
"""


def restic(location: Path, name: str, key: str, *words: str | Path) -> str:
    """Runs restic on one of the two repositories. A source has the same password."""
    password = sha256(f"volumes:{key}".encode()).hexdigest() if name == "volumes" else key
    environment = os.environ | {"RESTIC_PASSWORD": password, "RESTIC_FROM_PASSWORD": password}
    return subprocess.check_output(["restic", "--quiet", "--no-cache", "-r", location / name, *words], env=environment, text=True)


def copy(source: Path, target: Path, key: str) -> None:
    for name in ("cluster", "volumes"):
        restic(target, name, key, "init")
        restic(target, name, key, "copy", "--from-repo", source / name)


def listed(hosts: Hosts) -> dict[int, str]:
    """Returns the snapshots by the times of their backups."""
    return {it["atMs"]: it["snapshot"] for it in json.loads(hosts.cli("backup", "list", "--json"))}


def overview(hosts: Hosts) -> dict:
    return json.loads(hosts.cli("backup", "status", "--json", check=False).stdout)


def failures(hosts: Hosts) -> str:
    return "; ".join(it["failure"] for it in overview(hosts)["subjects"] if it["failure"])


def settle(hosts: Hosts) -> None:
    wait("the end of all work", lambda: all(it["lastMs"] and not it["progress"] for it in overview(hosts)["subjects"]), TIMEOUT)


def save(shop: Shop, text: str) -> int:
    """Backs up a new content, and returns a time after that."""
    shop.sh(f"echo {text} >/a/note")
    shop.hosts.cli("backup", "now", timeout=TIMEOUT)
    settle(shop.hosts)
    return overview(shop.hosts)["nowMs"]


def restore(shop: Shop, *flags: str) -> str:
    shop.sh("echo unsaved >/a/note")
    shop.compose("restore", *flags)
    return shop.sh("cat /a/note").strip()


def start(hosts: Hosts) -> Shop:
    """Starts the shop on the first host. The others stay spare."""
    spares, hosts.all = hosts.all[1:], hosts.all[:1]
    shop = start_cluster(hosts)
    hosts.all += spares
    shop.up(command=["sleep", "1000000"], volumes=["data:/a", "log:/b"])
    return shop


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 1) as hosts:
        shop, first = start(hosts), hosts.directory / "first"
        key = hosts.cli("backup", "enable", first).strip()
        save(shop, "one")
        save(shop, "two")
        check_tags(hosts, first, key)
        check_deletion(shop, check_relocation(shop, first, key))
    check_released_copy(mesolith)


def check_tags(hosts: Hosts, repository: Path, key: str) -> None:
    tags = json.loads(restic(repository, "volumes", key, "snapshots", "--json"))[-1]["tags"]
    assert {"volume=/team/shop/data", "volume=/team/shop/log", "release=1"} <= set(tags), tags
    values = dict(tag.split("=", 1) for tag in tags)
    [agent] = json.loads(hosts.cli("agent", "list", "--json"))
    assert agent["agent_id"].startswith(values["cluster"]) and int(values["epoch"]) > 0 and int(values["allocated_bytes"]) > 0, values


def check_relocation(shop: Shop, first: Path, key: str) -> Path:
    hosts, before = shop.hosts, listed(shop.hosts)
    moved, copied = first.rename(first.with_name("moved")), first.with_name("copied")
    assert "has all" in hosts.cli("backup", "enable", moved, check=False).stderr
    assert listed(hosts) == before and restore(shop) == "two"
    settle(hosts)
    copy(moved, copied, key)
    # A mistyped location loses nothing.
    assert "no longer listed" in hosts.cli("backup", "enable", first.with_name("typo"), check=False).stderr
    assert not listed(hosts).keys() & before.keys()
    settle(hosts)
    shutil.rmtree(moved)
    hosts.cli("backup", "enable", copied)
    after = listed(hosts)
    assert after.keys() == before.keys() and not set(after.values()) & set(before.values()), (before, after)
    assert restore(shop) == "two" and not failures(hosts)
    return copied


def check_deletion(shop: Shop, repository: Path) -> None:
    hosts = shop.hosts
    saved_at = datetime.fromtimestamp(save(shop, "three") / 1000, UTC).isoformat(timespec="milliseconds")
    *older, newest = listed(hosts).values()
    [file] = repository.glob(f"volumes/snapshots/{newest}*")
    content = file.read_bytes()
    file.unlink()
    assert list(listed(hosts).values()) == older
    shop.compose("restore", status=1)
    wait("the loss", lambda: "has lost 1 snapshot" in failures(hosts), TIMEOUT)
    assert hosts.cli("backup", "status", check=False).returncode == 1 and restore(shop) == "two"
    file.write_bytes(content)
    hosts.cli("backup", "enable", repository)
    # The loss has made another backup due, which may be the newest by now.
    assert restore(shop, f"--at={saved_at}") == "three" and not failures(hosts)


def check_released_copy(mesolith: str) -> None:
    """The snapshots of release 0.4.0 have no tags."""
    with Hosts(mesolith, 1) as hosts:
        cli("tar", "-xf", fixture_of("0.4.0"), "-C", hosts.directory, "repository", "expected.json")
        key = json.loads((hosts.directory / "expected.json").read_text())["history"]["key"]
        copy(hosts.directory / "repository", hosts.directory / "copy", key)
        shutil.rmtree(hosts.directory / "repository")
        history.rehearse(hosts, hosts.directory / "copy", key)


def run_owner(mesolith: str, _: Random) -> None:
    """Clusters that are restored beside their original harm neither its repository nor its shared paths."""
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 3) as hosts:
        shop, repository, shared = start(hosts), hosts.directory / "repository", hosts.directory / "shared"
        # Commands of `hosts` go to the original alone.
        production, rehearsal, drill = hosts.all
        hosts.masters = lambda: [production]
        start_writer(hosts, shared)
        key = hosts.cli("backup", "enable", repository).strip()
        (hosts.directory / "key").write_text(key)
        flags = [RESOURCES, f"--restore={repository}", f"--key-file={hosts.directory / 'key'}"]
        earlier = save(shop, "one")
        save(shop, "two")
        for extra, message in [([], "the original cluster still runs"), (["--rehearsal", "--at=1days"], "no backup up to that time")]:
            refused = drill.run(*drill.command("init", "--foreground", *flags, *extra), check=False)
            assert refused.returncode == 1 and message in refused.stderr, refused

        files = sorted(repository.rglob("*"))
        assert bring_back(rehearsal, *flags, "--rehearsal", f"--at=@{earlier / 1000}") == "one\n"
        check_withheld(rehearsal, shared)
        assert sorted(repository.rglob("*")) == files
        rehearsal.stop()

        # Only the snapshot's own description leads to this backup.
        journals = set(repository.glob("cluster/snapshots/*"))
        save(shop, "three")
        for file in set(repository.glob("cluster/snapshots/*")) - journals:
            file.rename(hosts.directory / file.name)
        assert bring_back(drill, *flags, "--take-over") == "three\n"
        check_takeover(shop, drill, repository)


def start_writer(hosts: Hosts, shared: Path) -> None:
    """Starts a service that adds a line to a shared path at each start."""
    shared.mkdir()
    mount = {"type": "bind", "source": str(shared), "target": "/shared", "x-mesolith": {"shared": True}}
    writer = {"image": "plain", "command": ["sh", "-c", "echo >>/shared/starts; sleep 1000000"], "volumes": [mount]}
    writer["labels"] = {"mesolith.backup": "off"}
    writer |= {"restart": "always", "stop_grace_period": "0s", "x-mesolith": {"monitor": "0s"}}
    # A path within the project's directory would be uploaded.
    file = hosts.directory / "files/compose.yaml"
    file.parent.mkdir()
    file.write_text(json.dumps({"services": {"writer": writer}}))
    hosts.cli("compose", "-f", file, "up", "--wait")


def on(host: Host, *words: str | Path) -> subprocess.CompletedProcess:
    """Runs a command in a restored cluster, which has the original's CA."""
    return host.hosts.cli(*words, check=False, env=host.hosts.administrator() | {"MESOLITH_MASTER": host.address}, timeout=TIMEOUT)


def bring_back(host: Host, *flags: str) -> str:
    """Restores the cluster, and returns the note in its volume."""
    host.init(*flags)
    # No backup has the shared path, so only its writer waits.
    wait("the volumes", lambda: "the restore cannot start /files/writer" in host.log(), TIMEOUT)
    [note] = host.work_dir.glob("agent/volumes/roles/*/*/note")
    return note.read_text()


def check_withheld(rehearsal: Host, shared: Path) -> None:
    wait("the hold", lambda: "this cluster is a rehearsal" in on(rehearsal, "why", "files/writer").stdout)
    assert (shared / "starts").read_text() == "\n"
    assert on(rehearsal, "service", "restart", "files/writer").returncode == 0
    wait("the start on request", lambda: (shared / "starts").read_text() == "\n\n")


def check_takeover(shop: Shop, drill: Host, repository: Path) -> None:
    hosts = shop.hosts
    [note] = drill.work_dir.glob("agent/volumes/roles/*/*/note")
    note.write_text("drill\n")
    assert on(drill, "backup", "now").returncode == 0
    journals = set(repository.glob("cluster/snapshots/*"))
    assert "taken over" in hosts.cli("backup", "now", check=False, timeout=TIMEOUT).stderr
    assert "taken over" in shop.run("backup", "now", "team/shop", status=1) and set(repository.glob("cluster/snapshots/*")) == journals
    assert "--take-over" in hosts.cli("backup", "enable", repository, check=False).stderr
    assert on(drill, "backup", "now", "team/shop").returncode == 0
    status = ("backup", "status", "--json")
    wait("the drill's journal", lambda: not any(it["progress"] for it in json.loads(on(drill, *status).stdout)["subjects"]))
    hosts.cli("backup", "enable", repository, "--take-over")
    assert restore(shop) == "three"
    save(shop, "four")
    assert "taken over" in on(drill, "backup", "now").stderr and not failures(hosts)


def run_append_only(mesolith: str, _: Random) -> None:
    """Agents use a server that denies deletions, and the leader prunes through another."""
    require(nft="nftables", restic="restic", rsync="rsync", rclone="rclone")
    with Hosts(mesolith, 1) as hosts:
        tools, storage = hosts.directory / "tools", hosts.directory / "storage"
        for directory in (tools, storage):
            directory.mkdir()
        wrap_restic(hosts, tools)
        shop = start(hosts)
        appending, pruning = serve(hosts, storage, 8001, "app@end/1", "--append-only"), serve(hosts, storage, 8002, "prune2")
        key = "k" * 40

        def enable(location: str, password: str, *flags: str, prune: str = "prune2") -> subprocess.CompletedProcess:
            variables = {"RESTIC_REST_USERNAME": "user", "RESTIC_REST_PASSWORD": password, "MESOLITH_RECOVERY_KEY": key}
            variables |= {"MESOLITH_PRUNE_RESTIC_REST_USERNAME": "user", "MESOLITH_PRUNE_RESTIC_REST_PASSWORD": prune}
            return hosts.cli("backup", "enable", location, *flags, check=False, env=hosts.administrator() | variables)

        def stored() -> set[str]:
            return {file.name[:8] for file in storage.glob("volumes/snapshots/*")}

        assert "is not append-only" in enable(pruning, "prune2", "--append-only").stderr
        refused = enable(appending, "app@end/1", f"--prune-at={pruning}", prune="wrong3")
        assert "for pruning cannot delete" in refused.stderr and "wrong3" not in refused.stderr, refused
        assert enable(appending, "app@end/1", "--append-only", "--every=1mins", "--keep=1mins").returncode == 0
        save(shop, "one")
        first = {it[:8] for it in listed(hosts).values()}
        wait("the expiry", lambda: not first & {it["snapshot"][:8] for it in overview(hosts)["backups"]}, TIMEOUT)
        settle(hosts)
        assert first <= stored() and not failures(hosts) and "append-only; this cluster deletes no" in hosts.cli("backup", "status")

        assert enable(appending, "app@end/1", f"--prune-at={pruning}").returncode == 0
        second = {it[:8] for it in listed(hosts).values()}
        wait("the deletion", lambda: not second & stored(), TIMEOUT)
        assert not failures(hosts) and restore(shop) == "one"
        # Of all runs of restic, only deletions and the reads that check them have had the credentials for pruning.
        runs = (tools / "runs").read_text().split(f"{appending}".removeprefix("rest:http://"), 1)[1].splitlines()
        privileged = [it for it in runs if "prune2" in it]
        assert privileged and all({"forget", "list", "unlock", "config"} & set(it.split()) for it in privileged), privileged
        assert not any("--cache-dir" in it for it in privileged) and any("--cache-dir" in it for it in runs)
        check_old_restic(hosts, tools)


def wrap_restic(hosts: Hosts, directory: Path) -> None:
    (directory / "restic").write_text(WRAPPER.format(directory=directory, program=shutil.which("restic")))
    (directory / "restic").chmod(0o755)
    hosts.environment["PATH"] = f"{directory}:{hosts.environment['PATH']}"


def serve(hosts: Hosts, storage: Path, port: int, password: str, *flags: str) -> str:
    """Starts a REST server, and returns its location."""
    log = hosts.directory / f"rclone-{port}.log"
    words = ["serve", "restic", "--config=/dev/null", "--cache-objects=false", f"--addr={GATEWAY}:{port}", "--user=user"]
    with log.open("w") as output:
        server = subprocess.Popen(["rclone", *words, f"--pass={password}", *flags, storage], stderr=output)
    hosts.stack.callback(server.kill)
    wait("the server", lambda: "Serving" in log.read_text())
    return f"rest:http://{GATEWAY}:{port}"


def check_old_restic(hosts: Hosts, tools: Path) -> None:
    def causes() -> list[str]:
        return [it["cause"] for it in json.loads(hosts.cli("conditions", "--json")) if it["code"] == "restic-unsuitable"]

    assert not causes()
    (tools / "version").write_text("restic 0.12.1 compiled with go1.18.1 on linux/amd64\n")
    (tools / "restic").touch()
    [cause] = wait("the condition", causes, TIMEOUT)
    assert "needs restic 0.14.0, and the host has 0.12.1" in cause, cause
