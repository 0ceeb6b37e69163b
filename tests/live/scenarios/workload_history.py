"""Replay shows services and jobs with their definitions and authors, and explanations name a claim."""

import base64
import json
import random
import subprocess
from pathlib import Path

from builtin import User, http, user_of
from cluster import free_ports
from daemons import cli, start, wait, workspace


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory:
        check_definitions(mesolith, directory)
    with user_of(mesolith, 1, 1) as user:
        check_claim(user)


def check_definitions(mesolith: str, directory: Path) -> None:
    """The read-only realm is open here, and the API of services and jobs is not."""
    port = free_ports(2)
    address, journal = f"127.0.0.1:{port}", directory / str(port)
    principals = [{"principal": it, "secret": "s"} for it in ("ann", "bob")]
    (directory / "credentials").write_text(json.dumps({"credentials": principals}))
    (directory / "credential").write_text(json.dumps(principals[0]))
    (directory / "credential").chmod(0o600)
    flags = ["--ip=127.0.0.1", "--credentials=credentials", "--authenticate-http-readwrite", "--journal-snapshot-entries=2"]
    master = start(directory, port, mesolith, "master", *flags)
    remote = ["--master", address, "--credential", directory / "credential"]

    def call(principal: str, method: str, path: str, body: dict | None = None) -> tuple[int, str]:
        return http(f"{address}{path}", method, body, Authorization="Basic " + base64.b64encode(f"{principal}:s".encode()).decode())

    def replay(verb: str, *words: str) -> str:
        """Runs a command on the directory and on the master, which must agree."""
        local = cli(mesolith, "replay", verb, journal, *words).stdout.replace("  (not known to be committed)", "")
        assert local.replace(" (not known to be committed)", "") == cli(mesolith, "replay", verb, *remote, *words).stdout, (verb, local)
        assert "hunter2" not in local, local
        return local

    app = {"cmd": "sleep 1", "instances": 0, "env": {"TOKEN": "private"}, "fetch": [{"uri": "ftp://me:hunter2@files/a"}]}
    wait("the feature level", lambda: call("ann", "PUT", "/api/workloads/marathon/apps/idle", app)[0] == 200)
    assert call("ann", "PUT", "/api/workloads/chronos/jobs", {"name": "backup", "command": "echo saved"})[0] == 200
    assert call("bob", "PUT", "/api/workloads/marathon/apps/idle?force=true", app | {"cmd": "sleep 2", "mem": 256})[0] == 200
    assert call("bob", "POST", "/api/workloads/jobs/backup/suspend")[0] == 200

    lines = [json.loads(it) for it in replay("log", "--service", "idle", "--json").splitlines()]
    assert {"DeploymentStarted", "DeploymentEnded"} <= {it["event"] for it in lines} and not any("job" in it for it in lines), lines
    first, second = (it for it in lines if it["event"] == "ServiceDefined")
    assert [(it["principal"], json.loads(it["definition"])["cmd"]) for it in (first, second)] == [("ann", "sleep 1"), ("bob", "sleep 2")]
    assert [json.loads(it)["suspended"] for it in replay("log", "--job", "backup", "--json").splitlines()] == ["false", "true"]
    assert "private" not in replay("log", "--event", "ServiceDefined")
    assert "did you mean /idle" in cli(mesolith, "replay", "log", journal, "--service", "idel", status=2).stderr

    entry = str(second["index"])
    diff = replay("diff", str(second["index"] - 1), entry)
    assert f"to entry {entry} ({second['time']})" in diff, diff
    for text in ["author=ann → bob", 'definition.cmd="sleep 1" → "sleep 2"', "definition.mem=128"]:
        assert text in diff, diff
    assert '"cmd":"sleep 2"' in replay("show", entry)
    state = replay("state", "--at", first["time"], "--service", "idle")
    assert " ann " in state and '"cmd":"sleep 1"' in state and "ftp://me:***@files/a" in state, state
    state = json.loads(replay("state", "--json"))
    assert [(it["author"], it["state"], it["definition"]["command"]) for it in state["jobs"]] == [("bob", "SUSPENDED", "echo saved")]

    past = f"/ui/api/workloads/services/idle?at={first['index']}"
    assert json.loads(call("bob", "GET", past)[1])["definition"]["cmd"] == "sleep 1"
    assert http(f"{address}{past}")[0] == 401
    for endpoint in ["state?", "diff?from=1&", "log?"]:
        path = f"/ui/api/{endpoint}workloads=true"
        status, anonymous = http(f"{address}{path}")
        assert status == 200 and "/idle" in anonymous and "private" not in anonymous, anonymous
        assert "private" in call("ann", "GET", path)[1], path
    assert {it["kind"] for it in json.loads(http(f"{address}/ui/api/state")[1])["items"]}.isdisjoint({"service", "job"})

    master.kill()
    master.wait()
    start(directory, port + 1, "sh", "-c", 'exec "$0" replay ui "$1" --listen "$2"', mesolith, str(journal), f"127.0.0.1:{port + 1}")
    copy = wait("the journal's web UI", lambda: json.loads(http(f"127.0.0.1:{port + 1}/ui/api/workloads/services/idle")[1]))
    assert [it["author"] for it in copy["versions"]] == ["bob", "ann"], copy
    start(directory, port, mesolith, "master", *flags)
    wait("the restarted master", lambda: call("ann", "GET", "/api/workloads/services/idle")[0] == 200)
    history = cli(mesolith, "service", "history", *remote, "idle").stdout
    assert [it.split()[2] for it in history.splitlines()] == ["AUTHOR", "bob", "ann"], history


