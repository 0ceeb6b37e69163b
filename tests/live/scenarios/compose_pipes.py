"""A member of a namespace uses Compose's `run`, `exec`, `cp`, `top`, `ls`, `ps`, `logs` and `pull`."""

import contextlib
import ctypes
import gzip
import io
import json
import os
import random
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any
from unittest import SkipTest

from daemons import TIMEOUT, wait
from docker_run.images import add, save, save_all
from managed import CLONE_NEWNET, Host, Hosts, ip
from tenants.team import start_team

from scenarios.image_versions import TOOLS, push, registry

IDLE = {"image": "plain", "command": "sleep 9999", "stop_grace_period": "0s"}
ROTATED = {"logging": {"options": {"max-size": "4k", "max-file": "2"}}}
SERVICES = {
    "db": IDLE | ROTATED | {"user": "app", "environment": {"KEY": "value"}},
    "bare": IDLE | {"image": "bare", "scale": 2},
    "flaky": IDLE | {"command": ["sh", "-c", "echo started; until rm /tmp/crash 2>/dev/null; do sleep 0.2; done; echo crashed; exit 1"],
                     "restart": "always", "post_start": [{"command": ["sh", "-c", "sleep 888 &"]}]},
}
# The exit code after a loss of data.
INCOMPLETE = 125


class Project:
    def __init__(self, hosts: Hosts, are_masters: bool = False) -> None:
        save_all(hosts.registry)
        with tarfile.open(fileobj=(layer := io.BytesIO()), mode="w") as tar:
            for name in ("sleep", "pwd"):
                add(tar, f"bin/{name}", Path(shutil.which("busybox")).read_bytes())
        save(hosts.registry, "bare", {"Env": ["PATH=/bin"]}, layer.getvalue())
        self.hosts, self.directory = hosts, hosts.directory / "my_shop"
        self.environment = start_team(hosts, are_masters) | {"MESOLITH_NAMESPACE": "team", "LOCAL": "inherited"}
        self.directory.mkdir()

    def start(self, *words: str, noun: str = "compose", **options: Any) -> subprocess.Popen:
        options = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE} | options
        return subprocess.Popen([self.hosts.mesolith, noun, *words], cwd=self.directory, env=self.environment, **options)

    def run(self, *words: str, data: bytes | None = None, status: int = 0, error: str = "", **options: Any) -> bytes:
        process = self.start(*words, **options)
        output, errors = process.communicate(data, 4 * TIMEOUT)
        assert process.returncode == status and error.encode() in errors, (words, process.returncode, errors[-2000:])
        return output

    def shell(self, script: str) -> str:
        return self.run("exec", "-u", "root", "db", "sh", "-c", script).decode()

    def up(self, services: dict, *flags: str) -> None:
        services = {name: {"x-mesolith": {"monitor": "0s"}} | service for name, service in services.items()}
        (self.directory / "compose.yaml").write_text(json.dumps({"services": services}))
        self.run("up", "--wait", *flags)


def check_streams(project: Project, data: bytes) -> None:
    for verb in ("run", "exec"):
        assert project.run(verb, "-T", "db", "sh", "-c", "cat; echo done >&2; exit 42", data=data, status=42, error="done") == data
        assert project.run(verb, "db", "head", "-c", "3", data=data) == data[:3]
        with open("/dev/full", "wb") as full:
            project.run(verb, "db", "echo", "row", stdout=full, status=INCOMPLETE, error="No space left")
        unreadable = os.open("/", os.O_RDONLY)
        project.run(verb, "db", "cat", stdin=unreadable, status=INCOMPLETE, error="cannot read stdin")
        os.close(unreadable)
        # A reader that has stopped blocks the command, but not a signal.
        with project.start(verb, "db", "yes") as blocked:
            assert blocked.stdout.read(2) == b"y\n"
            blocked.terminate()
            assert blocked.wait(TIMEOUT) == 128 + signal.SIGTERM
    with project.start("run", "--name", "cut", "db", "sh", "-c", "trap 'exit 0' TERM; echo row; sleep 999 & wait") as stopped:
        assert stopped.stdout.readline() == b"row\n"
        project.run("run", "--name", "cut", "db", "true", status=1, error="is in use")
        project.run("down", "cut")
        assert stopped.wait(TIMEOUT) != 0
    project.run("exec", "db", "kill -9 $$", status=137)
    project.run("exec", "db", "absent", status=127, error="cannot run")
    project.run("exec", "db", "/etc", status=126)
    project.run("run", "db", "absent", status=INCOMPLETE, error="No such file")


