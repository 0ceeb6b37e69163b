"""A member runs arrays with an image on a managed cluster, gets their results, and cannot tell task slots from tasks."""

import json
import random
import subprocess
from pathlib import Path

from cluster import kill
from daemons import wait
from docker_run.images import build_layer
from tenants.site import AGENT_PORT, Site, site_of

from scenarios.image_push import save, small_layer

# Prints what differs between any two indexes, then what an earlier index could have changed, and then does what its value says.
PROBE = r"""#!/bin/sh
echo index $HOSTNAME $MESOS_CONTAINER_NAME
echo $MESOLITH_JOB_INDEX $$ $PWD .* * bin/* /* /tmp/* /dev/* /dev/pts/* /dev/shm/* /dev/mqueue/* /proc/[0-9]* /home/app/*
stat -c '%n %a %u %g' / /dev /dev/null /dev/zero /dev/pts /dev/pts/ptmx /dev/shm /etc/hosts . bin stdout stderr
stat -Lc '%a %u' /dev/stdin
readlink /dev/fd
grep -c '' /etc/hosts /etc/resolv.conf /etc/passwd /proc/keys /proc/sysvipc/*
cut -d ' ' -f 5,6 /proc/self/mountinfo | sort
grep -E '^(Umask|Sig[BI]|Cap|Seccomp|NoNewPrivs)' /proc/self/status
cat /proc/self/cgroup /proc/self/limits /proc/self/oom_score_adj /proc/sys/net/ipv4/ping_group_range
ls /proc/self/fd
ip -o address show lo
grep -c ':1E61 ' /proc/net/tcp /proc/net/tcp6
unshare -U true 2>&1 || chroot / echo chroot
grep -qw $HOSTNAME /etc/hosts && test $(hostname) = $HOSTNAME && test $(cat /etc/hostname) = $HOSTNAME && echo named
eval "$MESOLITH_JOB_VALUE"
"""
ACTIONS = [
    "touch /file /tmp/file",
    "echo result > file",
    "touch .empty",
    "mkdir bin/directory",
    "touch file; rm file",
    "echo user >> /etc/passwd; rm /home/app/seed",
    "chmod 700 /",
    "chmod 700 . bin; chmod 600 stderr",
    "chmod 600 /dev/zero",
    "chown 7 /dev/stdin",
    "chmod 700 /dev/pts/ptmx",
    "ln -snf /tmp /dev/fd",
    "touch /dev/file",
    "touch /dev/shm/file /dev/mqueue/queue; chmod 700 /dev/shm",
    "echo 10.0.0.1 other >> /etc/hosts",
    "printf X | dd of=/etc/hostname conv=notrunc 2> /dev/null",
    "chmod 600 /etc/hosts",
    "mount -t tmpfs none /tmp || hostname other || ip address add 10.9.9.9 dev lo || echo denied",
    "syslogd -n -C16 & until grep -q 1095648583 /proc/sysvipc/shm; do sleep 0.01; done",
    "sleep 100 &",
    "httpd -p 7777 && wget -qO- 127.0.0.1:7777/bin/probe | wc",
    "echo >> bin/probe || echo read-only",
    r"printf 'no newline \377' >&2",
    "seq 30000 > /dev/stderr",
    "exit 7",
]


def job(site: Site, name: str, *words: str | Path, status: int = 0) -> subprocess.CompletedProcess:
    return site.ann.run("job", "run", f"zebra.{name}", "--image", "plain", *words, status=status)


def attempts(site: Site, name: str) -> list[dict]:
    return site.ann.workloads("GET", f"runs/zebra.{name}/1/attempts")["attempts"]


def results(site: Site) -> None:
    values, output = site.directory / "values", site.directory / "results"
    lines = ["a  b", "", "$(id) 'ü' *"]
    values.write_text("\n".join(lines) + "\n\n", encoding="utf-8-sig")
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
    script = "seq 200000 > big; chmod 700 big; echo >file; for n in $(seq 300); do ln -s file $n; done; mkfifo fifo; ln -s /etc etc"
    job(site, "links", "--", f"{script}; ln -s ../../../{heavy['taskId']}/runs/latest peer")
    fetched = site.ann.run("job", "fetch", "zebra.links", "-o", site.directory / "links").stderr
    assert "copied 302 files" in fetched and all(f"skipping {name}," in fetched for name in ("fifo", "etc", "peer")), fetched
    big = site.directory / "links/big"
    assert big.read_text().split() == [str(number + 1) for number in range(200000)] and big.stat().st_mode & 0o100
    job(site, "odd", "--", "mkdir m z; ln -s .. m/up; echo >z/last; echo >$(printf 'caf\\351')")
    fetched = site.ann.run("job", "fetch", "zebra.odd", "-o", site.directory / "odd", status=1).stderr
    assert "skipping m/up," in fetched and "is not UTF-8" in fetched and (site.directory / "odd/z/last").exists(), fetched
    assert "no index of run 1 was copied completely" in fetched and "copied 0" not in fetched, fetched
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
        for source in ([], [site.host.work_dir / "master"]):
            shown = site.admin.run("replay", "state", *source, "--task", task).stdout
            assert task in shown and f"status {code}" in shown, shown
        tasks = json.loads(site.admin.run("replay", "state", "--task", task, "--json").stdout)["get_state"]["get_tasks"]
        found = [(own["task_id"]["value"], own["state"]) for listed in tasks.values() for own in listed]
        assert found == [(task, "TASK_FAILED" if code else "TASK_FINISHED")], found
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


