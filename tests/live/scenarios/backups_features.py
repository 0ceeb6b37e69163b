"""Every kind of volume keeps its files through a restore, a move and the restore of the cluster.

`FEATURES` selects cases, such as `pod,rename`.
"""

import contextlib
import io
import json
import os
import shutil
import signal
import socket
import stat
import subprocess
import tarfile
import tempfile
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from time import sleep
from typing import Any

from cluster import kill
from daemons import wait
from data_loss.site import Site, hosts_with, on
from docker_run.images import add, build_layer, save
from managed import Host, ip

IDLE = {"image": "plain", "command": "sleep 100000", "stop_grace_period": "0s", "volumes": ["data:/data"]}
SLEEP = ["--", "trap exit TERM; sleep 100000 & wait"]


def directories(site: Site, pattern: str) -> dict[Path, Host]:
    """Returns the directories of the volumes whose ids match."""
    places = [(host, f"{host.name}{it}/volumes/roles/*/{pattern}") for host in site.members for it in ("/agent", "-path", "-mount")]
    return {it: host for host, place in places for it in site.hosts.directory.glob(place)}


def create_disks(host: Host, cleanup: contextlib.ExitStack) -> list[dict]:
    """Returns a PATH and a MOUNT disk, whose roots and sizes differ from those of every other host."""
    roots, size = {it: Path(f"{host.work_dir}-{it}") for it in ("path", "mount")}, 32 + int(host.name[-1])
    for root in roots.values():
        root.mkdir()
        with root.with_suffix(".disk").open("wb") as file:
            file.truncate(size << 20)
        subprocess.run(["mkfs.ext4", "-q", file.name], check=True)
        subprocess.run(["mount", "-o", "loop", file.name, root], check=True)
        cleanup.callback(subprocess.run, ["umount", "--lazy", root], check=True)
    sources = [{"type": kind.upper(), kind: {"root": str(root)}} for kind, root in roots.items()]
    return [{"name": "disk", "type": "SCALAR", "scalar": {"value": size}, "disk": {"source": it}} for it in sources]


def directory(site: Site, pattern: str) -> Path:
    [found] = wait(f"one volume {pattern}", lambda: len(it := directories(site, pattern)) == 1 and it)
    return found


def describe(root: Path) -> dict[str, Any]:
    """Lists what a copy must keep. restic leaves out sockets."""

    def facts(path: Path) -> tuple:
        it = path.lstat()
        attributes = {name: os.getxattr(path, name) for name in os.listxattr(path, follow_symlinks=False) if name.startswith("user.")}
        is_file = stat.S_ISREG(it.st_mode)
        content = (it.st_nlink, it.st_mtime_ns, hash(path.read_bytes())) if is_file else path.is_symlink() and path.readlink()
        return it.st_mode, it.st_uid, it.st_gid, it.st_rdev, attributes, content

    return {str(it.relative_to(root)): facts(it) for it in [root, *root.rglob("*")] if not it.is_socket()}


def await_serving(site: Site, service: str) -> None:
    def is_serving() -> bool:
        return any(it["id"] == service and it["serving"] == it["desired"] > 0 for it in json.loads(site.admin("service", "list", "--json")))

    wait(service, is_serving)


def cycle(site: Site, service: str, *patterns: str) -> None:
    """Marks the volumes of a service, and checks them after a restore and after a move."""
    await_serving(site, service)
    for pattern in patterns:
        (directory(site, pattern) / "mark").write_text(pattern)
        (directory(site, pattern) / "allocated").write_bytes(bytes(1 << 20))
    before = [describe(directory(site, it)) for it in patterns]
    site.admin("backup", "now", service)
    for pattern in patterns:
        (directory(site, pattern) / "later").touch()
    site.admin("service", "restore", service)
    for step in ("restore", "move"):
        await_serving(site, service)
        after = [describe(directory(site, it)) for it in patterns]
        assert after == before, (step, before, after)
        assert all((directory(site, it) / "allocated").stat().st_blocks >= 2048 for it in patterns), step
        if step == "restore":
            site.drain(source := directories(site, patterns[0]).popitem()[1])
            wait("the move", lambda source=source: source not in directories(site, patterns[0]).values())


def run_service(site: Site, name: str, *flags: str) -> None:
    site.member("service", "run", name, "--image=plain", "--volume=data:/data=16", *flags, *SLEEP)


