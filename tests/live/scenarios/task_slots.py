"""Arrays of short tasks run in task slots, with the guarantees of ordinary tasks."""

import json
import os
import random
from collections import Counter
from pathlib import Path
from unittest import mock

from builtin import User, http, user_of
from daemons import wait


def run(mesolith: str, rng: random.Random) -> None:
    with mock.patch.dict(os.environ, MESOLITH_FAILURE_RETRY="100ms"), user_of(mesolith, 3, 1) as user:
        check_isolation(user)
        check_reused_shims(user)
        check_failures(user)
        check_better_claim(user)
        check_crashes(user)


def start(user: User, name: str, count: int, script: str, *flags: str) -> Path:
    """Starts an array whose indexes log their number and their shim before they run a script. Returns that log."""
    log = user.directory / f"{name}.log"
    log.touch()
    command = f"i=$MESOLITH_JOB_INDEX; echo $i $PPID >> {log}; {script}"
    user.run("job", "run", name, "-d", "--count", str(count), "--mem", "32", *flags, "--", command)
    return log


def started(log: Path) -> list[int]:
    return [int(it) for it in log.read_text().split()[::2]]


def ended(user: User, name: str) -> dict:
    return wait(f"the end of {name}", lambda: next((it for it in user.show("job", name)["runs"] if it["endedAt"]), None))


def launched(user: User, name: str) -> int:
    """Counts a job's Mesos tasks."""
    tasks = json.loads(http(f"{user.follower()}/tasks?limit=10000")[1])["tasks"]
    return sum(it["name"].endswith(f":{name}") for it in tasks)


def check_isolation(user: User) -> None:
    """Each index has its own sandbox, id and log, and inherits neither a process nor a limit."""
    child = user.directory / "child"
    script = f"""
        test "$(ls -A | xargs)" = "stderr stdout" && test "$MESOS_SANDBOX" = "$(pwd)" && test $(ulimit -n) != 77 || exit 1
        case $MESOS_TASK_ID/$mesos_task_id in *.$i/*.$i) ;; *) exit 2;; esac
        test -s {child} && kill -0 $(cat {child}) && exit 3
        touch file; echo out $i
        if [ $i = 20 ]; then setsid sleep 600 & echo $! > {child}; fi
        if [ $i = 30 ]; then prlimit --pid $PPID --nofile=77:; fi"""
    log = start(user, "alone", 100, script, "--parallelism", "1", "--retries", "0")
    result = ended(user, "alone")
    assert (result["state"], sorted(started(log))) == ("succeeded", list(range(100))), result
    assert launched(user, "alone") < 30, "no task ran further indexes"
    assert user.run("job", "logs", "alone", "--index", "25").stdout == "out 25\n"


def check_reused_shims(user: User) -> None:
    """The shim of a short task passes neither its variables nor a changed limit to another job's task."""
    seen, go = user.directory / "seen", user.directory / "go"

    def run_both(first: str) -> tuple[str, ...]:
        """Returns the shims of two consecutive jobs and a limit of the second, which keeps running."""
        seen.write_text("")
        go.unlink(missing_ok=True)
        variables = [{"name": "PRIVATE", "value": "only-for-the-first-job"}]
        second = f"echo $PPID $(ulimit -n) >> {seen}; until test -e {go}; do sleep 0.05; done"
        jobs = [
            {"name": "first", "command": f"echo $PPID >> {seen}; {first}", "environmentVariables": variables},
            {"name": "second", "command": second, "parents": ["first"]},
        ]
        jobs[0]["schedule"] = "R/2099-01-01T00:00:00Z/P1D"
        user.apply(jobs, noun="job")
        user.run("job", "start", "first", "-d")
        return wait("the second job", lambda: len(words := tuple(seen.read_text().split())) == 3 and words)

    def finish() -> None:
        go.touch()
        wait("the second job's end", lambda: all(it["endedAt"] for it in user.show("job", "second")["runs"]))

    assert run_both("prlimit --pid $PPID --nofile=77:")[2] != "77"
    finish()
    # An idle shim exits within a second, so on a busy machine a task may miss it.
    for _ in range(50):
        earlier, shim, _ = run_both("true")
        memory = heap_of(shim)
        finish()
        assert str(go).encode() in memory and b"only-for-the-first-job" not in memory
        if shim == earlier:
            return
    raise AssertionError("no shim was reused")