def check_flags(project: Project) -> None:
    script = "echo $(id -u) $(id -G) $HOME $(pwd) $KEY $LOCAL"
    for verb, user, ids in (("run", "root", "0 0 /root"), ("exec", "0", "0 0 /root"), ("exec", "app", "1234 1234 50 /home/app"),
                            ("exec", "33:audio", "33 29 /"), ("exec", "0:50", "0 50 /root")):
        output = project.run(verb, "-u", user, "-w", "/etc", "-e", "LOCAL", "db", "sh", "-c", script)
        assert output.decode() == f"{ids} /etc value inherited\n", (user, output)
    project.run("exec", "-u", "daemon", "db", "id", status=1, error="the image has no user 'daemon'")
    project.run("exec", "-u", "00", "db", "id", status=1, error="use that name")
    project.run("exec", "-w", "/absent", "db", "pwd", status=127, error="cannot enter /absent")
    assert project.run("exec", "-w", "/bin", "--index", "2", "bare", "pwd") == b"/bin\n"
    (project.directory / "extra").write_text("MORE=1\n")
    flags = ["-v", "./extra:/extra:ro", "--env-from-file", "extra", "-l", "a=b", "--cap-drop", "ALL", "--interactive=false"]
    assert project.run("run", *flags, "--entrypoint", "sh -c", "db", "cat /extra -; echo $MORE", data=b"unread") == b"MORE=1\n1\n"


def check_copies(project: Project, data: bytes) -> None:
    tree, back = project.directory / "tree", project.directory / "back"
    (tree / "empty").mkdir(parents=True)
    (tree / "file").write_bytes(data)
    (tree / "link").symlink_to("/etc/passwd")
    (tree / "file").chmod(0o640)
    os.chown(tree / "file", 7, 8)
    os.utime(tree / "file", (5, 5))
    project.run("cp", "tree", "bare:/")
    project.run("cp", "--index", "2", "bare:tree", "back")
    found = (back / "file").stat()
    assert (found.st_mode & 0o777, found.st_mtime, found.st_uid) == (0o640, 5, 0) and (back / "file").read_bytes() == data
    assert (back / "empty").is_dir() and os.readlink(back / "link") == "/etc/passwd"
    project.run("cp", "tree/.", "db:/tmp")
    archive = project.run("cp", "-L", "db:/tmp/link", "-")
    project.run("cp", "-", "db:/home", data=archive[:520], status=1, error="truncated")
    project.run("cp", "-", "db:/home", data=gzip.compress(archive))
    project.run("cp", "-u", "app", "tree", "db:/home/app")
    project.run("cp", "db:/dev/null", "back", status=1, error="only files")
    assert project.shell("cmp /home/link /etc/passwd && stat -c %u:%g /tmp/file; ls -A /home").split() == ["7:8", "app", "link"]
    project.run("cp", "db:/absent", "back", status=1, error="cannot read /absent")
    project.run("cp", "db:/tmp", "absent/deeper", status=1, error="cannot create")
    project.run("cp", "tree", "db:/absent/deeper", status=1, error="cannot create")


def check_listings(project: Project) -> None:
    processes = json.loads(project.run("top", "--json", "bare", "db"))
    assert [(it["service"], it["index"], it["user"], it["pid"], it["command"]) for it in processes] == [
        (*it, 1, "sleep 9999") for it in (("bare", 1, "0"), ("bare", 2, "0"), ("db", 1, "app"))], processes
    assert json.loads(project.run("ls", "--json")) == [{"name": "my_shop", "namespace": "team", "status": {"healthy": 3}}]
    assert [it["service"] for it in json.loads(project.run("ps", "--json"))] == project.run("ps", "--services").decode().split()
    (task,) = project.run("ps", "-q", "db").decode().split()
    assert project.run("exec", task, "echo $KEY", noun="task") == b"value\n"


def check_background_processes(project: Project) -> None:
    assert project.run("exec", "flaky", "sleep 777 & (sleep 0.1; echo late) &") == b"late\n"
    commands = {it["command"] for it in json.loads(project.run("top", "--json", "flaky"))}
    assert {"sleep 777", "sleep 888"} <= commands, commands


def check_logs(project: Project) -> None:
    project.start("exec", "flaky", "touch", "/tmp/crash").communicate()
    wait("the output of both tasks", lambda: project.run("logs", "flaky") == b"started\ncrashed\nstarted\n")
    project.run("stop", "flaky")
    assert project.run("logs", "flaky") == b"started\ncrashed\nstarted\n"
    assert project.run("run", "-d", "--name", "rows", "db", "seq", "100000") == b"team.my--shop.rows\n"
    project.run("wait", "team.my--shop.rows", noun="job")
    for verb in ("logs", "start"):
        output = project.run(verb, "team.my--shop.rows", noun="job", status=INCOMPLETE, error="stdout is incomplete")
        assert output.endswith(b"\n100000\n")
    project.run("run", "-d", "--name", "full", "db", "touch", "/mnt/mesos/sandbox/.output-dropped")
    project.run("logs", "-f", "team.my--shop.full", noun="job", status=INCOMPLETE, error="disk was full")


