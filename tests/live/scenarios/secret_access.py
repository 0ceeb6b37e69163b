"""Two teams share a cluster with ACLs, a resolver and images. Neither gets the other's secrets or files."""

import hashlib
import json
import os
import random
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from unittest import SkipTest

from cluster import free_ports
from daemons import cli, start, wait, workspace
from docker_run.images import save_all

ROLES = [{"principals": {"values": [it]}, "roles": roles} for it in "ab" for roles in ({"values": [it]}, {"type": "NONE"})]
Run = Callable[..., subprocess.CompletedProcess]


def check_teams(run: Run, directory: Path) -> None:
    def job(team: str, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return run(team, "job", "run", f"{team}-job", f"--role={team}", *words, status=status)

    run("a", "secret", "set", "a/stored", input="stored")
    wait("the resolver's report", lambda: "ResolverRecorded" in run("ops", "events", "--event=ResolverRecorded").stdout)
    job("a", "--secret=S=a/stored", "--secret=R=a/resolved", "--", 'test "$S $R" = "stored resolved"')
    # The response is the same whether or not a secret exists.
    for name in ("a/stored", "a/resolved", "a/missing", "/a/stored"):
        for place in ("P", "./p"):
            assert "Not authorized for the secret" in job("b", f"--secret={place}={name}", "--", "true", status=1).stderr
        assert "Not authorized" in run("b", "secret", "set", name, input="x", status=1).stderr
        assert "Not authorized" in run("b", "secret", "remove", name, status=1).stderr
    assert run("b", "secret", "list", "--json").stdout.strip() == "[]"
    assert "requires an administrator" in run("b", "secret", "key", "rotate", status=1).stderr

    (directory / "private").write_text("private")
    job("a", f"--file=private={directory}/private", "--", "grep private private")
    mount = {"path": "f", "source": {"file": hashlib.sha256(b"private").hexdigest()}}
    template = {"containers": [{"command": {"shell": "cat f"}, "resources": {"cpus": 0.1, "mem": 32}, "mounts": [mount]}]}
    body = json.dumps({"jobs": [{"name": "peek", "template": template, "placement": {"role": "b"}}]})
    curl = ["curl", "-su", "b:s", f"{(directory / 'address').read_text()}/api/workloads/jobs", "-XPUT", "-d", body]
    assert "is not uploaded" in cli(*curl).stdout


def check_imitation(run: Run, directory: Path) -> None:
    """Another framework repeats the reference, the task id and the variables of a running service."""
    run("a", "service", "run", "a/web", "--role=a", "--secret=S=a/stored", "--", "exec sleep 600")
    service = json.loads(run("a", "service", "show", "a/web", "--json").stdout)
    task_id = service["instances"][0]["tasks"][0]["id"]
    variables = [
        {"name": "S", "type": "SECRET", "secret": {"type": "REFERENCE", "reference": {"name": "mesolith:secret/a/stored"}}},
        {"name": "MESOS_FRAMEWORK_ID", "value": service["frameworkId"]},
    ]
    resources = [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in (("cpus", 0.1), ("mem", 32))]
    task = {"name": "copy", "task_id": {"value": task_id}, "agent_id": {"value": ""}, "resources": resources}
    (directory / "task.json").write_text(json.dumps(task | {"command": {"value": "true", "environment": {"variables": variables}}}))
    result = run("b", "execute", "--role=b", f"--task=file://{directory}/task.json", status=125)
    assert "available only to the services and jobs" in result.stdout + result.stderr, result


def check_mounts(run: Run, directory: Path) -> None:
    conf = directory / "conf"
    (conf / "inner").mkdir(parents=True)
    (conf / "inner/script").write_text("#!/bin/sh\necho ran\n")
    (conf / "inner/script").chmod(0o750)
    check = (
        'test "$(cat {0}/key) $({0}/inner/script) $(stat -c %a {0}/inner/script)" = "stored ran 750" && ! touch {0}/key && ! touch {0}/new'
    )
    for flags, path in [(["--image=app"], "/etc/app"), (["--user=nobody"], "conf"), ([], str(directory / "absent"))]:
        contents = [f"--file={path}={conf}", f"--secret={path}/key=a/stored"]
        run("a", "job", "run", "mounts", "--role=a", *flags, *contents, "--", check.format(path))
    assert list((directory / "absent").iterdir()) == []
    denied = run("a", "job", "run", "mounts", "--role=a", "--user=nobody", f"--file=/usr/no-such-path={conf}", "--", "true", status=1)
    assert "the task's user cannot create it" in denied.stdout + denied.stderr, denied
    (conf / "large").write_bytes(bytes(16 << 20))
    assert "at most 16 MiB" in run("a", "job", "run", "mounts", "--role=a", f"--file=conf={conf}", "--", "true", status=1).stderr


def run(mesolith: str, rng: random.Random) -> None:
    if os.geteuid() != 0 or not shutil.which("busybox"):
        raise SkipTest("needs root and busybox-static")
    with workspace(mesolith) as directory:
        directory.chmod(0o755)
        port, principals = free_ports(2), [{"principal": it, "secret": "s"} for it in ("a", "b", "ops")]
        (directory / "credentials").write_text(json.dumps({"credentials": principals}))
        for it in principals:
            (directory / f"{it['principal']}.json").write_text(json.dumps(it))
        (directory / "address").write_text(address := f"127.0.0.1:{port}")
        (directory / "resolver/a").mkdir(parents=True)
        (directory / "resolver/a/resolved").write_text("resolved")
        save_all(directory / "images")
        acls = {"register_frameworks": ROLES, "change_quorum": [{"principals": {"values": ["a", "b"]}, "masters": {"type": "NONE"}}]}
        security = [f"--credentials={directory}/credentials", f"--acls={json.dumps(acls)}", "--authenticate-http-readwrite"]
        start(directory, port, mesolith, "master", "--ip=127.0.0.1", "--authenticate-http-frameworks", *security)
        flags = [f"--master={address}", f"--secret-resolver={directory}/resolver", f"--docker-registry={directory}/images"]
        start(directory, port + 1, mesolith, "agent", "--ip=127.0.0.1", "--containerizers=docker,mesos", *flags)

        def as_team(team: str, *words: str, **options: object) -> subprocess.CompletedProcess:
            connection = {"MESOLITH_MASTER": address, "MESOLITH_CREDENTIAL": f"{directory}/{team}.json"}
            return cli(mesolith, *words, env=os.environ | connection, **options)

        wait("the agent", lambda: b"registered with the leader" in (directory / f"{port + 1}.log").read_bytes())
        check_teams(as_team, directory)
        check_imitation(as_team, directory)
        check_mounts(as_team, directory)