def instances(site: Site) -> None:
    run_service(site, "team/shards", "--instances=2")
    cycle(site, "/team/shards", "team_shards*#0", "team_shards*#1")


def pod(site: Site) -> None:
    container = {"resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "sleep 100000"}}}
    container |= {"volumeMounts": [{"name": "data", "mountPath": "data"}]}
    definition = {"id": "/pod", "containers": [container | {"name": it} for it in "ab"], "networks": [{"mode": "host"}]}
    status, body = site.hosts.request("POST", "/v2/pods", definition | {"volumes": [{"name": "data", "persistent": {"size": 16}}]})
    assert status == 201, body
    cycle(site, "/pod", "pod.*")


def rename(site: Site) -> None:
    run_service(site, "team/old")
    await_serving(site, "/team/old")
    (directory(site, "team_old*") / "mark").touch()
    site.back_up("team/old")
    (directory(site, "team_old*") / "mark").unlink()
    site.member("service", "remove", "team/old")
    wait("the rename", lambda: site.member("service", "move-volumes", "team/old", "team/new", check=False).returncode == 0)
    run_service(site, "team/new")
    site.member("service", "restore", "team/new")
    assert (directory(site, "team_old*") / "mark").exists()
    cycle(site, "/team/new", "team_old*")


def odd_files(site: Site) -> None:
    site.up("odd", {"idle": IDLE}, ["data"])
    root = directory(site, "team_odd*#data#*")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"/proc/self/fd/{os.open(root, os.O_PATH)}/a.sock")
    os.mkfifo(root / "fifo")
    os.mknod(root / "whiteout", stat.S_IFCHR, 0)
    for name in ("setuid", "new\nline", "-rf", os.fsdecode(b"\xff"), "x" * 255):
        (root / name).write_text("content")
    os.chown(root / "setuid", 7, 8)
    (root / "setuid").chmod(0o6750)
    os.setxattr(root / "setuid", "user.note", b"\0\1")
    (root / "hard").hardlink_to(root / "setuid")
    (root / "dangling").symlink_to("/nowhere")
    (root / "closed").mkdir(0)
    with (root / "sparse").open("wb") as file:
        file.truncate(8 << 20)
    os.chown(root, 999, 999)
    cycle(site, "/team/odd/idle", "team_odd*#data#*")


def uploads(site: Site) -> None:
    """An edit in the container and a later one of another uploaded file are both kept."""
    local = site.hosts.directory / "uploads/config"
    local.mkdir(parents=True)
    for name in "ab":
        (local / name).write_text("first")
    site.up("uploads", {"idle": IDLE | {"volumes": ["./config:/config"]}}, [])
    site.compose("uploads", "exec", "idle", "sh", "-c", "printf inside >/config/a")
    cycle(site, "/team/uploads/idle", "team_uploads*.bind#*")
    (local / "b").write_text("outside")
    site.compose("uploads", "up", "--wait")
    assert site.compose("uploads", "exec", "idle", "cat", "/config/a", "/config/b") == "insideoutside"


def replica_uploads(site: Site) -> None:
    """The copy that each replica has receives the deployed edits again after a restore."""
    local = site.hosts.directory / "copies/config"
    local.mkdir(parents=True)
    (local / "a").write_text("first")
    site.up("copies", {"idle": IDLE | {"volumes": ["./config:/config"], "deploy": {"placement": {"max_replicas_per_node": 1}}}}, [])
    site.compose("copies", "exec", "idle", "touch", "/config/data")
    wait("the anonymous volume", lambda: any(it["name"].startswith("/team/copies/") for it in site.status()["subjects"]))
    time = site.back_up("team/copies")
    (local / "a").write_text("second")
    site.compose("copies", "up", "--wait")
    site.compose("copies", "restore", "--at", time)
    await_serving(site, "/team/copies/idle")
    assert site.compose("copies", "exec", "idle", "cat", "/config/a", "/config/data") == "second"