@contextlib.contextmanager
def network_of(host: Host) -> Iterator[None]:
    """Moves this thread to a host, whose agent uses a registry on loopback without TLS."""
    with open("/proc/thread-self/ns/net") as original, open(host.netns) as other:
        assert ctypes.CDLL(None).setns(other.fileno(), CLONE_NEWNET) == 0
        try:
            yield
        finally:
            ctypes.CDLL(None).setns(original.fileno(), CLONE_NEWNET)


def check_pulls(project: Project, name: str) -> None:
    def release(**keys: str) -> tuple[str, bytes]:
        project.up({"db": IDLE | {"image": name} | keys})
        return project.shell("echo -n $RELEASE"), project.run("ps", "-q")

    push(project.directory, name, "first")
    first = release()
    project.run("pull")
    push(project.directory, name, "second")
    assert release() == first
    project.run("pull", error="pulled")
    assert json.loads(project.run("list", "--json", noun="job")) == []
    assert project.shell("echo -n $RELEASE") == "first" and release()[0] == "second"
    assert release(pull_policy="always") == release(pull_policy="always")
    push(project.directory, name, "third")
    assert release(pull_policy="always")[0] == "third"
    # The registry's image stands in for a build that cannot run only if the file asks for that.
    (project.directory / "compose.yaml").write_text(json.dumps({"services": {"db": IDLE | {"image": name, "build": "absent"}}}))
    project.run("up", "-d", status=1, error="pass --no-build")
    assert release(build="absent", pull_policy="missing")[0] == "third"
    (project.directory / "compose.yaml").write_text(json.dumps({"services": {"db": {"image": f"{name}-absent"}}}))
    project.run("pull", status=1, error="cannot pull")
    assert list(json.loads(project.hosts.request("GET", "/api/workloads/projects/team/my--shop")[1])["images"]) == [name]
    project.run("down", "--rmi", "all")
    assert json.loads(project.run("list", "--json", noun="job")) == []
    assert json.loads(project.hosts.request("GET", "/api/workloads/projects/team/my--shop")[1])["images"] == {}


def require_tools() -> None:
    if missing := [package for tool, package in TOOLS.items() if not shutil.which(tool)]:
        raise SkipTest(f"needs {', '.join(missing)}")


def run(mesolith: str, generator: random.Random) -> None:
    require_tools()
    with Hosts(mesolith, 1) as hosts:
        project, data = Project(hosts), generator.randbytes(6 << 20)
        project.up(SERVICES)
        check_streams(project, data)
        check_flags(project)
        check_copies(project, data[:1 << 20])
        check_listings(project)
        check_background_processes(project)
        check_logs(project)
        project.run("down", "--remove-orphans")
        with network_of(hosts.all[0]), registry(project.directory) as address:
            check_pulls(project, f"{address}/db:latest")


def check_disconnections(project: Project) -> None:
    """A command ends with its client, and a client fails with its connection."""
    with project.start("run", "--name", "left", "host1", "yes") as killed:
        killed.stdout.readline()
        killed.kill()
    project.run("wait", "team.my--shop.left", noun="job", status=1, error="did not receive all output")
    # Their output fits into the buffers on the way, so they may exit with 0 before the agent dies.
    clients = [project.start(verb, "host1", "head", "-c", "3000000", "/dev/zero", bufsize=0) for verb in ("run", "exec")]
    clients += [project.start(verb, "host1", "yes", bufsize=0) for verb in ("run", "exec")]
    assert all(it.stdout.read(1) for it in clients)
    project.hosts.all[0].crash("agent")
    for process in clients:
        output, errors = process.communicate(timeout=4 * TIMEOUT)
        assert process.returncode == INCOMPLETE or (process.returncode, len(output) + 1) == (0, 3000000), errors


def lose_host(mesolith: str, _: random.Random) -> None:
    """Commands fail when their host vanishes. Meanwhile, those on another host outlast a reader that does not read."""
    require_tools()
    with Hosts(mesolith, 2) as hosts:
        project, size = Project(hosts), 40 << 20
        project.up({it.name: IDLE | {"deploy": {"placement": {"constraints": [f"node.hostname == {it.name}"]}}} for it in hosts})
        (source := project.directory / "zeros").write_bytes(bytes(size))
        with open(source) as first, open(source) as second:
            stalled = [project.start(verb, "host1", "cat", stdin=file) for verb, file in (("run", first), ("exec", second))]
        lost = [project.start(verb, "host2", "sh", "-c", "cat; echo row; sleep 999", stdin=DEVNULL) for verb in ("run", "exec")]
        assert [it.stdout.readline() for it in lost] == [b"row\n"] * 2
        ip("link set host2 nomaster")
        for process in lost:
            assert process.wait(80 + TIMEOUT) == INCOMPLETE, process.stderr.read()
        for process in stalled:
            output, errors = process.communicate(timeout=4 * TIMEOUT)
            assert (process.returncode, len(output)) == (0, size), errors
        check_disconnections(project)
