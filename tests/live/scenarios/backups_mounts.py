"""Every writable mount is saved or listed as unprotected, and no service starts without data that it had."""

import contextlib
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from random import Random

from daemons import require, wait
from data_loss.projects import Projects, directory_of
from docker_run.images import save_all
from managed import Host, Hosts, ip
from overlay import wait_joined

from .node_changes import problems

RESOURCES = "--agent-flag=--resources=cpus:8;mem:8192;disk:1000000"


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    # /tmp can be a tmpfs, whose paths an agent does not record.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as temporary, Hosts(mesolith, 3) as hosts:
        (first, second, spare), srv = hosts, Path(temporary)
        save_all(hosts.registry)
        second.join(first.init(RESOURCES)[0], RESOURCES)
        hosts.all.pop()
        wait_joined(hosts)
        hosts.all.append(spare)
        projects = Projects(hosts)
        projects.enable_backups()
        check_drain(projects, second)
        hosts.cli("agent", "deactivate", second.name)
        check_missing_paths(projects, srv)
        check_missing_volume(projects)
        check_listing(projects, srv)
        check_saved_path(projects, srv)
        check_cluster(projects, srv, spare)


def bind(source: Path, **keys: dict) -> dict:
    return {"volumes": [{"type": "bind", "source": str(source), "target": "/d"} | keys]}


def check_drain(projects: Projects, host: Host) -> None:
    """`host` only places a new volume, and a service stops only once its target has the image."""
    hosts, image = projects.hosts, projects.hosts.registry / "rare.tar"
    shutil.copy(hosts.registry / "plain.tar", image)
    projects.up("moved", {"db": {"image": "rare", "volumes": ["data:/d"]}}, data={"x-mesolith": {"host": host.name}})
    assert directory_of(hosts, "moved").is_relative_to(host.work_dir)
    identity = ("exec", "db", "sh", "-c", "echo kept >/d/note; echo $MESOS_TASK_ID")
    before = projects.compose("moved", *identity)
    image.unlink()
    assert "cannot start /moved/db" in projects.run("node", "drain", host.name, "--wait", status=1)
    assert projects.compose("moved", *identity) == before != "\n"
    shutil.copy(hosts.registry / "plain.tar", image)
    projects.run("node", "drain", host.name, "--wait")
    wait("the former copy to leave", lambda: not any(host.work_dir.glob("agent/volumes/roles/*/moved.*")))
    assert projects.compose("moved", "exec", "db", "cat", "/d/note") == "kept\n"
    hosts.cli("agent", "reactivate", host.name)
    projects.compose("moved", "down", "-v")


@contextlib.contextmanager
def mounted(disk: Path, target: Path) -> Iterator[None]:
    subprocess.run(["mount", "--bind", disk, target], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)


def restart(projects: Projects, project: str) -> None:
    """Starts a stopped project without waiting for it."""
    projects.run("service", "restart", f"{project}/db", "--detach", "--force")


def check_missing_paths(projects: Projects, srv: Path) -> None:
    disk, target = srv / "disk", srv / "mnt"
    disk.mkdir()
    target.mkdir()
    with mounted(disk, target):
        projects.up("disk", {"db": bind(target / "db")})
        (target / "db/note").write_text("kept")
        projects.compose("disk", "stop")
    restart(projects, "disk")
    projects.await_reason("disk/db", "is not mounted")
    assert not any(target.iterdir())
    with mounted(disk, target):
        (target / "db").rename(target / "away")
        projects.await_reason("disk/db", f"mkdir -p {target}/db")
        (target / "away").rename(target / "db")
        wait("the service", lambda: projects.serving("disk/db"))
        assert projects.compose("disk", "exec", "db", "cat", "/d/note") == "kept"
        projects.compose("disk", "down")
        projects.run("service", "wipe", "disk", "host-paths.bind")

    projects.write("strict", {"db": bind(srv / "absent", bind={"create_host_path": False})})
    assert "`create_host_path` is false" in projects.compose("strict", "up", "--wait", status=1)
    assert not (srv / "absent").exists()
    projects.compose("strict", "down")