def interrupted_fill(site: Site) -> None:
    """The agent dies while it copies an image's files to a volume. The container gets all, and they are on disk."""
    host, layer, count = site.members[2], io.BytesIO(build_layer()), 5000
    with tarfile.open(fileobj=layer, mode="a") as tar:
        for number in range(count):
            add(tar, f"seed/{number}", b"x")
    save(site.hosts.registry, "seeded", {"Env": ["PATH=/bin"]}, layer.getvalue())
    for mount, named, draft, first in (("/seed", [], "team_fill*/.draft", "seed/0"), ("data:/seed", ["data"], ".seeding", "0")):
        agent = host.daemon("agent")
        with ThreadPoolExecutor() as pool:
            # The deployment may report the failed launch.
            up = pool.submit(site.up, "fill", {"idle": IDLE | on(host) | {"image": "seeded", "volumes": [mount]}}, named)
            while not directories(site, f"{draft}/*"):
                assert not up.done(), up.exception()
                sleep(0.005)
            kill(agent)
        site.compose("fill", "up", "--wait")
        assert "delalloc" not in host.run("filefrag", "-v", directory(site, f"team_fill*/{first}"), check=False).stdout
        assert site.compose("fill", "exec", "idle", "sh", "-c", "cat /seed/*") == "x" * count
        assert ("/team/fill" in site.member("service", "volumes")) == bool(named)
        site.compose("fill", "down", "-v")


def destroyed(site: Site) -> None:
    """Destroyed volumes return, before or after the project is deployed again."""
    site.up("destroyed", {"idle": IDLE}, ["data"])
    site.compose("destroyed", "exec", "idle", "touch", "/data/mark")
    time = site.back_up("team/destroyed")
    for commands in ([["restore", "--at", time], ["up", "--wait"]], [["up", "--wait"], ["restore", "--at", time]]):
        site.compose("destroyed", "down", "-v")
        wait("the destruction", lambda: not directories(site, "team_destroyed*"))
        for words in commands:
            site.compose("destroyed", *words)
        await_serving(site, "/team/destroyed/idle")
        site.compose("destroyed", "exec", "idle", "test", "-e", "/data/mark")


def stopped(site: Site) -> None:
    site.up("stopped", {"idle": IDLE}, ["data"])
    site.compose("stopped", "exec", "idle", "touch", "/data/mark")
    site.compose("stopped", "stop")
    site.compose("stopped", "restore", "--at", site.back_up("team/stopped"))
    site.drain(site.owner("/team/stopped/data"))
    assert not site.compose("stopped", "ps", "-q")
    site.compose("stopped", "start")
    site.compose("stopped", "exec", "idle", "test", "-e", "/data/mark")


def labels(site: Site) -> None:
    dump = IDLE | {"labels": {"mesolith.backup.dump": "test ! -e /data/broken || { echo no dump >&2; exit 3; }"}}
    site.up("labels", {"dump": dump, "cache": IDLE | {"labels": {"mesolith.backup": "off"}, "volumes": ["cache:/data"]}}, ["data", "cache"])
    site.compose("labels", "exec", "dump", "touch", "/data/broken")
    result = site.member("backup", "now", "team/labels", check=False)
    assert result.returncode == 1 and "no dump" in result.stderr, result
    site.compose("labels", "exec", "dump", "rm", "/data/broken")
    site.back_up("team/labels")
    assert "cache" not in site.member("backup", "list", "team/labels")
    site.compose("labels", "down", "-v")


def array(site: Site) -> None:
    """A move waits for the running tasks of an array, and loses none of their writes."""
    job = IDLE | {"command": ["sh", "-c", "sleep 2; echo $$MESOLITH_JOB_INDEX >>/data/done"], "restart": "no"}
    site.up("array", {"idle": IDLE, "work": job | {"x-mesolith": {"schedule": "0 0 29 2 *"}}}, ["data"])
    name = "team.array.work"
    spec = json.loads(site.hosts.request("GET", f"/api/workloads/jobs/{name}")[1])["spec"]
    status, body = site.hosts.request("PUT", "/api/workloads/jobs", {"jobs": [spec | {"count": 12, "parallelism": 2}]})
    assert status < 300, body
    site.member("job", "start", name, "--detach")
    wait("the first task", lambda: (directory(site, "team_array*#data#*") / "done").exists())
    site.back_up("team/array")
    site.drain(site.owner("/team/array/data"))
    site.member("job", "wait", name)
    assert sorted(map(int, (directory(site, "team_array*#data#*") / "done").read_text().split())) == list(range(12))


def quota(site: Site) -> None:
    """A move needs no further quota, and leaves the quota as it was."""
    site.admin("namespace", "create", "small", "--quota", "cpus:1;mem:256;disk:100")
    site.admin("service", "run", "small/db", "--image=plain", "--cpus=1", "--mem=256", "--volume=data:/data=100", *SLEEP)
    before = site.hosts.request("POST", "/api/v1", {"type": "GET_QUOTA"})
    cycle(site, "/small/db", "small_db*")
    assert before[0] == 200 and site.hosts.request("POST", "/api/v1", {"type": "GET_QUOTA"}) == before


