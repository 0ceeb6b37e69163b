"""Snapshots, backups and moves keep their data through killed daemons, killed programs and a corrupt repository."""

import json
import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from random import Random

from cluster import descendants, kill
from daemons import TIMEOUT, wait
from data_loss.gate import RSYNC_CLIENT, Gate
from data_loss.keys import passwords
from data_loss.ledger import Ledger
from data_loss.site import CODE, WEB, Site, hosts_with, on, reflinks
from managed import Host

MAPPED = {"image": "site", "command": "python3 /code/mapped.py", "volumes": [CODE, "data:/data"], "stop_grace_period": "0s"}
MAPPED |= {"healthcheck": {"test": "test -e /data/found", "interval": "2s", "timeout": "3s", "retries": 2, "start_period": "60s"}}
BANK = "/team/shop/sqlite"


def run(mesolith: str, _: Random) -> None:
    with hosts_with(mesolith, 4, "site") as hosts, reflinks(hosts.all[2], 40):
        gate = Gate(hosts)
        site, repository = Site(hosts, hosts.all[:3], masters=3), hosts.directory / "repository"
        key = site.admin("backup", "enable", repository)
        site.up("copied", {"writer": MAPPED | on(hosts.all[1])}, ["data"])
        check_mapped_pages(site, "copied")
        check_killed_agent(site, gate)
        site.compose("copied", "down", "-v")
        site.up("cloned", {"writer": MAPPED | on(hosts.all[2])}, ["data"])
        with gate.closed(RSYNC_CLIENT):
            check_mapped_pages(site, "cloned")
        check_full_disk(site, gate)
        site.compose("cloned", "down", "-v")

        site.up("shop", {"web": WEB}, ["sqlite"])
        ledger = site.ledger("sqlite")
        with ledger.load():
            check_killed_restic(site, gate, repository, key)
            check_failed_copies(site, gate, ledger)
            for phase in ("copying", "stopping", "installing"):
                for victim in ("source", "target", "leader"):
                    check_interrupted_move(site, gate, ledger, phase, victim)
            check_failed_installation(site, gate, ledger)
        ledger.check(ledger.acknowledged, ledger.acknowledged)
        check_rehearsal(site, ledger, repository, key)
        with ledger.load():
            check_corruption(site, repository)


def start(site: Site, *words: str) -> subprocess.Popen:
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    return subprocess.Popen([site.hosts.mesolith, *words], env=site.hosts.administrator(), **options)


def finish(command: subprocess.Popen) -> tuple[int, str]:
    output, _ = command.communicate(timeout=3 * TIMEOUT)
    return command.returncode, output


def found(site: Site, project: str) -> list[int]:
    """Returns when the writer has started, and the counters that it has found."""
    result = wait("the writer", lambda: site.compose(project, "exec", "writer", "cat", "/data/found", check=False).stdout)
    return [int(it) for it in result.split()]


def check_mapped_pages(site: Site, project: str) -> None:
    site.step(f"mapped pages are {project}")
    for _ in range(2):
        [started, *_] = found(site, project)
        site.compose(project, "restore", "--at", site.back_up(f"team/{project}"))
        _, lasting, brief, plain = wait("the restart", lambda before=started: (it := found(site, project))[0] > before and it)
        assert lasting >= brief >= plain >= max(1, lasting - 1), (lasting, brief, plain)


def is_paused(site: Site) -> bool:
    root, groups = Path("/sys/fs/cgroup"), f"{site.hosts.directory.name}-*/**"
    files = [*root.glob(f"freezer/{groups}/freezer.state"), *root.glob(f"{groups}/cgroup.freeze")]
    files += [*root.glob(f"unified/{groups}/cgroup.freeze")]
    return any(it.read_text().strip() in ("FROZEN", "1") for it in files)


def check_killed_agent(site: Site, gate: Gate) -> None:
    site.step("the agent is killed during a pause")
    before, host = found(site, "copied"), site.owner("/team/copied/data")
    with gate.closed(RSYNC_CLIENT):
        backup = start(site, "backup", "now", "team/copied")
        gate.hold(lambda: is_paused(site))
        # Its health check would have failed twice by now.
        time.sleep(12)
        host.crash("agent")
        wait("the thaw", lambda: not is_paused(site), 4)
    finish(backup)
    wait("the agent", lambda: site.hosts.nodes()[host.name]["agent"])
    site.back_up("team/copied")
    assert found(site, "copied") == before