def remains(site: Site, sandbox: Path) -> list:
    """Returns the first line of an index's output, the rest, its errors, and the files that it has left."""

    def read(name: str) -> str:
        if sandbox.exists():
            return (sandbox / name).read_text(errors="replace")
        status, text = site.root.send("GET", f"/files/download?path={sandbox}/{name}", port=AGENT_PORT)
        assert status == 200, (sandbox, status, text)
        return text

    files = {str(path.relative_to(sandbox)) for path in sandbox.rglob("*")}
    return [*read("stdout").split("\n", 1), read("stderr"), files - {"stdout", "stderr", "bin", "bin/probe", ".mesolith-values"}]


def equivalence(site: Site, rng: random.Random) -> None:
    """Random sequences of actions have the same output, files and exit codes on an agent with slots and on one without."""
    site.hosts.all[1].join(site.hosts.token(), "--agent-flag=--task-slots=false")
    probe, values = site.directory / "probe", site.directory / "values"
    probe.write_text(PROBE)
    probe.chmod(0o755)
    # A slot shares its mounts from its second index on, and none opens for the last 33 indexes.
    actions = [step for action in rng.sample(ACTIONS, len(ACTIONS)) for step in ("true", "true", action)]
    actions += rng.sample(ACTIONS, 6) + ["true"] * 34
    values.write_text("\n".join(actions))
    seen, containers = [], []
    for host, parallelism in zip(site.hosts, ("1", "4"), strict=True):
        flags = ["--values", values, f"--file=bin/probe={probe}", f"--constraint=hostname:IS:{host.name}", "--parallelism", parallelism]
        job(site, host.name, *flags, "--", "exec bin/probe", status=1)
        ended = attempts(site, host.name)
        assert [attempt["exitCode"] for attempt in ended] == [7 * (action == "exit 7") for action in actions], ended
        assert all(attempt["cpuSeconds"] > 0 and attempt["peakMemoryBytes"] > 0 for attempt in ended), ended
        executors = next(host.work_dir.glob("agent/slaves/*/frameworks/*/executors"))
        rows = [remains(site, executors / attempt["taskId"] / "runs/latest") for attempt in ended]
        names = [row.pop(0).split() for row in rows]
        assert len({name for _, name, _ in names}) == len(actions), "two indexes had one host name"
        containers.append({container for *_, container in names})
        seen.append(rows)
    for index, (in_slot, alone) in enumerate(zip(*seen, strict=True)):
        assert in_slot == alone, (index, actions[: index + 1][-4:], in_slot, alone)
    assert len(containers[0]) < len(containers[1]) == len(actions)
    assert not list(site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/*~zebra.host1~1.1")), "it has left no file"
    assert site.ann.run("job", "logs", "zebra.host1", "--index", "1").stdout.partition("\n")[2] == seen[0][1][0]
    fetched = site.ann.run("job", "fetch", "zebra.host1", "--index", "1", "-o", site.directory / "nothing")
    assert "copied 0 files from 1 of 1 indexes" in fetched.stderr, fetched
    fetched = site.ann.run("job", "fetch", "zebra.host1", "bin", "--index", "1", "-o", site.directory / "nothing")
    assert "copied 0 files from 1 of 1 indexes" in fetched.stderr, fetched


def own_addresses(site: Site) -> None:
    """An index that may configure its network leaves no address to the next one."""
    script = "ip address show lo | grep -q 10.9.9.9 && exit 1; ip address add 10.9.9.9/32 dev lo"
    flags = ["--network", "cluster", "--count", "40", "--parallelism", "2", "--retries", "0", "--constraint=hostname:IS:host1"]
    site.admin.run("job", "run", "addresses", *flags, "--", script)


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 2) as site:
        results(site)
        partial_runs(site)
        oom_kill(site)
        one_image(site)
        identity(site)
        equivalence(site, rng)
        own_addresses(site)
