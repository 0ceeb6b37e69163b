"""A run keeps its definition, parameters and round, and its logs outlast the master's list of tasks."""

import json
import os
import pwd
import random
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from builtin import User, user_of
from daemons import wait


def run(mesolith: str, rng: random.Random) -> None:
    settings = {"MESOLITH_FAILURE_RETRY": "50ms", "MESOLITH_MAX_COMPLETED_TASKS_PER_FRAMEWORK": "5"}
    with mock.patch.dict(os.environ, settings), user_of(mesolith, 1, 1) as user:
        check_submissions(user)
        check_environment(user)
        check_array(user)
        check_pipeline(user)
        assert user.run("job", "logs", "convert", "--run", "1").stdout.startswith("file-")


def check_submissions(user: User) -> None:
    """Concurrent submissions under one name each execute their own command."""
    log, gate = user.directory / "converted", user.directory / "gate"

    def submit(number: int) -> tuple[int, str]:
        command = f"until test -e {gate}; do sleep 0.05; done; echo file-{number} | tee -a {log}"
        return int(user.run("job", "run", "convert", "-d", "--", command).stdout), f"file-{number}"

    with ThreadPoolExecutor(4) as pool:
        runs = dict(pool.map(submit, range(24)))
    assert "ahead of it" in user.run("job", "wait", "convert", "--timeout", "1secs", status=124).stderr
    user.run("job", "stop", "convert", "--run", "3")
    gate.touch()
    assert "23 of 24 runs succeeded" in user.run("job", "wait", "convert", "--all", status=1).stderr
    assert log.read_text().split() == [runs[it] for it in sorted(runs) if it != 3]
    assert runs[2] in user.run("job", "show", "convert", "--run", "2").stdout
    user.run("job", "wait", "convert", "--run", "1")


def check_environment(user: User) -> None:
    tool = "mkdir bin; cp /bin/true bin/own; PATH=$PWD/bin:$PATH; own"
    command = f'{tool} && printf "%s|" "$HOME" "$LOGNAME" "$MESOLITH_PARAM_TEXT" "$MESOLITH_PARAM_SIZE" # a comment'
    user.run("job", "run", "tool", "--no-start", "-p", "TEXT", "-p", "SIZE=9", "--", command)
    account, text = pwd.getpwuid(os.geteuid()), "it's $(echo no); `x`\n"
    assert user.run("job", "start", "tool", "-p", f"TEXT={text}").stdout == f"{account.pw_dir}|{account.pw_name}|{text}|9|"
    assert "'TEXT' is required" in user.run("job", "start", "tool", status=1).stderr
    assert "unknown parameter 'X'" in user.run("job", "start", "tool", "-p", "X=1", status=1).stderr
    assert "Quartz" in user.run("job", "run", "quartz", "--schedule", "0 0/15 10 ? * 6L", "--dry-run", "--", "true").stderr


def check_array(user: User) -> None:
    fixed, index = user.directory / "fixed", "$MESOLITH_JOB_INDEX"
    command = f"echo {index}.$CHRONOS_JOB_RUN_ATTEMPT; test -e {fixed} || case {index} in 2) exit 1;; 3|9) exit 64;; esac"
    flags = ["--count", "12", "--parallelism", "2", "--retries", "1", "--no-retry-exit-code", "64"]
    assert "3 failed (indexes 2-3,9)" in user.run("job", "run", "array", *flags, "--", command, status=1).stderr
    assert user.run("job", "failed", "array").stdout == "2-3,9\n"
    assert user.run("job", "logs", "array", "--failed").stdout.split() == ["2.0", "2.1", "3.0", "9.0"]
    assert len(user.run("job", "logs", "array", "--follow", status=1).stdout.split()) == 13
    user.run("job", "run", "array", "--count", "50", "--parallelism", "1", "--max-failures", "2", "--", "false", status=1)
    assert user.run("job", "failed", "array").stdout == "0-1\n"
    fixed.touch()
    user.run("job", "repeat", "array", "--run", "1")
    assert user.run("job", "logs", "array").stdout.split() == ["2.0", "3.0", "9.0"]


def check_pipeline(user: User) -> None:
    log, fixed, day = user.directory / "merged", user.directory / "repaired", "$MESOLITH_PARAM_DAY"
    log.touch()
    jobs = [
        {"name": "root", "command": "true", "mesolith": {"parameters": {"DAY": None}}},
        {"name": "slow", "command": "sleep 0.3", "parents": ["root"]},
        {"name": "fast", "command": f"test {day} != mon || test -e {fixed}", "parents": ["root"], "retries": 0},
        {"name": "merge", "command": f"echo $MESOLITH_ROUND={day} >> {log}", "parents": ["slow", "fast"]},
    ]
    user.apply(jobs, noun="job")
    for name in ("mon", "tue", "wed"):
        user.run("job", "start", "root", "-d", "-p", f"DAY={name}")
    wait("two rounds", lambda: log.read_text().split() == ["root:2=tue", "root:3=wed"])
    fixed.touch()
    user.run("job", "repeat", "fast")
    wait("the first round", lambda: log.read_text().split()[2:] == ["root:1=mon"])
    listed = json.loads(user.run("job", "runs", "merge", "--json").stdout)
    assert [it["parameters"]["DAY"] for it in listed] == ["tue", "wed", "mon"], listed
