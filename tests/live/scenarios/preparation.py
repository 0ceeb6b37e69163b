"""A service with a volume keeps its process through updates that cannot start."""

import os
import random
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import SkipTest, mock

from builtin import User, user_of
from cluster import descendants
from daemons import TIMEOUT, wait
from docker_run.images import save_all

FILE = """
name: shop
services:
  {name}:
    image: {image}
    command: sleep 86399
    network_mode: host
    stop_grace_period: 1s
    volumes: ["rows:/rows", "./db.conf:/db.conf:ro", {mount}]
    {setting}
volumes: {{rows: }}
"""


def up(user: User, *flags: str, image: str = "plain", setting: str = "", mount: str = "", name: str = "db", status: int = 1) -> str:
    (user.directory / "compose.yaml").write_text(FILE.format(name=name, image=image, setting=setting, mount=mount and f'"{mount}"'))
    result = user.run("compose", "up", "-d", *flags, status=status, cwd=user.directory)
    return result.stdout + result.stderr


def pids() -> list[int]:
    found = []
    for pid in descendants():
        with suppress(OSError):
            if Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[:2] == [b"sleep", b"86399"]:
                found.append(pid)
    return found


def check_rejections(user: User) -> None:
    for setting in ("pid: host", "privileged: true", "cap_add: [SYS_ADMIN]"):
        for flags in (["--dry-run"], []):
            assert "--docker-allow-privileged" in (output := up(user, *flags, setting=setting)), output
    open_files = int(Path("/proc/sys/fs/nr_open").read_text())
    for change, cause in (
        ({"image": "missing"}, "cannot provision image 'missing'"),
        ({"image": "missing", "setting": "deploy: {update_config: {failure_action: rollback}}"}, "cannot provision image"),
        ({"setting": "entrypoint: [slep]"}, "cannot run 'slep': the image has no such program"),
        ({"setting": "entrypoint: [/etc]"}, "not an executable file"),
        ({"setting": "environment: {PATH: /sbin}"}, "no such program"),
        ({"setting": "working_dir: /bin/sh"}, "is not a directory"),
        ({"setting": "working_dir: /etc/passwd/below"}, "is not a directory"),
        *(({"mount": it}, "the source is a file") for it in ("./db.conf:/home:ro", "./start:/home", "/etc/passwd:/home:ro")),
        ({"mount": "./tools:/etc/group:ro"}, "the source is a directory"),
        ({"setting": "user: stranger"}, "stranger"),
        ({"setting": "devices: [/dev/missing]"}, "matches no device"),
        ({"setting": "sysctls: {fs.mqueue.msg_maximum: 10}"}, "this kernel lacks"),
        ({"setting": f"ulimits: {{nofile: {open_files + 1}}}"}, "exceeds fs.nr_open"),
    ):
        output = up(user, **change)
        assert "cannot start the new version" in output and cause in output, output


def check_failed_rename(user: User) -> None:
    output = up(user, "--remove-orphans", name="store", image="missing")
    assert "cannot provision image 'missing'" in output, output
    wait("the rollback", lambda: user.show("service", "shop/db")["state"] == "healthy")


def check_acceptances(user: User) -> None:
    """Mounts provide or hide these paths. In the image, /lib is a symlink to usr/lib."""
    for mount, setting in (
        ("./start:/bin/start:ro", "entrypoint: [start]\n    working_dir: /new/directory"),
        ("./tools:/usr/lib:ro", "entrypoint: [../lib/start]\n    working_dir: /etc"),
        ("./tools:/capable:ro", "working_dir: /capable/grep"),
    ):
        before = pids()
        up(user, mount=mount, setting=setting, status=0)
        wait("the new process", lambda before=before: pids() not in ([], before))


def check_restarts(user: User) -> None:
    """The leader and the agent are killed while a registry does not respond."""
    with ThreadPoolExecutor() as pool:
        with socket.create_server(("127.0.0.1", 0)) as registry:
            registry.settimeout(TIMEOUT)
            update = pool.submit(up, user, image=f"127.0.0.1:{registry.getsockname()[1]}/db")
            with registry.accept()[0]:
                assert "to validate the new version" in user.show("service", "shop/db")["reason"]
                for name in (user.leader(), *user.cluster.agents):
                    user.cluster.kill(name)
                    user.cluster.start(name)
            registry.accept()[0].close()
        assert "cannot provision image" in update.result(), update.result()


def run(mesolith: str, _: random.Random) -> None:
    if os.geteuid() != 0 or not shutil.which("busybox"):
        raise SkipTest("needs root and busybox-static")
    with (
        TemporaryDirectory() as directory,
        mock.patch.dict(os.environ, MESOLITH_DOCKER_REGISTRY=f"{directory}/images"),
        user_of(mesolith, 3, 1) as user,
    ):
        save_all(Path(directory, "images"))
        (user.directory / "db.conf").write_text("first")
        (user.directory / "tools/grep").mkdir(parents=True)
        for name in ("start", "tools/start", "tools/grep/start"):
            (user.directory / name).write_text('#!/bin/sh\nexec "$@"\n')
            (user.directory / name).chmod(0o755)
        up(user, status=0)
        before = wait("the process", pids)
        for check in (check_failed_rename, check_rejections, check_restarts):
            check(user)
            assert pids() == before
        up(user, status=0)
        assert pids() == before
        (user.directory / "db.conf").write_text("second")
        up(user, setting="sysctls: {kernel.shmmax: 100000}", status=0)
        (after,) = pids()
        assert [after] != before and Path(f"/proc/{after}/root/db.conf").read_text() == "second"
        check_acceptances(user)
        before = pids()
        up(user, "--remove-orphans", name="store", status=0)
        wait("the renamed process", lambda: len(pids()) == 1 and pids() != before)
