"""An agent boots from an older copy of its work directory, and is then marked gone. Its service waits for an operator each time."""

import json
from pathlib import Path
from random import Random

from builtin import User, user_of
from daemons import wait

from .reverted_master import copy


def volume(user: User) -> dict:
    [found] = json.loads(user.run("service", "volumes", "db", "--json").stdout)
    return found


def scale(user: User, count: int) -> None:
    """Waits until the masters have counted the generation of the start or stop."""
    before = volume(user)["generation"]
    user.run("service", "scale", "db", str(count))
    wait("the next generation", lambda: volume(user)["generation"] > before)


def wait_held(user: User, cause: str) -> None:
    wait(cause, lambda: cause in user.run("service", "show", "db").stdout)
    assert not user.serving("db")


def run(mesolith: str, _: Random) -> None:
    with user_of(mesolith, 1, 1) as user:
        cluster, snapshot = user.cluster, user.directory / "snapshot"
        work_dir = Path(cluster.agents["agent-1"]["work_dir"])
        user.run("service", "run", "db", "--volume", "data=16", "--", "echo row >>data/rows; exec sleep 1000")
        [rows] = wait("the first row", lambda: list(work_dir.glob("volumes/roles/*/*/rows")))
        wait("the first generation", lambda: volume(user)["generation"])
        scale(user, 0)
        cluster.kill("agent-1")
        copy(work_dir, snapshot)
        cluster.start("agent-1")
        scale(user, 1)
        wait("the second row", lambda: rows.read_text() == "row\n" * 2)
        scale(user, 0)

        cluster.kill("agent-1")
        user.run("service", "scale", "db", "1", "--detach")
        copy(snapshot, work_dir)
        cluster.start("agent-1")
        wait_held(user, "has an older copy")
        wait("the condition", lambda: "volume-conflict" in cluster.cli("conditions", check=False).stdout)
        assert volume(user)["state"] == "outdated" and rows.read_text() == "row\n"
        user.run("service", "accept-volumes", "db")
        wait("the start on the older copy", lambda: rows.read_text() == "row\n" * 2)
        assert "no outdated volume" in user.run("service", "accept-volumes", "db", status=1).stderr

        cluster.kill("agent-1")
        wait("the disconnection", lambda: volume(user)["state"] == "unreachable")
        cluster.cli("agent", "gone", volume(user)["agentId"], "--yes")
        wait_held(user, "is lost")