def heap_of(pid: str) -> bytes:
    (line,) = (it for it in Path(f"/proc/{pid}/maps").read_text().splitlines() if it.endswith("[heap]"))
    first, end = (int(it, 16) for it in line.split()[0].split("-"))
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        return os.pread(memory.fileno(), end - first, first)


def check_failures(user: User) -> None:
    """A failure, a limit and a time limit concern one index, and the indexes behind it run once."""
    script = """case $i.$CHRONOS_JOB_RUN_ATTEMPT in
        20.0) exit 1;; 40.*) exit 7;; 60.*) exec sleep 600;; 80.*) head -c 200m /dev/zero | tail;; esac"""
    flags = ["--parallelism", "2", "--retries", "1", "--no-retry-exit-code", "7", "--time-limit", "8secs"]
    log = start(user, "mixed", 150, script, *flags)
    result = ended(user, "mixed")
    failed = {it["index"]: it["message"] for it in result["tasks"] if it["state"] != "TASK_FINISHED" and it["index"] != 20}
    has_limits = os.geteuid() == 0
    assert set(failed) == ({40, 60, 80} if has_limits else {40, 60}), failed
    assert "status 7" in failed[40] and "time limit" in failed[60] and "Memory limit" in failed.get(80, "Memory limit"), failed
    assert Counter(started(log)) == Counter([*range(150), 20, 60] + [80] * has_limits)
    assert result["succeeded"] == 150 - len(failed), result

    log = start(user, "doomed", 100_000, "test $i -lt 50", "--parallelism", "2", "--retries", "0", "--max-failures", "2")
    assert ended(user, "doomed")["state"] == "failed"
    assert len(started(log)) < 100, "the run continued after its failures"


def check_better_claim(user: User) -> None:
    """An array that fills the agent returns its queued indexes when more urgent work arrives."""
    (agent,) = json.loads(http(f"{user.follower()}/slaves")[1])["slaves"]
    cpus, done = agent["resources"]["cpus"], user.directory / "done"
    log = start(user, "filler", 1000, f"test -e {done} || sleep 0.2", "--cpus", str(cpus / 2))
    wait("task slots", lambda: len(started(log)) > 6)
    user.run("job", "run", "urgent", "--priority", "5", "--cpus", str(cpus), "--", f"wc -l < {log} > {done}")
    assert int(done.read_text()) < 300, "the urgent job waited for the slots' maximum age"
    assert (ended(user, "filler")["succeeded"], sorted(started(log))) == (1000, list(range(1000)))


def check_crashes(user: User) -> None:
    """Every index runs exactly once, although the agent and the leader are killed, separately and together."""
    count, done, (agent,) = 3000, user.directory / "crashed", user.cluster.agents
    log = start(user, "durable", count, f"test -e {done} || sleep 0.1", "--parallelism", "4", "--retries", "0")
    for kills_agent, kills_leader in [(True, False), (False, True), (True, True)]:
        seen = len(started(log))
        wait("more indexes", lambda seen=seen: len(started(log)) > seen + 40)
        victims = [agent] * kills_agent + [user.leader()] * kills_leader
        for name in victims:
            user.cluster.kill(name)
        for name in victims:
            user.cluster.start(name)
    done.touch()
    result = ended(user, "durable")
    assert (result["state"], result["succeeded"]) == ("succeeded", count), result
    assert sorted(started(log)) == list(range(count))
    assert launched(user, "durable") < count / 10
    user.cluster.verify(user.leader())