def spread(site: Site) -> None:
    """The members of a database start on different hosts, also under a quota that one host would satisfy."""
    site.admin("namespace", "create", "ring", "--quota", "cpus:3;mem:768;disk:100")
    site.admin("service", "run", "ring/db", "--image=plain", "--instances=3", "--volume=data:/data=16", *SLEEP)
    await_serving(site, "/ring/db")
    site.up("ring", {it: IDLE | {"volumes": [f"data-{it}:/data"]} for it in "abc"}, [f"data-{it}" for it in "abc"])
    for pattern in ("ring_db*", "team_ring*"):
        assert set(directories(site, pattern).values()) == set(site.members), pattern
    site.admin("service", "remove", "ring/db", "--destroy-volumes")
    site.compose("ring", "down", "-v")


def disks(site: Site) -> None:
    """The MOUNT disk has no space for two copies, and the move goes to a smaller one if there is no other."""
    volumes = [{"containerPath": it, "persistent": {"type": it, "size": 20}} for it in ("path", "mount")]
    status, body = site.hosts.request("POST", "/v2/apps", {"id": "/disks", "cmd": "sleep 100000", "container": {"volumes": volumes}})
    assert status == 201, body
    await_serving(site, "/disks")
    (directory(site, "disks*#mount#*") / "large").write_bytes(os.urandom(18 << 20))
    cycle(site, "/disks", "disks*#path#*", "disks*#mount#*")
    assert any(site.hosts.directory.glob("host*/agent/volumes/.replaced/*/disks*#mount#*/later"))


def ports(site: Site) -> None:
    """A member with a fixed port stays, if every other host has one."""
    app = {"id": "/members", "instances": 3, "cmd": "sleep 100000", "portDefinitions": [{"port": 31379}], "requirePorts": True}
    container = {"volumes": [{"containerPath": "data", "persistent": {"size": 16}}]}
    status, body = site.hosts.request("POST", "/v2/apps", app | {"container": container})
    assert status == 201, body
    await_serving(site, "/members")
    try:
        result = site.admin("node", "drain", site.members[1].name, check=False)
        assert result.returncode == 1 and "ports" in result.stderr, result
    finally:
        site.admin("service", "remove", "members", "--destroy-volumes")


def operate(host: Host, kind: str, **content: Any) -> None:
    [agent] = [it["id"] for it in json.loads(host.hosts.request("GET", "/slaves")[1])["slaves"] if it["hostname"] == host.name]
    status, body = host.hosts.request("POST", "/api/v1", {"type": kind.upper(), kind: {"agent_id": {"value": agent}} | content})
    assert status < 300, body


def create_volume(host: Host, role: str, name: str) -> dict[str, Any]:
    """Creates a framework's volume, whose reservation has no labels."""
    disk = {"name": "disk", "type": "SCALAR", "scalar": {"value": 16}}
    disk |= {"reservations": [{"type": "DYNAMIC", "role": role, "principal": "admin"}]}
    volume = disk | {"disk": {"persistence": {"id": name, "principal": "admin"}, "volume": {"mode": "RW", "container_path": "data"}}}
    operate(host, "reserve_resources", resources=[disk])
    operate(host, "create_volumes", volumes=[volume])
    return volume


def pending_restore(site: Site) -> None:
    """A restore that cannot install a framework's volume delays no backup of another role."""

    def is_saved(role: str) -> bool:
        return any(it["name"].startswith(f"{role}:") and it["lastMs"] for it in site.status()["subjects"])

    host = site.members[1]
    volumes = [create_volume(host, "red", "stuck")]
    wait("the first backup", lambda: is_saved("red"))
    # The installation replaces a file at this path.
    (obstacle := host.work_dir / "agent/meta/merges/red/stuck").mkdir(parents=True)
    with ThreadPoolExecutor() as pool:
        restore = pool.submit(site.admin, "backup", "restore-volume", "red:stuck")
        wait("the installation", lambda: any(it["phase"] == "installing" for it in site.status()["transfers"]))
        volumes.append(create_volume(host, "blue", "unrelated"))
        wait("the other role's backup", lambda: is_saved("blue"))
        assert not restore.done()
        obstacle.rmdir()
        restore.result()
    operate(host, "destroy_volumes", volumes=volumes)


