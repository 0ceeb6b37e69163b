"""A member runs arrays with an image on a managed cluster, gets their results, and cannot tell task slots from tasks."""

import json
import random
import subprocess
from pathlib import Path

from cluster import kill
from daemons import wait
from docker_run.images import build_layer
from tenants.site import Site, site_of

from scenarios.image_push import save, small_layer

# Prints what an earlier index could have changed, and then does what its value says.
PROBE = """#!/bin/sh
echo $MESOLITH_JOB_INDEX $PWD * /* /tmp/* /dev/* /dev/shm/* /dev/mqueue/* /proc/[0-9]* /home/app/*
stat -c %a / /dev/null /etc/hosts .
grep -c '' /etc/hosts /etc/resolv.conf /etc/passwd /proc/self/mountinfo
grep -E '^(Cap|Seccomp|NoNewPrivs)' /proc/self/status
grep -c ':1E61 ' /proc/net/tcp /proc/net/tcp6
grep -qw $HOSTNAME /etc/hosts && test $(hostname) = $HOSTNAME && echo $HOSTNAME > name
eval "$MESOLITH_JOB_VALUE"
"""
ACTIONS = [
    "touch /file /tmp/file file",
    "echo user >> /etc/passwd; rm /home/app/seed",
    "chmod 700 / . /dev/null",
    "touch /dev/file /dev/shm/file /dev/mqueue/queue",
    "echo 10.0.0.1 other >> /etc/hosts",
    "chmod 600 /etc/hosts",
    "sleep 100 &",
    "httpd -p 7777 && wget -qO- 127.0.0.1:7777/bin/probe",
    "echo >> bin/probe || echo read-only",
    "seq 30000 > /dev/stderr",
    "exit 7",
]


def job(site: Site, name: str, *words: str | Path, status: int = 0) -> subprocess.CompletedProcess:
    return site.ann.run("job", "run", f"zebra.{name}", "--image", "plain", *words, status=status)


def attempts(site: Site, name: str) -> list[dict]:
    return site.ann.workloads("GET", f"runs/zebra.{name}/1/attempts")["attempts"]


def containers(site: Site, name: str) -> set[str]:
    sandboxes = site.directory.glob(f"*/agent/slaves/*/frameworks/*/executors/*~zebra.{name}~*/runs/*-*")
    return {path.name for path in sandboxes}


