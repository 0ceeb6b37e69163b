"""A master boots from an older copy of its directory, as after a VM snapshot, and is rebuilt."""

import json
import shutil
import subprocess
from pathlib import Path
from random import Random

from cluster import Cluster, common_index, wait
from managed import Hosts


def run(mesolith: str, _: Random) -> None:
    with Cluster(mesolith, masters=5, agents=1) as cluster:
        check_status(cluster)
    with Hosts(mesolith, 3) as hosts:
        check_rebuild(hosts)


def copy(source: Path | str, target: Path | str) -> None:
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", source, target], check=True)


def check_status(cluster: Cluster) -> None:
    """`status` names a reverted master, whose rebuild is delayed because another master is down."""
    cluster.lead("master-1")
    reverted, old = cluster.masters["master-2"], cluster.path("old")
    cluster.kill("master-2")
    copy(reverted["work_dir"], old)
    cluster.start("master-2")
    cluster.cli("namespace", "create", "shop")
    cluster.wait_equal()
    for name in ("master-2", "master-3"):
        cluster.kill(name)
    copy(old, reverted["work_dir"])
    cluster.start("master-2")

    def is_reported() -> bool:
        lines = cluster.cli("status", check=False).stdout.splitlines()
        return any(reverted["address"] in line and "older copy of its disk" in line for line in lines)

    wait("the condition", is_reported)
    cluster.start("master-3")
    cluster.wait_equal()
    wait("the end of the condition", lambda: not is_reported())


def check_rebuild(hosts: Hosts) -> None:
    """An idle cluster restores a follower's entries and keys, and then survives the loss of the other follower."""
    leader, reverted, other = hosts
    token = leader.init()[1]
    for host in (reverted, other):
        host.join(token)

    def wait_equal() -> None:
        wait("equal journals", lambda: common_index(json.loads(hosts.cli("quorum", "show", "--json"))))

    journal, old = reverted.work_dir / "master", hosts.directory / "old"
    reverted.stop()
    copy(journal, old)
    reverted.start()
    for number in range(3):
        hosts.cli("secret", "set", f"secret-{number}", input="value")
    hosts.cli("secret", "key", "rotate")
    wait_equal()
    reverted.stop()

    demotion = other.run(*other.command("join", "--demote", "--no-start"), check=False)
    assert demotion.returncode and "no majority" in demotion.stderr and reverted.address in demotion.stderr, demotion

    copy(old, journal)
    logged = len(reverted.log())
    reverted.start()
    for message in ("this member was reverted", "this member is rebuilt", "received encryption keys"):
        wait(message, lambda message=message: message in reverted.log()[logged:])
    assert "a member was reverted" in leader.log()
    wait_equal()
    other.stop()
    hosts.cli("secret", "set", "later", input="value")
