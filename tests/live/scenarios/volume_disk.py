"""The disk with a host's volumes is unmounted, returns, and is replaced by an empty one."""

import re
import tempfile
from pathlib import Path
from random import Random

from daemons import require, wait
from data_loss.projects import Projects
from docker_run.images import save_all
from managed import Hosts
from overlay import wait_joined

from .backups_mounts import RESOURCES, mounted, restart
from .shared_hosts import causes

SERVICES = {"db": {"volumes": ["data:/d"]}}


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    # /tmp can be a tmpfs, which an agent does not record.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as temporary, Hosts(mesolith, 1) as hosts:
        [host] = hosts
        volumes, disk, spare = host.work_dir / "agent/volumes", Path(temporary, "disk"), Path(temporary, "spare")
        for directory in (volumes, disk, spare):
            directory.mkdir(parents=True)
        save_all(hosts.registry)
        with mounted(disk, volumes):
            host.init(RESOURCES)
            wait_joined(hosts)
            projects = Projects(hosts)
            prepare(projects)
        check_unmounted(projects, volumes)
        with mounted(disk, volumes):
            check_returned(projects, disk)
        with mounted(spare, volumes):
            check_replaced(projects)


def prepare(projects: Projects) -> None:
    projects.enable_backups()
    projects.up("old", SERVICES, data={})
    projects.compose("old", "exec", "db", "sh", "-c", "echo kept >/d/note")
    projects.run("backup", "now", "old")
    projects.compose("old", "stop")


def check_unmounted(projects: Projects, volumes: Path) -> None:
    wait("the condition", lambda: "which is not mounted" in causes(projects.hosts, "data-path-failing"))
    projects.write("new", SERVICES, data={})
    projects.compose("new", "up", "--wait", "--wait-timeout=3", status=1)
    restart(projects, "old")
    for service in ("old/db", "new/db"):
        projects.await_reason(service, "which is not mounted")
    assert not list(volumes.iterdir())


def check_returned(projects: Projects, disk: Path) -> None:
    wait("both services", lambda: projects.serving("old/db") and projects.serving("new/db"))
    assert len(list(disk.glob("roles/*/*"))) == 2
    wait("the end of the condition", lambda: not causes(projects.hosts, "data-path-failing"))
    for project in ("old", "new"):
        projects.compose(project, "stop")


def check_replaced(projects: Projects) -> None:
    """Both remedies in the error message work."""
    for project in ("old", "new"):
        restart(projects, project)
        projects.await_reason(f"{project}/db", "directory is missing")
    projects.compose("old", "restore")
    remedy = re.search("`(mkdir -p .*?)`", projects.run("why", "new/db"))[1]
    projects.hosts.all[0].run("sh", "-c", remedy)
    wait("both services", lambda: projects.serving("old/db") and projects.serving("new/db"))
    assert projects.compose("old", "exec", "db", "cat", "/d/note") == "kept\n"
