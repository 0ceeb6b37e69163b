"""The mounts of a Compose file are as declared, and keep their storage through edits, other checkouts and `down`."""

import json
import os
import random
import shutil
from pathlib import Path
from typing import Any

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts

from .compose import TOOLS

COMMON = {"image": "plain", "init": True, "command": "sleep 1000", "restart": "always", "stop_grace_period": "0s"}
COMMON |= {"x-mesolith": {"monitor": "0s"}}


class Checkout:
    def __init__(self, hosts: Hosts, name: str, directory: str = "") -> None:
        self.hosts, self.name, self.directory = hosts, name, hosts.directory / (directory or name)

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def define(self, *mounts: Any, volumes: dict | None = None, others: dict | None = None, **keys: Any) -> None:
        services = {name: COMMON | it for name, it in ({"app": {"volumes": mounts} | keys} | (others or {})).items()}
        self.write({"compose.yaml": json.dumps({"name": self.name, "services": services, "volumes": volumes or {}})})

    def compose(self, *words: str, status: int = 0) -> str:
        environment = self.hosts.environment | {"HOME": str(self.hosts.directory / "home")}
        result = self.hosts.cli("compose", *words, check=False, cwd=self.directory, env=environment, input="")
        assert result.returncode == status, result
        return result.stdout + result.stderr

    def up(self, *mounts: Any, status: int = 0, **keys: Any) -> str:
        if mounts:
            self.define(*mounts, **keys)
        return self.compose("up", "--wait", "--wait-timeout", "30", status=status)

    def expect(self, script: str, words: str = "", service: str = "app") -> None:
        output = self.compose("exec", service, "sh", "-ec", script)
        assert output.split() == words.split(), (script, output)

    def volumes(self) -> set[str]:
        listed = json.loads(self.hosts.cli("service", "volumes", self.name, "--json"))
        return {it["name"] for it in listed if it["state"] != "destroying"}

    def tasks(self) -> dict[str, str]:
        """Returns the host of each running task."""
        instances = json.loads(self.hosts.cli("service", "show", f"{self.name}/app", "--json"))["instances"]
        return {task["id"]: it["host"] for it in instances for task in it["tasks"] if task["state"] == "TASK_RUNNING"}


def check_names(hosts: Hosts) -> None:
    project = Checkout(hosts, "names")
    project.up("data:/data", volumes={"data": {"name": "live"}})
    project.expect("mkdir /data/part; echo live >/data/part/rows")
    assert "keeps its data" in project.up("data:/data", volumes={"data": {"name": "scratch"}})
    project.expect("ls /data")
    project.compose("down", "-v")
    assert project.volumes() == {"data"}
    part = {"type": "volume", "source": "renamed", "target": "/part", "volume": {"subpath": "part"}}
    project.define(part, "new:/new", volumes={"renamed": {"name": "live", "external": True}, "new": {"external": True}})
    assert "no volume 'new'" in project.compose("up", "-d", status=1)
    project.compose("up", "-d", "--create-external")
    assert "no changes" in project.up()
    project.expect("cat /part/rows", "live")
    project.compose("down", "-v")
    assert project.volumes() == {"data", "new"}
    project.compose("-p", "names", "down", "-v")
    assert project.volumes() == {"new"}


def check_checkouts(hosts: Hosts) -> None:
    first, second, moved = (Checkout(hosts, "paths", it) for it in ("paths", "other/deeper/paths", "paths/deploy"))
    first.write({"data/rows": "stale", "data/photo": "photo", "db": "stale", "conf/a": "conf"})
    second.write({"data/.gitkeep": ""})
    fixed = ["~/appdata:/a", f"{first.directory}/absolute:/b", f"{first.directory}/conf:/conf:ro"]
    first.up(*fixed, "./data:/c", "./db:/db")
    first.expect("echo own | tee /a/rows /b/rows /c/rows >/db")
    volumes, script = first.volumes(), "cat /a/rows /b/rows /c/rows /db /c/photo"
    assert "no changes" in moved.up(*fixed, "../data:/c", "../db:/db")
    second.up(*fixed, "./data:/c", "./db:/db")
    second.expect(f"{script} /conf/a", "own own own own photoconf")
    for checkout in (moved, second):
        first.compose("down", "-v")
        checkout.up()
        checkout.expect(script, "own own own own photo")
    assert first.volumes() == volumes
    assert "`volume: data.bind` to keep it" in first.up("./fresh:/c", status=1)
    fresh = {"type": "bind", "source": "./fresh", "target": "/c", "x-mesolith": {"volume": "fresh.bind"}}
    assert "no longer the volume 'data.bind'" in first.up(fresh)
    first.expect("ls /c")
    first.compose("down")


