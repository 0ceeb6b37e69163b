"""The built-in scheduler's services, through the command line."""

import json
import os
import random
import re
import shutil
from pathlib import Path
from unittest import SkipTest, mock

from builtin import User, http, user_of
from daemons import cli, wait

IDLE = {"cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, "portDefinitions": [], "mesolith": {"minimumReadySeconds": 0}}


def run(mesolith: str, rng: random.Random) -> None:
    flags = {"MESOLITH_SECRET_RESOLVER": "/bin/echo", "MESOLITH_JOURNAL_SNAPSHOT_ENTRIES": "20"}
    with mock.patch.dict(os.environ, flags), user_of(mesolith, 1, 2) as user:
        check_bad_input(user)
        check_readiness_and_canaries(user)
        check_automatic_rollback(user)
        check_other_kinds(user)
        check_crash_output(user)
        check_restart_and_replay(user)
        check_import(user)


def versions(user: User) -> list[str]:
    return sorted(http(f"127.0.0.1:{it['ports'][0]}/")[1] for it in user.serving("web"))


def check_bad_input(user: User) -> None:
    error = user.apply({"id": "web", "cmd": "true", "cpus": -1, "instances": "many"}, status=1).stderr
    assert "/cpus" in error and "/instances" in error, error
    text = "\ufeff---\r\nid: huge\r\ncmd: 'true'\r\ncpus: 4000\r\n"
    assert "/colour" in user.run("service", "apply", "-", input=text + "colour: red\r\n", status=1).stderr
    dry = user.run("service", "apply", "-", "--dry-run", input=text)
    assert "short of cpus" in dry.stdout, dry
    assert json.loads(user.run("service", "list", "--json").stdout) == []


def check_readiness_and_canaries(user: User) -> None:
    fields = {
        "instances": 2,
        "portDefinitions": [{"name": "http"}],
        "readinessChecks": [{"path": "/ready", "portName": "http", "intervalSeconds": 1}],
        "mesolith": {"canaries": 1, "withdrawalSeconds": 0},
    }
    user.apply(user.web("v1", **fields), "--detach")
    wait("healthy tasks", lambda: [it["tasks"][0]["healthy"] for it in user.show("service", "web")["instances"]] == [True, True])
    assert versions(user) == [], "they are not ready"
    (user.directory / "ready").touch()
    wait("the deployment", lambda: user.show("service", "web")["state"] == "healthy")
    user.apply(user.web("v2", **fields))
    assert versions(user) == ["v1", "v1", "v2"]
    user.run("service", "promote", "web")
    assert versions(user) == ["v2", "v2"]


def check_automatic_rollback(user: User) -> None:
    before = user.serving("web")
    broken = user.web("v3", cmd="echo broken >&2; exit 7", instances=2, mesolith={"deadlineSeconds": 2, "autoRollback": True})
    user.apply(broken, status=1)
    wait("the rollback", lambda: user.show("service", "web")["state"] == "healthy")
    assert [it["id"] for it in user.serving("web")] == [it["id"] for it in before]


def check_other_kinds(user: User) -> None:
    secret = {"env": {"TOKEN": {"secret": "it"}}, "secrets": {"it": {"source": "db/password"}}}
    daemon = IDLE | secret | {"id": "/system/daemon", "cmd": "echo $TOKEN; exec sleep 600", "mesolith": {"perAgent": True}}
    container = {"exec": {"command": {"shell": "exec sleep 600"}}, "resources": {"cpus": 0.1, "mem": 32}}
    user.apply([daemon, {"id": "/pod", "containers": [container | {"name": name} for name in "ab"]}])
    assert len({it["agentId"] for it in user.serving("system/daemon")}) == 2
    assert user.run("service", "logs", "system/daemon").stdout.count("db password") == 2
    (first,) = user.serving("pod")
    user.run("task", "kill", first["tasks"][0]["id"])
    wait("a new pod", lambda: [it["id"] != first["id"] for it in user.serving("pod")] == [True])


def check_crash_output(user: User) -> None:
    """One host's instance runs, and the others crash."""
    first = user.directory / "first"
    command = f"mkdir {first} 2> /dev/null && exec sleep 1000; echo crash $((6 * 7)); exit 1"
    user.run("service", "run", "shipper", "--detach", "--per-agent", "--cpus=0.1", "--mem=32", "--", command)
    wait("the output of the crash", lambda: user.serving("shipper") and "crash 42" in user.run("service", "show", "shipper").stdout)
    user.run("service", "remove", "shipper")


def check_restart_and_replay(user: User) -> None:
    cluster, before = user.cluster, user.show("service", "web")
    cluster.kill("master-1")
    cluster.start("master-1")
    wait("the master", lambda: http(f"{cluster.addresses()[0]}/v2/apps")[0] == 200)
    wait("the same service", lambda: user.show("service", "web") == before)
    assert cluster.verify("master-1")["snapshots_compared"] > 0
    backup = user.directory / "backup"
    user.run("backup", "create", str(backup))
    created = next(it for it in cluster.journal("master-1") if it["event"] == "ServiceDefined")
    for at, expected in [(str(created["index"]), ["/web"]), ("now", ["/pod", "/system/daemon", "/web"])]:
        listed = json.loads(cli(cluster.mesolith, "replay", "services", backup, "--at", at, "--json").stdout)
        assert [it["id"] for it in listed] == expected, listed


def check_import(source: User) -> None:
    """The first cluster stands in for Marathon. Leaving the second one stops both."""
    with user_of(source.cluster.mesolith, 1, 1) as user:
        user.run("service", "import", f"http://{source.cluster.addresses()[0]}", "--suspended")
        for name in ("web", "pod", "system/daemon"):
            original, copy = (it.show("service", name)["definition"] for it in (source, user))
            assert original.get("cmd") == copy.get("cmd") and original.get("containers") == copy.get("containers"), (original, copy)


def run_postgres(mesolith: str, rng: random.Random) -> None:
    """PostgreSQL keeps its rows through a task kill, an update and an agent restart."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
    if not programs or not shutil.which("psql"):
        raise SkipTest("PostgreSQL is not installed")
    with user_of(mesolith, 1, 2) as user:
        user.directory.chmod(0o755)
        create = f"test -e data/pg/PG_VERSION || {programs}/initdb --no-sync --locale=C -U test -D data/pg"
        definition = {
            "id": "db",
            "cmd": f"{create}; exec {programs}/postgres -D data/pg -h 127.0.0.1 -p $PORT -k '' -c shared_buffers=8MB",
            "user": "nobody" if os.geteuid() == 0 else None,
            "cpus": 0.5,
            "mem": 256,
            "container": {"volumes": [{"containerPath": "data", "persistent": {"size": 200}}]},
            "healthChecks": [{"protocol": "COMMAND", "command": {"value": f"{programs}/pg_isready -h 127.0.0.1 -p $PORT -U test"}}],
            "mesolith": {"withdrawalSeconds": 0},
        }
        definition["healthChecks"][0] |= {"delaySeconds": 0, "intervalSeconds": 1}
        user.apply(definition)
        (first,) = user.serving("db")

        def query(statement: str) -> str:
            return cli("psql", "-XAtqc", statement, f"postgresql://test@127.0.0.1:{first['ports'][0]}/postgres").stdout.strip()

        query("create table rows (n int); insert into rows values (1)")
        user.run("task", "kill", first["tasks"][0]["id"])
        wait("a new task", lambda: [it["tasks"][0]["id"] != first["tasks"][0]["id"] for it in user.serving("db")] == [True])
        query("insert into rows values (2)")
        user.apply(definition | {"env": {"PGAPPNAME": "updated"}})
        query("insert into rows values (3)")
        for agent in user.cluster.agents:
            user.cluster.kill(agent)
            user.cluster.start(agent)
        user.run("service", "restart", "db")
        assert query("select sum(n) from rows") == "6"
        assert [it["id"] for it in user.serving("db")] == [first["id"]]
        copy = re.search(r"as the copy (\w+)", user.run("service", "remove", "db", "--destroy-volumes").stderr)[1]
        wait("the kept copy", lambda: copy in user.run("backup", "copies").stdout)
        user.run("backup", "delete-copy", copy)
        wait("the volume's deletion", lambda: not list(user.directory.glob("agent-*/volumes/**/PG_VERSION")))