def check_claim(user: User) -> None:
    [master] = user.cluster.masters.values()
    address, mesolith, release = master["address"], user.cluster.mesolith, user.directory / "release"
    cpus = wait("the agent", lambda: json.loads(http(f"{address}/slaves")[1])["slaves"])[0]["resources"]["cpus"]
    assert http(f"{address}/api/workloads/preemption/roles/batch", "PUT")[0] < 300
    command = f"trap '' TERM; touch {release}.started; until test -e {release}; do sleep 0.1; done"
    victim = {"id": "victim", "cmd": command, "cpus": cpus / 2, "role": "batch", "taskKillGracePeriodSeconds": 120}
    user.apply(victim | {"upgradeStrategy": {"minimumHealthCapacity": 0}, "portDefinitions": []})
    wait("the victim", Path(f"{release}.started").exists)
    task = user.serving("victim")[0]["tasks"][0]["id"]
    user.run("service", "run", "api", "--priority", "10", "--cpus", str(cpus * 0.75), "--detach", "--", "sleep 600")
    wait("the kill", lambda: "TaskKillRequested" in user.run("replay", "log", "--task", task).stdout)
    user.run("service", "run", "small", "--cpus", "0.1", "--detach", "--", "sleep 600")
    assert "claimed by a preemption for service /api" in user.show("service", "small")["reason"]

    execute = [mesolith, "execute", "--master", address, "--name", "small", "--cpus", "0.1", "true"]
    with subprocess.Popen(execute, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as waiting:
        try:
            wait("the framework", lambda: "mesolith execute small" in user.run("framework", "list").stdout)
            claim = "the agent is claimed for service /api"
            assert claim in user.run("framework", "explain", "mesolith execute small").stdout
            index = str(json.loads(http(f"{address}/ui/api/state")[1])["after"]["index"])
        finally:
            release.touch()
        assert waiting.wait() == 0, "the agent is offered again"
    why_not = ["--framework", "mesolith execute small", "--at", index]
    assert claim in user.run("replay", "why-not", *why_not).stdout
    assert claim in cli(mesolith, "replay", "why-not", master["work_dir"], *why_not).stdout
    replayed = json.loads(cli(mesolith, "replay", "what-if", master["work_dir"], "--from", "1", "--json").stdout)
    (api,) = (workload["would_have"] for workload in replayed["workloads"] if workload["name"] == "/api")
    assert (api["launched"], api["waiting"]) == (1, 0) and api["median_ms"] < 100, "the simulated scheduler preempts too"
    story = user.run("replay", "why", task).stdout
    assert "Preempted by service /api" in story and "its framework requested" not in story, story