def check_edits(hosts: Hosts) -> None:
    project, target = Checkout(hosts, "edits"), "/var/lib/grafana/dashboards"
    project.write({"app/code": "1 ", "app/old": "1 ", "app/passwords": "1 ", "dashboards/a": "1 ", "db.sqlite3": "1 "})
    project.write({"app/media/photo": "\0", "app/__pycache__/code": "\0a", "app/logo": "\0a"})
    mounts = ["./app:/app", "./db.sqlite3:/app/db.sqlite3:rw", "./app.conf:/etc/app.conf"]
    project.up(*mounts, f"./dashboards:{target}")
    project.expect("cd /app; echo own | tee schedule passwords __pycache__/code >db.sqlite3; chown app code")
    project.write(dict.fromkeys(["app/code", "app/passwords", "app/new/file", "dashboards/a", "db.sqlite3", "app.conf"], "2 "))
    (project.directory / "app/old").unlink()
    shutil.rmtree(project.directory / "app/media")
    project.write({"app/__pycache__/code": "\0b", "app/logo": "\0b"})
    skipped = "may be data: /app/passwords, /app/db.sqlite3; kept files that are missing locally (1), which may be data: /app/media/photo"
    assert skipped in (output := project.up(*mounts, f"./dashboards:{target}:ro", status=1)), output
    project.expect(f"cd /app; cat code new/file {target}/a /etc/app.conf schedule passwords db.sqlite3", "2 2 2 2 own own own")
    project.expect(f"[ ! -e /app/old ]; stat -c %U /app/code; ! touch {target}/b 2>/dev/null", "app")
    project.expect("[ -e /app/media/photo ]; tail -c 1 /app/logo", "b")
    assert skipped in project.compose("logs")
    copy = Checkout(hosts, "edits", "copy")
    shutil.copytree(project.directory, copy.directory)
    os.utime(copy.directory / "app/code", (1, 1))
    assert "no changes" in copy.up(status=1)
    assert skipped in copy.compose("up", "-d", "--allow-skipped-edits")
    project.compose("rollback")
    project.expect(f"cd /app; cat code old {target}/a schedule passwords", "1 1 1 own own")
    project.compose("down")


def check_deletions(hosts: Hosts) -> None:
    """A clone lacks the files that Git ignores, even at the same path."""
    project = Checkout(hosts, "clones")
    project.write({"app/code": "1 ", "app/old": "1 ", "app/notes": "1 "})
    project.up("./app:/app", "./missing:/missing", user="app")
    project.expect("stat -c %u:%g:%a /missing", "0:0:755")
    project.directory.rename(hosts.directory / "first-clone")
    project.write({"app/code": "2 ", "app/old": "1 "})
    assert "may be data: /app/notes" in project.up("./app:/app")
    (project.directory / "app/old").unlink()
    project.up()
    project.expect("ls /app; cat /app/code", "code notes 2")
    project.compose("down")


def check_writable_uploads(hosts: Hosts) -> None:
    project = Checkout(hosts, "uploads")
    project.write({"conf/a": "1 ", "conf/b": "1 ", "state": "1 "})
    mounts = [{"type": "bind", "source": f"./{it}", "target": f"/{it}", "x-mesolith": {"upload": True}} for it in ("conf", "state")]
    project.up(*mounts)
    assert not project.volumes()
    project.expect("echo own | tee /conf/b /conf/new >/state")
    project.compose("restart")
    project.write({"conf/a": "2 ", "conf/b": "2 "})
    assert "may be data: /conf/b" in project.up(*(it | {"read_only": True} for it in mounts), status=1)
    project.expect("cat /conf/a /conf/b /conf/new /state; ! touch /conf/a 2>/dev/null", "2 own own own")
    project.compose("down")
    assert "has left data" in project.up()
    assert "conf/new" in hosts.cli("service", "export-volume", project.name, "-")
    project.compose("down", "-v")


def check_uploads_of_jobs(hosts: Hosts) -> None:
    project = Checkout(hosts, "jobs")
    project.write({"conf/a": "1 ", "state": "1 "})
    project.up(*({"type": "bind", "source": f"./{it}", "target": f"/{it}", "x-mesolith": {"upload": True}} for it in ("conf", "state")))
    project.compose("run", "app", "sh", "-c", "echo -n 'own ' | tee /conf/new >/state")
    project.write({"conf/a": "2 "})
    assert "2 own own" in project.compose("run", "app", "cat", "/conf/a", "/conf/new", "/state")
    assert project.volumes() == {"app.conf.anonymous", "app.state--file.anonymous"}
    project.write({"conf/a": "1 "})
    assert "no changes" in project.up()
    project.compose("down", "-v")
    assert not project.volumes()