def framework(site: Site) -> None:
    host = site.members[1]
    create_volume(host, "other", "foreign")
    (directory(site, "foreign") / "mark").touch()
    result = site.admin("node", "drain", host.name, check=False)
    assert result.returncode == 1 and "Mesos framework" in result.stderr, result
    assert "foreign" not in site.member("backup", "status", check=False).stdout


def removed(site: Site) -> None:
    """After `node remove --force`, no kind of volume starts empty, and each can be restored."""
    host, others = site.members[1], site.members[::2]
    if not directories(site, "foreign"):
        framework(site)
    for it in others:
        site.admin("agent", "deactivate", it.name)
    run_service(site, "team/lost")
    site.up("gone", {"named": IDLE, "anonymous": IDLE | {"volumes": ["/data"]}}, ["data"])
    await_serving(site, "/team/lost")
    (directory(site, "team_lost*") / "mark").touch()
    for name in ("named", "anonymous"):
        site.compose("gone", "exec", name, "touch", "/data/mark")
    wait("the anonymous volume", lambda: sum(it["name"].startswith("/team/gone/") for it in site.status()["subjects"]) == 2)
    for it in others:
        site.admin("agent", "reactivate", it.name)
    site.admin("backup", "now")
    before = {it.name: describe(it) for it in directories(site, "*")}
    groups = {it["name"].split("/")[1] for it in site.status()["subjects"] if it["host"] == host.name and it["name"].startswith("/")}
    host.stop(signal.SIGKILL)
    ip(f"link delete {host.name}")
    site.members = others
    site.admin("node", "remove", host.name, "--force")
    wait("the advice", lambda: "service restore" in site.admin("service", "show", "team/lost"))
    for group in groups:
        site.admin("service", "restore", group, "--lost")
    site.admin("backup", "restore-volume", "other:foreign")
    for service in ("/team/lost", "/team/gone/named", "/team/gone/anonymous"):
        await_serving(site, service)
    for name in ("named", "anonymous"):
        site.compose("gone", "exec", name, "test", "-e", "/data/mark")
    after = {it.name: describe(it) for it in directories(site, "*")}
    assert after == before, [name for name in before | after if before.get(name) != after.get(name)]


def cluster(site: Site) -> None:
    site.admin("backup", "now")
    before = {it.name: describe(it) for it in directories(site, "*")}
    services = [it["id"] for it in json.loads(site.admin("service", "list", "--json")) if it["serving"]]
    for host in site.members:
        host.stop(signal.SIGKILL)
        ip(f"link delete {host.name}")
    site.members = site.hosts.all[3:]
    site.restore_cluster(site.members[0], site.hosts.directory / "repository", (site.hosts.directory / "key").read_text())
    for service in services:
        await_serving(site, service)
    after = {it.name: describe(it) for it in directories(site, "*")}
    assert after == before, [name for name in before | after if before.get(name) != after.get(name)]


CASES: list[Callable[[Site], None]] = [ports, instances, pod, rename, odd_files, uploads, destroyed, stopped, labels, array, quota]
CASES += [replica_uploads, interrupted_fill, spread, disks, pending_restore, framework, removed, cluster]


@contextlib.contextmanager
def installed(mesolith: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        yield shutil.copy(mesolith, f"{directory}/mesolith")


def run(mesolith: str, _: Random) -> None:
    with installed(mesolith) as binary, hosts_with(binary, 4) as hosts, contextlib.ExitStack() as cleanup:
        save(hosts.registry, "plain", {"Env": ["PATH=/bin"]}, build_layer())
        site, failed = Site(hosts, hosts.all[:3], disks=lambda it: create_disks(it, cleanup)), []
        # As after the installation of a package, the daemons run from a deleted file.
        os.replace(shutil.copy(mesolith, f"{binary}.new"), binary)
        (hosts.directory / "key").write_text(site.admin("backup", "enable", hosts.directory / "repository"))
        for case in CASES:
            if case.__name__ in os.environ.get("FEATURES", case.__name__).split(","):
                site.step(case.__name__)
                try:
                    case(site)
                except Exception:  # noqa: BLE001 - the remaining cases still run
                    traceback.print_exc()
                    failed.append(case.__name__)
        assert not failed, failed