def check_full_disk(site: Site, gate: Gate) -> None:
    site.step("the disk fills up while a snapshot is stored")
    before, disk = found(site, "cloned"), site.owner("/team/cloned/data").work_dir
    assert disk.is_mount()
    with gate.closed("^restic .* backup --[fp]"), tempfile.TemporaryFile(dir=disk) as filler:
        backup = start(site, "backup", "now", "team/cloned")
        gate.hold()
        # The host's reserve is 2 GB.
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free - (1500 << 20))
        status, output = finish(backup)
    assert status == 1 and "too little space" in output and not any(disk.glob("agent/volumes/.snapshots/*")), output
    wait("the free space", lambda: shutil.disk_usage(disk).free > 4 << 30)
    site.back_up("team/cloned")
    assert found(site, "cloned") == before


def kill_when_locked(pid: int, repository: Path) -> None:
    locks, deadline = repository / "volumes/locks", time.monotonic() + TIMEOUT
    earlier = set(locks.iterdir())
    while not any("tmp" not in it.name for it in set(locks.iterdir()) - earlier):
        assert time.monotonic() < deadline, "restic has taken no lock"
        time.sleep(0.005)
    kill(pid)


def check_killed_restic(site: Site, gate: Gate, repository: Path, key: str) -> None:
    site.step("restic is killed")
    site.admin("backup", "now")
    with gate.closed("^restic .* backup --[fp]"):
        backup = start(site, "backup", "now", "team/shop")
        pid = gate.hold()
    kill_when_locked(pid, repository)
    status, output = finish(backup)
    assert status == 1 and "restic" in output, output
    site.admin("backup", "now")
    environment = site.hosts.environment | {"RESTIC_PASSWORD": passwords(key)["volumes"]}
    restic = ["restic", "--quiet", "--no-cache", "-r", repository / "volumes"]
    subprocess.run([*restic, "unlock"], env=environment, check=True)
    with subprocess.Popen([*restic, "prune"], env=environment) as prune:
        kill_when_locked(prune.pid, repository)
    site.admin("backup", "now")


def active(site: Site) -> dict:
    """Returns the running move, or nothing."""
    return next((it for it in site.status()["transfers"] if it["phase"] not in ("done", "failed")), {})


def copies(site: Site) -> list[Host]:
    return [it for it in site.members if any(it.work_dir.glob("agent/volumes/roles/*/*/bank.db"))]


def count_servers() -> int:
    def is_server(pid: int) -> bool:
        try:
            return Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"python3\0/code/server.py")
        except OSError:
            return False

    return sum(map(is_server, descendants()))


def settle(site: Site, ledger: Ledger, source: Host) -> Host:
    """Waits for one owner with all commits, and returns it."""
    wait("all agents", lambda: site.status() and all(it["agent"] for it in site.hosts.nodes().values()))
    wait("the end of the move", lambda: not active(site), 2 * TIMEOUT)
    site.admin("agent", "reactivate", source.name, check=False)
    ledger.await_commits()
    owner = site.owner(BANK)
    wait("the release of the former copy", lambda: copies(site) == [owner])
    assert count_servers() == 1
    assert owner is source or any(source.work_dir.glob("agent/volumes/.replaced/*/*/bank.db"))
    for replaced in source.work_dir.glob("agent/volumes/.replaced/*"):
        shutil.rmtree(replaced)
    return owner


def check_failed_copies(site: Site, gate: Gate, ledger: Ledger) -> None:
    source = site.owner(BANK)
    site.step("the final copy fails")
    with gate.closed(RSYNC_CLIENT):
        drain = start(site, "node", "drain", source.name, "--wait")
        kill(gate.hold(lambda: active(site)["phase"] == "stopping"))
    status, output = finish(drain)
    assert status == 1 and "rsync" in output and settle(site, ledger, source) is source, output

    site.step("the first copy is lost")
    with gate.closed(RSYNC_CLIENT):
        drain = start(site, "node", "drain", source.name, "--wait")
        gate.hold(lambda: active(site)["phase"] == "stopping")
        [copy] = site.hosts.directory.glob("host*/agent/volumes/.arrivals/*/data/*/bank.db")
        copy.unlink()
    status, output = finish(drain)
    assert status == 0 and settle(site, ledger, source) is not source, output