def check_metadata(hosts: Hosts) -> None:
    project, modes = Checkout(hosts, "metadata"), {"file": 0o640, "empty": 0o1770, ".": 0o750}
    for name in ("volume", "upload", "copy"):
        project.write({f"{name}/file": "text"})
        root = project.directory / name
        (root / "empty").mkdir()
        (root / "link").symlink_to("file")
        for path, mode in modes.items():
            os.chown(root / path, 1234, 50)
            os.chmod(root / path, mode)
            os.utime(root / path, (1000, 1000))
    copy = {"type": "bind", "source": "./copy", "target": "/copy", "x-mesolith": {"upload": True}}
    project.up("./volume:/volume", "./upload:/upload:ro", "./upload/file:/single:ro", copy)
    listing = "".join(f"1234:50:{mode:o}:1000 " for mode in modes.values()) + "file "
    project.expect("for it in /volume /upload /copy; do cd $it; stat -c %u:%g:%a:%Y file empty .; readlink link; done", listing * 3)
    project.expect("su app -c 'touch /volume/new /copy/new && cat /single && ! touch /upload/new 2>/dev/null'", "text")
    project.compose("down")


def check_host_paths(hosts: Hosts) -> None:
    """The hosts share one filesystem, so this compares their names."""
    project, mount = Checkout(hosts, "host"), f"{hosts.directory}/srv:/data"
    spread = {"placement": {"max_replicas_per_node": 1}}

    def check_stays(homes: list[str]) -> None:
        before = project.tasks()
        assert sorted(before.values()) == homes, (before, homes)
        hosts.cli("compose", "-p", project.name, "exec", "app", "killall", "sleep", check=False, input="")
        wait("the restart", lambda: len(now := project.tasks()) == len(before) and now != before)
        assert sorted(project.tasks().values()) == homes

    home = sorted(hosts.nodes())[1]
    project.up(mount, deploy={"placement": {"constraints": [f"node.hostname == {home}"]}})
    project.up(mount, deploy=spread)
    check_stays([home])
    project.compose("down", "-v")
    project.up(mount)
    check_stays([home])
    project.compose("down")
    project = Checkout(hosts, "replicas")
    project.up(mount, deploy=spread | {"replicas": 2})
    homes = sorted(project.tasks().values())
    check_stays(homes)
    project.compose("down", "-v")
    assert hosts.cli("service", "volumes", "replicas/app").count("retained") == 2
    project.up()
    assert sorted(project.tasks().values()) == homes
    project.compose("down")

    # No volume records the host that a constraint names. Without its files, the scheduler would prefer the other hosts.
    project, source = Checkout(hosts, "named"), f"{hosts.directory}/named-srv"
    assert "shared: host" in project.up(f"{source}:/data", deploy={"replicas": 2}, status=1)
    mount = {"type": "bind", "source": source, "target": "/data", "x-mesolith": {"shared": "host"}}
    home = min(hosts.nodes())
    named, two = {"placement": {"constraints": [f"node.hostname == {home}"]}}, {"placement": {"max_replicas_per_node": 2}, "replicas": 2}
    project.up(mount, deploy=named | {"replicas": 2})
    project.up(mount, deploy=two)
    assert "no changes" in project.up()
    check_stays([home] * 2)
    for deploy, count in ((two, 2), ({}, 1)):
        project.compose("down", "-v")
        project.up(mount, deploy=deploy)
        assert list(project.tasks().values()) == [home] * count
    assert json.loads(hosts.request("GET", "/api/workloads/projects/named")[1])["homes"] == {}
    project.compose("down")

    # The web UI's deployment returns there too.
    project = Checkout(hosts, "pasted")
    project.up(mount, deploy=named | {"replicas": 2})
    project.compose("down")
    project.define(mount, deploy=two)
    status, text = hosts.request("POST", "/api/workloads/compose", {"file": (project.directory / "compose.yaml").read_text()})
    assert status == 200, text
    wait("both instances", lambda: len(project.tasks()) == 2)
    assert list(project.tasks().values()) == [home] * 2
    project.compose("down")


def check_driver_options(hosts: Hosts) -> None:
    project, device = Checkout(hosts, "drivers"), hosts.directory / "device"
    device.mkdir()
    volumes = {
        "memory": {"driver_opts": {"type": "tmpfs", "device": "tmpfs", "o": "size=1m,uid=1234,noexec"}},
        "bound": {"driver_opts": {"type": "none", "device": str(device), "o": "bind"}},
    }
    project.up("memory:/memory", "bound:/bound", volumes=volumes, others={"reader": {"volumes": ["memory:/memory:ro"]}})
    project.expect("echo own | tee /memory/a >/bound/a; stat -fc %T /memory; stat -c %u /memory", "tmpfs 1234")
    project.compose("down", "app")
    project.expect("cat /memory/a", "own", "reader")

    def is_mounted() -> bool:
        return any("drivers_memory" in Path(f"/proc/{it.daemon('agent')}/mountinfo").read_text() for it in hosts)

    assert is_mounted()
    project.compose("down", "-v")
    wait("the unmount", lambda: not is_mounted())
    assert (device / "a").read_text() == "own\n"


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 3) as hosts:
        save_all(hosts.registry)
        first, *others = hosts
        token = first.init()[0]
        for it in others:
            it.join(token)
        for check in (check_names, check_checkouts, check_edits, check_deletions, check_writable_uploads, check_uploads_of_jobs,
                      check_metadata, check_host_paths, check_driver_options):
            check(hosts)