def check_missing_volume(projects: Projects) -> None:
    projects.up("named", {"db": {"volumes": ["data:/d"]}}, data={})
    directory = directory_of(projects.hosts, "named")
    (directory / "note").write_text("kept")
    projects.run("backup", "now", "named")
    projects.compose("named", "stop")
    shutil.rmtree(directory)
    restart(projects, "named")
    projects.await_reason("named/db", "directory is missing")
    assert "directory is missing" in projects.run("backup", "now", "named", status=1) and not directory.exists()
    projects.compose("named", "restore")
    wait("the service", lambda: projects.serving("named/db"))
    assert projects.compose("named", "exec", "db", "cat", "/d/note") == "kept"
    projects.run("backup", "now", "named")


def check_listing(projects: Projects, srv: Path) -> None:
    each = {"deploy": {"mode": "global"}, "volumes": ["own:/own"], "tmpfs": ["/memory"]}
    projects.up("plain", {"db": bind(srv / "plain"), "each": each}, own={})
    (srv / "plain/note").write_text("unsaved")
    output = projects.run("backup", "now", status=1)
    assert f"/plain/db: /d is not saved: {srv}/plain is a host path" in output and "host-paths" not in output, output
    assert "no volume that backups include" in projects.run("backup", "now", "plain", status=1)
    status = projects.status()
    listed = {(it["workload"], it["path"]) for it in status["unprotected"]}
    assert listed == {("/plain/db", "/d"), ("/plain/each", "/own"), ("/plain/each", "/memory")}, listed
    assert not any(it["name"].startswith("/plain") for it in status["subjects"]) and "UNPROTECTED" in projects.run("backup", "status")
    wait("the warning", lambda: "2 volume(s) get no backups" in problems(projects.hosts))
    first, second, _ = projects.hosts
    projects.hosts.cli("agent", "reactivate", second.name)
    projects.compose("named", "down", "-v")
    assert "files in a path of its host" in projects.run("node", "drain", first.name, status=1)
    projects.hosts.cli("agent", "deactivate", second.name)


def check_saved_path(projects: Projects, srv: Path) -> None:
    path = srv / "saved"
    projects.up("saved", {"db": bind(path, **{"x-mesolith": {"backup": True}})})
    (path / "note").write_text("saved")
    output = projects.run("backup", "now", "saved")
    assert "saved.host: saved" in output and "not saved" not in output and "host-paths" not in output, output
    (path / "note").write_text("later")
    (path / "other").write_text("later")
    projects.compose("saved", "restore")
    assert [it.read_text() for it in path.iterdir()] == ["saved"]
    assert [it.read_text() for it in projects.hosts.directory.glob("host*/agent/volumes/.replaced/*/*/other")] == ["later"]
    wait("the service", lambda: projects.serving("saved/db"))


def check_cluster(projects: Projects, srv: Path, spare: Host) -> None:
    hosts = projects.hosts
    assert "/plain/db: /d is not saved" in projects.run("backup", "now", status=1)
    for host in hosts.all[:-1]:
        host.stop(signal.SIGKILL)
        ip(f"link delete {host.name}")
    for name in ("plain", "saved"):
        shutil.rmtree(srv / name)
    (hosts.directory / "key").write_text(projects.key)
    spare.init(RESOURCES, f"--restore={projects.repository}", f"--key-file={hosts.directory / 'key'}")
    wait("the end of the restore", lambda: "the restore cannot start" in spare.log(), 300)
    projects.environment = hosts.administrator() | {"MESOLITH_MASTER": spare.address}
    wait("the saved service", lambda: projects.serving("saved/db"))
    assert (srv / "saved/note").read_text() == "saved" and "all volumes are restored" not in spare.log()
    projects.await_reason("plain/db", "mesolith service wipe /plain host-paths.bind")
    projects.await_reason("plain/each", "mesolith service restart")
    assert not (srv / "plain").exists()
    projects.run("service", "wipe", "plain", "host-paths.bind")
    projects.run("service", "restart", "plain/each")
    wait("the empty services", lambda: projects.serving("plain/db") and projects.serving("plain/each"))