def check_interrupted_move(site: Site, gate: Gate, ledger: Ledger, phase: str, victim: str) -> None:
    site.step(f"the {victim} is killed while a move is {phase}")
    source, leader = site.owner(BANK), site.hosts.leader()
    with gate.closed(RSYNC_CLIENT):
        drain = start(site, "node", "drain", source.name, "--wait")
        gate.hold(lambda: active(site)["phase"] == ("copying" if phase == "copying" else "stopping"))
        [target] = [it for it in site.members if it.name == active(site)["host"]]
        host, daemon = {"source": (source, "agent"), "target": (target, "agent"), "leader": (leader, "master")}[victim]
        pid = host.daemon(daemon)
        if phase != "installing":
            host.crash(daemon)
    if phase == "installing":
        # The target creates the empty volume once it is the owner, and then replaces it.
        [name] = [it.parent.name for it in source.work_dir.glob("agent/volumes/roles/*/*/bank.db")]
        deadline = time.monotonic() + TIMEOUT
        while not any(it.name == name for it in target.work_dir.glob("agent/volumes/roles/*/*")):
            assert time.monotonic() < deadline, "the target has not become the owner"
            time.sleep(0.002)
        kill(pid)
    status, output = finish(drain)
    wait("the restart", lambda: all(it.daemon("master") and it.daemon("agent") for it in site.members))
    assert settle(site, ledger, source) is not source or status != 0, output


def check_failed_installation(site: Site, gate: Gate, ledger: Ledger) -> None:
    site.step("the target owns the volume, but cannot install it")
    source = site.owner(BANK)
    with gate.closed(RSYNC_CLIENT):
        drain = start(site, "node", "drain", source.name, "--wait")
        gate.hold(lambda: active(site)["phase"] == "stopping")
        [target] = [it for it in site.members if it.name == active(site)["host"]]
        [volume] = [it.parent for it in source.work_dir.glob("agent/volumes/roles/*/*/bank.db")]
        # The installation replaces a file at this path.
        obstacle = target.work_dir / "agent/meta/merges" / volume.parent.name / volume.name
        obstacle.unlink(missing_ok=True)
        obstacle.mkdir(parents=True)
    status, output = finish(drain)
    assert status == 1 and "Is a directory" in output and settle(site, ledger, source) is source, output
    shutil.rmtree(obstacle, ignore_errors=True)


def check_rehearsal(site: Site, ledger: Ledger, repository: Path, key: str) -> None:
    site.step("a rehearsal")
    spare, job = site.hosts.all[3], {"image": "site", "command": "true", "restart": "no", "x-mesolith": {"schedule": "* * * * *"}}
    site.up("cron", {"tick": job}, [])
    site.admin("backup", "now")
    wait("the verification", lambda: not any(it["progress"] for it in site.status()["subjects"]))
    files, addresses, saved = sorted(repository.rglob("*")), ledger.addresses, dict(ledger.acknowledged)
    site.restore_cluster(spare, repository, key, "--rehearsal")
    ledger.addresses = [spare.ip]
    ledger.check(saved, saved)
    ledger.addresses = addresses

    def trial(*words: str) -> subprocess.CompletedProcess:
        return site.admin(*words, env=site.environment | {"MESOLITH_MASTER": spare.address}, check=False)

    assert "rehearsal" in trial("backup", "now", "team").stderr
    time.sleep(63 - time.time() % 60)
    sandboxes = "agent/slaves/*/frameworks/*/executors/*tick*"
    wait("the original's job", lambda: any(any(it.work_dir.glob(sandboxes)) for it in site.members))
    assert not any(spare.work_dir.glob(sandboxes)) and sorted(repository.rglob("*")) == files
    spare.stop()
    site.compose("cron", "down")
    assert sorted(site.hosts.nodes()) == [it.name for it in site.members]


def check_corruption(site: Site, repository: Path) -> None:
    site.step("the packs are corrupt")
    for pack in repository.glob("volumes/data/*/*"):
        content = pack.read_bytes()
        pack.write_bytes(bytes(len(content) // 2) + content[len(content) // 2 :])
    result = site.compose("shop", "restore", check=False)
    assert result.returncode == 1 and "restic failed" in result.stderr, result
    before = json.loads(site.member("backup", "list", "--json"))
    site.admin("backup", "enable", repository, "--every=1mins", "--keep=1mins")
    wait("the failed verification", lambda: any(it["failure"] and it["name"] == "(verification)" for it in site.status()["subjects"]), 200)
    assert json.loads(site.member("backup", "list", "--json"))[: len(before)] == before