def results(site: Site) -> None:
    values, output = site.directory / "values", site.directory / "results"
    lines = ["a  b", "$(id) 'ü' *", ""]
    values.write_text("\n".join(lines) + "\n", encoding="utf-8-sig")
    script = 'mkdir out; echo "$MESOLITH_JOB_VALUE" > out/value; seq 50000 > numbers; ln -s /nowhere link; test -n "$HOST"'
    job(site, "sweep", "--values", values, "--", script)
    assert "skipping link" in site.ann.run("job", "fetch", "zebra.sweep", "-o", output).stderr
    assert [(output / f"{index}/out/value").read_text() for index in range(3)] == [f"{line}\n" for line in lines]
    assert sorted(path.name for path in (output / "2").iterdir()) == ["numbers", "out"]
    assert (output / "2/numbers").read_text().split() == [str(number + 1) for number in range(50000)]
    assert "has no out/other" in site.ann.run("job", "fetch", "zebra.sweep", "out/other", "-o", output, status=1).stderr
    assert "is not a file" in site.ann.run("job", "fetch", "zebra.sweep", "link", "-o", output, status=1).stderr
    assert "unknown job" in site.bob.run("job", "fetch", "zebra.sweep", "-o", output, status=1).stderr
    values.write_text("")
    assert "is empty" in job(site, "empty", "--values", values, "--", "true", status=1).stderr

    script = "pwd; dd if=/dev/urandom of=/dev/null bs=40M count=1; exit 42"
    assert job(site, "heavy", "--workdir", "/home", "--", script, status=42).stdout == "/home\n"
    (heavy,) = json.loads(site.ann.run("job", "attempts", "zebra.heavy", "--json").stdout)
    assert heavy["exitCode"] == 42 and heavy["cpuSeconds"] > 0.01 and 32 << 20 < heavy["peakMemoryBytes"] < 80 << 20, heavy
    seconds = sum(attempt["cpuSeconds"] for attempt in [heavy, *attempts(site, "sweep")])
    executors = next(site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors"))
    site.ann.run("job", "remove", "zebra.sweep")
    wait("the removal of the sandboxes", lambda: [path.name for path in executors.iterdir()] == [heavy["taskId"]])
    usage = site.ann.workloads("GET", "namespaces/zebra")["jobUsage"]
    assert usage["attempts"] == 4 and abs(usage["cpuSeconds"] - seconds) < 1e-5, usage
    job(site, "links", "--", "echo >file; for n in $(seq 300); do ln -s file $n; done")
    assert "too many entries" in site.ann.run("job", "fetch", "zebra.links", "-o", site.directory / "links", status=1).stderr
    assert job(site, "inner", f"--file=a b/file={values}", "--workdir", "a b", "--", "ls").stdout == "file\n"


def partial_runs(site: Site) -> None:
    """A repeat executes only some indexes, and a gang kills some ranks. Both have complete results."""
    output = site.directory / "repeated"
    script = "echo $MESOLITH_JOB_RUN > run; test $MESOLITH_JOB_INDEX.$MESOLITH_JOB_RUN != 1.1"
    job(site, "flaky", "--count", "3", "--", script, status=1)
    site.ann.run("job", "repeat", "zebra.flaky")
    assert "from 3 of 3 indexes" in site.ann.run("job", "fetch", "zebra.flaky", "-o", output).stderr
    assert [(output / f"{index}/run").read_text() for index in range(3)] == ["1\n", "2\n", "1\n"]
    job(site, "gang", "--gang", "--end-with-leader", "--count", "2", "--", "touch model; test $MESOLITH_JOB_INDEX = 0 || sleep 600")
    assert "from 1 of 1 indexes" in site.ann.run("job", "fetch", "zebra.gang", "model", "-o", output).stderr


def oom_kill(site: Site) -> None:
    """The shell exits with 0 after the first command of its pipeline is OOM-killed, alone and in a task slot."""
    script = "dd if=/dev/zero bs=200M count=1 | gzip > out.gz"
    job(site, "oom", "--mem", "32", "--detach", "--", script)
    assert "Memory limit exceeded" in site.ann.run("job", "wait", "zebra.oom", status=1).stderr
    flags = ["--mem", "32", "--count", "40", "--parallelism", "1"]
    result = job(site, "ooms", *flags, "--", f"test $MESOLITH_JOB_INDEX != 3 || {script}", status=1)
    assert "39 of 40 succeeded, 1 failed (index 3): Memory limit exceeded" in result.stderr, result


def one_image(site: Site) -> None:
    def push(release: str) -> None:
        site.ann.run("image", "push", save(site.directory / "model.tar", [build_layer(), small_layer(release)]), "zebra/model:1")

    push("1")
    flags = ["--image", "mesolith.internal/zebra/model:1", "--count", "2", "--parallelism", "1", "--detach"]
    site.ann.run("job", "run", "zebra.model", *flags, "--", "cat /release; test $MESOLITH_JOB_INDEX = 1 || sleep 600")
    first = wait("the first index", lambda: attempts(site, "model"))[0]
    push("2")
    site.ann.run("task", "kill", first["taskId"], "--grace-period", "0secs")
    site.ann.run("job", "wait", "zebra.model", status=1)
    assert site.ann.run("job", "logs", "zebra.model", "--index", "1").stdout.endswith("-1\n")
    job_flags = [*flags[:-1], "--", "test $MESOLITH_JOB_INDEX.$MESOLITH_JOB_RUN != 1.1"]
    site.ann.run("job", "run", "zebra.mixed", *job_flags, status=1)
    push("3")
    for words in (["repeat"], ["fetch", "-o", site.directory / "mixed"]):
        assert "come from different images" in site.ann.run("job", *words, "zebra.mixed").stderr


def identity(site: Site) -> None:
    """Indexes 5 and 19 fail, index 25 is killed, and so is the shim of index 35."""
    script = "i=$MESOLITH_JOB_INDEX; echo $i | tee own; case $i in 5) exit 7;; 19) exit 1;; 25|35) sleep 600;; esac"
    job(site, "ids", "--count", "70", "--parallelism", "1", "--detach", "--", script)
    (hanging,) = wait("index 25", lambda: [own for own in attempts(site, "ids") if (own["index"], own["state"]) == (25, "TASK_RUNNING")])
    run_id = hanging["taskId"].removesuffix("25")
    for index, code in [(0, 0), (2, 0), (5, 7)]:
        task = f"{run_id}{index}"
        assert json.loads(site.ann.run("task", "show", task, "--json").stdout)["exit_code"] == code
        assert site.ann.run("task", "log", task).stdout == f"{index}\n"
        assert f"status {code}" in site.admin.run("replay", "why", task).stdout
    assert "status 7" not in site.admin.run("replay", "why", f"{run_id}0").stdout
    assert "AttemptEnded" in site.admin.run("replay", "log", "--task", f"{run_id}5").stdout
    assert site.admin.run("replay", "log", "--task", f"{run_id}2").stdout
    assert "succeeded" in site.admin.run("replay", "log", "--task", f"{run_id}0").stdout
    for index in (2, 20):
        assert "TASK_FINISHED" in site.ann.run("task", "kill", f"{run_id}{index}").stdout
    assert [task["task_id"] for task in json.loads(site.ann.run("task", "list", "--json").stdout)] == [f"{run_id}25"]
    assert site.ann.run("task", "exec", f"{run_id}25", "cat own; echo $MESOLITH_JOB_INDEX").stdout == "25\n25\n"
    assert "TASK_KILLED" in site.ann.run("task", "kill", f"{run_id}25", "--wait", "--grace-period", "0secs").stdout

    # The slot has its queue for a second after that start.
    sandboxes = f"agent/slaves/*/frameworks/*/executors/{run_id}35/runs/*-*/own"
    container = wait("index 35", lambda: list(site.host.work_dir.glob(sandboxes)))[0].parent.name
    claim = next((site.host.work_dir / "run").resolve().glob(f"**/{container}/claim"))
    kill(json.loads(claim.read_bytes()[:128])["pid"])
    assert "66 of 70 succeeded, 4 failed (indexes 5,19,25,35)" in site.ann.run("job", "wait", "zebra.ids", status=1).stderr


def equivalence(site: Site, rng: random.Random) -> None:
    """Random sequences of actions have the same output and exit codes on an agent with slots and on one without."""
    site.hosts.all[1].join(site.hosts.token(), "--agent-flag=--task-slots=false")
    probe, values = site.directory / "probe", site.directory / "values"
    probe.write_text(PROBE)
    probe.chmod(0o755)
    # No slot opens for the last 33 indexes.
    actions = rng.sample(ACTIONS + ["true"] * 4, len(ACTIONS) + 4) + ["true"] * 34
    values.write_text("\n".join(actions))
    seen = []
    for host, parallelism in zip(site.hosts, ("1", "4"), strict=True):
        flags = ["--values", values, f"--file=bin/probe={probe}", f"--constraint=hostname:IS:{host.name}", "--parallelism", parallelism]
        job(site, host.name, *flags, "--", "exec bin/probe", status=1)
        sandboxes = next(host.work_dir.glob("agent/slaves/*/frameworks/*/executors"))
        rows, names = [], set()
        for attempt in attempts(site, host.name):
            sandbox = sandboxes / attempt["taskId"] / "runs/latest"
            rows.append([attempt["exitCode"], *((sandbox / name).read_text() for name in ("stdout", "stderr"))])
            names.add((sandbox / "name").read_text())
            assert attempt["cpuSeconds"] > 0 and attempt["peakMemoryBytes"] > 0, attempt
        assert len(names) == len(actions), "two indexes had one host name"
        assert [row[0] for row in rows] == [7 * (action == "exit 7") for action in actions], rows
        seen.append(rows)
    for index, (in_slot, alone) in enumerate(zip(*seen, strict=True)):
        assert in_slot == alone, (actions[: index + 1], in_slot, alone)
    assert len(containers(site, "host1")) < len(containers(site, "host2")) == len(actions)


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 2) as site:
        results(site)
        partial_runs(site)
        oom_kill(site)
        one_image(site)
        identity(site)
        equivalence(site, rng)
