"""The built-in scheduler's jobs, through the command line and the PyPI `chronos-python` client."""

import importlib
import json
import os
import random
import sys
from unittest import mock

from builtin import User, http, user_of
from client import Client
from daemons import cli, wait
from jvm import python_package


def run(mesolith: str, rng: random.Random) -> None:
    with mock.patch.dict(os.environ, MESOLITH_FAILURE_RETRY="100ms"), user_of(mesolith, 3, 1) as user:
        check_single_runs(user)
        check_array(user)
        check_exactly_once(user)
        check_chronos_client(user)
        check_import(user)


def states(user: User, job: str) -> list[str]:
    return [it["state"] for it in user.show("job", job)["runs"]]


def check_single_runs(user: User) -> None:
    assert user.run("job", "run", "hello", "--", "echo hello").stdout == "hello\n"
    assert user.run("job", "start", "hello", "--", "it's $HOME").stdout == "hello it's $HOME\n"
    assert user.run("job", "logs", "hello", "--run", "1").stdout == "hello\n"
    assert "time limit" in user.run("job", "run", "slow", "--time-limit", "500ms", "--", "sleep 600", status=1).stderr
    created = user.run("job", "run", "nightly", "--schedule", "30 4 * * *", "--time-zone", "Asia/Tokyo", "--", "true").stdout
    assert created.count("T04:30:00+09:00") == 3, created
    for flags, cause in [(["--schedule", "0 0 31 2 *"], "never fire"), (["--after", "missing"], "does not exist")]:
        assert cause in user.run("job", "run", "wrong", *flags, "--", "true", status=1).stderr
    assert [it["name"] for it in json.loads(user.run("job", "list", "--json").stdout)] == ["hello", "nightly", "slow"]


def check_array(user: User) -> None:
    log = user.directory / "indexes"
    command = f'echo $MESOLITH_JOB_INDEX >> {log}; test "$MESOLITH_JOB_INDEX.$CHRONOS_JOB_RUN_ATTEMPT" != 3.0'
    user.run("job", "run", "array", "--count", "8", "--parallelism", "3", "--retries", "1", "--", command)
    assert sorted(log.read_text().split()) == list("012334567")


def check_exactly_once(user: User) -> None:
    """Every slot runs once although the leader is killed twice."""
    log = user.directory / "slots"
    log.touch()
    flags = ["--schedule", "* * * * * *", "--overlap", "allow", "--missed", "all"]
    user.run("job", "run", "tick", *flags, "--", f"echo $CHRONOS_JOB_RUN_TIME >> {log}")
    for _ in range(2):
        count, leader = len(log.read_text().split()), user.leader()
        user.cluster.kill(leader)
        wait("more runs", lambda count=count: len(log.read_text().split()) >= count + 3)
        user.cluster.start(leader)
        wait("the restarted master", lambda leader=leader: http(f"{user.cluster.masters[leader]['address']}/ready")[0] == 200)
    user.run("job", "suspend", "tick")
    wait("the last run", lambda: set(states(user, "tick")) == {"succeeded"})
    slots = sorted(int(it) / 1000 for it in log.read_text().split())
    assert [it - slots[0] for it in slots] == list(range(user.show("job", "tick")["successes"])), slots


def check_chronos_client(user: User) -> None:
    sys.path.append(str(python_package("chronos-python==1.2.1")))
    chronos = importlib.import_module("chronos")
    for version in ("v1", None):
        client = chronos.connect(user.follower(), scheduler_api_version=version)
        common = {"command": "true", "owner": "ops@example.test", "disabled": False, "async": False, "disk": "1"}
        client.add(common | {"name": "first job", "schedule": "R/2099-01-01T00:00:00Z/P1D"})
        client.add(common | {"name": "second", "parents": ["first job"]})
        client.run("first job")
        wait("the dependent job", lambda client=client: client.search(name="second")[0]["successCount"] == 1)
        assert client.job_stat("second")["histogram"]["count"] == 1
        assert "second" in [it["jobNameLabel"] for it in client.scheduler_stat_median()]
        assert "link,first job,second" in client.scheduler_graph()
        (listed,) = (it for it in client.list() if it["name"] == "second")
        client.update(listed | {"command": "sleep 600"})
        client.run("second")
        client.delete_tasks("second")
        wait("the kill", lambda: states(user, "second") == ["succeeded", "cancelled"])
        if version:
            client.delete("second")
            client.delete("first job")


def check_import(source: User) -> None:
    """The first cluster stands in for Chronos. Leaving the second one stops both."""
    with user_of(source.cluster.mesolith, 1, 1) as user:
        user.run("job", "import", f"http://{source.follower()}")
        for name in ("nightly", "first job", "second", "tick"):
            original, copy = (it.show("job", name) for it in (source, user))
            assert all(original[it] == copy[it] for it in ("nextRuns", "parents", "suspended")), (original, copy)


def run_preemption(mesolith: str, rng: random.Random) -> None:
    """An urgent service displaces one task of an unmodified framework."""
    with user_of(mesolith, 1, 1) as user, Client(user.cluster.addresses(), role="batch") as client:
        (agent,) = json.loads(http(f"{user.cluster.addresses()[0]}/slaves")[1])["slaves"]
        cpus = round(agent["resources"]["cpus"] * 0.3, 3)
        for task in "abc":
            client.run(task, "sleep 600", cpus=cpus)
            client.wait_state(task, "TASK_RUNNING")
        user.run("preemption", "allow", "batch")
        urgent = ["urgent", "--priority", "5", "--cpus", str(cpus)]
        forecast = user.run("service", "run", *urgent, "--dry-run", "--", "sleep 600").stdout
        assert "would evict c (role batch" in forecast, forecast
        # The framework competes for the freed resources.
        client.run("d", "sleep 600", cpus=cpus)
        user.run("service", "run", *urgent, "--", "sleep 600")
        client.wait_state("c", "TASK_KILLED")
        assert sorted(it for it in user.cluster.live_tasks() if len(it) == 1 and it != "c") == ["a", "b"]
        why = cli(mesolith, "replay", "why", user.cluster.masters["master-1"]["work_dir"], "c").stdout
        assert "REASON_CONTAINER_PREEMPTED" in why and "Preempted by service /urgent" in why, why
