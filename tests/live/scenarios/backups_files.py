"""Permissions survive every copy of a volume, and a backup and a job's log survive starting tasks and a restarting agent."""

import json
import os
import signal
import struct
import subprocess
from pathlib import Path
from random import Random

from daemons import require, wait
from managed import Hosts

from .backups import Shop, start_cluster
from .backups_repository import restic

# user::rwx,user:1234:r-x,group::---,mask::r-x,other::---
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 1234, 4, 0, -1, 16, 5, -1, 32, 0, -1)
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
ATTRIBUTES = {".": {ACCESS: ACL, DEFAULT: ACL}, "a": {ACCESS: ACL}, "a/b": {DEFAULT: ACL},
              "a/b/shared": {ACCESS: ACL, "user.note": b"two\nlines"}, "a/b/plain": {}}
KEY = "k" * 40


def volume_of(shop: Shop) -> Path:
    [marker] = shop.host().work_dir.glob("agent/volumes/roles/*/*/marker")
    return marker.parent


def permissions(root: Path) -> dict:
    def describe(path: Path) -> tuple:
        names = [it for it in os.listxattr(path) if it.startswith(("user.", "system."))]
        return path.stat().st_mode, {name: os.getxattr(path, name) for name in names}

    return {name: describe(root / name) for name in ATTRIBUTES}


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 2) as hosts:
        shop = start_cluster(hosts)
        shop.up(command=["sleep", "1000000"], volumes=["data:/a"], labels={})
        shop.sh("cd /a; mkdir -p a/b; touch marker a/b/shared a/b/plain")
        for name, values in ATTRIBUTES.items():
            for key, value in values.items():
                os.setxattr(volume_of(shop) / name, key, value)
        expected = permissions(volume_of(shop))
        hosts.cli("backup", "enable", hosts.directory / "repository", env=hosts.administrator() | {"MESOLITH_RECOVERY_KEY": KEY})
        shop.run("backup", "now", "team/shop")
        for check in (check_paths, check_tagged, check_archive, check_move):
            check(shop, expected)
            shop.sh("true")
            assert permissions(volume_of(shop)) == expected, (check.__name__, permissions(volume_of(shop)))
        check_launches(shop)
        check_logs(shop)


def check_paths(shop: Shop, expected: dict) -> None:
    shop.run("backup", "extract", "/team/shop/data", "/", "all")
    assert permissions(shop.directory / "all") == expected
    shop.sh("rm -r /a/a")
    shop.run("backup", "now", "team/shop")
    snapshot = shop.compose("restore", "--path=db:/a/a/b/plain", status=1).split("`--snapshot ")[1][:8]
    for name in ("plain", "shared"):
        shop.compose("restore", f"--path=db:/a/a/b/{name}", f"--snapshot={snapshot}")


def check_tagged(shop: Shop, _: dict) -> None:
    shop.run("backup", "now", "team/shop")
    before = shop.run("backup", "list", "--json")
    restic(shop.hosts.directory / "repository", "volumes", KEY, "tag", "--add=kept")
    assert len(json.loads(shop.run("backup", "list", "--json"))) == len(json.loads(before))
    shop.sh("rm -r /a/a; chmod 777 /a")
    shop.compose("restore")


def check_archive(shop: Shop, expected: dict) -> None:
    shop.run("service", "export-volume", "team/shop", "data.tar", "--volume=data", "--live")
    (shop.directory / "tar").mkdir()
    subprocess.run(["tar", "--acls", "-xpf", "data.tar", "-C", "tar"], cwd=shop.directory, check=True, capture_output=True)
    assert os.getxattr(shop.directory / "tar/a/b/shared", ACCESS) == ACL
    assert (shop.directory / "tar").stat().st_mode == expected["."][0]
    shop.sh("rm -r /a/a; chmod 777 /a")
    shop.compose("stop")
    wait("an idle volume", lambda: "idle" in shop.run("service", "volumes"))
    shop.run("service", "import-volume", "team/shop", "data.tar", "--volume=data", "--replace")
    shop.compose("start")


def check_move(shop: Shop, _: dict) -> None:
    source = shop.host().name
    shop.hosts.cli("node", "drain", source, "--wait", timeout=300)
    shop.hosts.cli("agent", "reactivate", source)


def check_launches(shop: Shop) -> None:
    """Short tasks keep starting on the volume during its backups."""
    words = [shop.hosts.mesolith, "compose", "--namespace=team", "run", "--rm", "-T", "db", "touch", "/a/launched"]
    stop = shop.directory / "stop"
    loop = ["sh", "-ec", f'until test -e {stop}; do "$@"; done', "sh", *words]
    options = {"cwd": shop.directory, "env": shop.environment, "stdin": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    loops = [subprocess.Popen(loop, **options) for _ in range(3)]
    try:
        wait("a launch", (volume_of(shop) / "launched").exists)
        shop.run("backup", "now", "team/shop")
    finally:
        stop.touch()
    assert [it.wait(120) for it in loops] == [0] * 3


def check_logs(shop: Shop) -> None:
    """The agents are killed while an array runs, and its follower prints every index."""
    hosts, output = shop.hosts, shop.directory / "followed"
    hosts.cli("job", "run", "array", "--cpus=0.01", "--mem=64", "--count=60", "--parallelism=6", "--detach", "--",
              "sleep 0.2; echo index $MESOLITH_JOB_INDEX")
    with output.open("w") as file:
        follower = subprocess.Popen([hosts.mesolith, "job", "logs", "array", "-f"], env=hosts.administrator(), stdout=file)
    hosts.stack.callback(follower.kill)
    wait("the first index", lambda: "index" in output.read_text())
    # The follower falls behind, so that it finds ended indexes whose agents are down.
    follower.send_signal(signal.SIGSTOP)
    wait("further indexes", lambda: hosts.cli("job", "logs", "array").count("index ") >= 20)
    for host in hosts:
        host.crash("agent")
    follower.send_signal(signal.SIGCONT)
    assert follower.wait(180) == 0
    printed = sorted(int(line.split()[1]) for line in output.read_text().splitlines() if line.startswith("index "))
    assert printed == list(range(60)), printed
