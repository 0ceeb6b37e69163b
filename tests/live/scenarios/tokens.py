"""Tokens and contexts on a cluster with passwords and ACLs, whose agent authenticates too."""

import base64
import http.client
import json
import os
import random
import signal
import stat
import subprocess
from pathlib import Path
from typing import Any

from cluster import free_ports
from daemons import TIMEOUT, cli, request, start, wait, workspace

NO_SANDBOXES = [{"principals": {"values": ["auditor"]}, "users": {"type": "NONE"}}]
NO_QUORUM = [{"principals": {"values": ["ann", "ci"]}, "masters": {"type": "NONE"}}]


class Site:
    def __init__(self, mesolith: str, directory: Path) -> None:
        self.mesolith, self.directory, self.port = mesolith, directory, free_ports(2)
        self.address = f"127.0.0.1:{self.port}"
        self.list_passwords("ops", "ann", "auditor")
        for name in ("ops", "ann", "auditor"):
            (directory / name).write_text(json.dumps({"principal": name, "secret": "secret"}))
        (directory / "acls").write_text(json.dumps({"access_sandboxes": NO_SANDBOXES, "change_quorum": NO_QUORUM}))
        both = ["--ip=127.0.0.1", "--authenticate-http-readonly", "--authenticate-http-readwrite"]
        flags = ["--credentials=passwords", f"--acls={directory}/acls", "--authenticate-agents"]
        self.master = start(directory, self.port, mesolith, "master", *both, *flags)
        flags = [f"--master={self.address}", "--credential=ops", "--http-credentials=passwords", "--launcher=posix"]
        start(directory, self.port + 1, mesolith, "agent", *both, *flags, "--isolation=posix/cpu,posix/mem")
        wait("the agent", lambda: "hostname" in self.get("/slaves", password=("ops", "secret"))[1])

    def list_passwords(self, *names: str) -> None:
        (self.directory / "passwords").write_text(json.dumps({"credentials": [{"principal": it, "secret": "secret"} for it in names]}))

    def environment(self, **variables: str) -> dict[str, str]:
        return {"PATH": os.environ["PATH"], "HOME": str(self.directory)} | variables

    def run(self, *words: str, status: int = 0, stdin: str = "", **variables: str) -> subprocess.CompletedProcess:
        return cli(self.mesolith, *words, status=status, input=stdin, env=self.environment(**variables), cwd=self.directory)

    def by(self, name: str, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return self.run(*words, f"--master={self.address}", f"--credential={name}", status=status)

    def holding(self, token: str, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return self.run(*words, status=status, MESOLITH_MASTER=self.address, MESOLITH_TOKEN=token)

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)

    def get(self, path: str, token: str = "", password: tuple[str, str] | None = None) -> tuple[int, str, Any]:
        header = f"Basic {base64.b64encode(':'.join(password).encode()).decode()}" if password else f"Bearer {token}"
        return request(self.connect(), path, Authorization=header)


def check_creation(site: Site) -> None:
    """A token never gives more than its creator has."""
    assert "requires an administrator" in site.by("ann", "token", "create", "ops", status=1).stderr
    assert "access_sandboxes" in site.by("auditor", "token", "create", "ops", status=1).stderr
    for name in ("node:a", "sso:ann", "a b"):
        assert "a principal must" in site.by("ops", "token", "create", name, status=1).stderr
    first = json.loads(site.by("ann", "token", "create", "--ttl=1hrs", "--json").stdout)
    child = json.loads(site.holding(first["token"], "token", "create", "--ttl=9days", "--json").stdout)
    assert (child["principal"], child["expires"]) == ("ann", first["expires"]), child
    other = json.loads(site.by("ops", "token", "create", "--json").stdout)
    assert {it["principal"] for it in json.loads(site.by("ann", "token", "list", "--json").stdout)} == {"ann"}
    assert "does not exist" in site.by("ann", "token", "revoke", other["id"], status=1).stderr
    assert child["id"] in site.by("ann", "token", "revoke", first["token"]).stderr
    assert "was revoked at" in site.holding(child["token"], "status", status=1).stderr

    dependent = site.by("ann", "token", "create").stdout.strip()
    site.list_passwords("ops", "auditor")
    site.master.send_signal(signal.SIGHUP)
    wait("the end of a token with its password", lambda: "no longer lists" in site.get("/state", dependent)[1])


def check_uses(site: Site) -> None:
    """A token works wherever a password does, and its end closes its streams."""
    token = site.by("ops", "token", "create").stdout.strip()
    assert site.get("/state", password=("anybody", token))[0] == 200
    for words in (["quorum", "show"], ["backup", "create", "backup.tar"], ["replay", "log", "--last=1"]):
        site.holding(token, *words)
    assert site.holding(token, "execute", "echo framework").stdout == "framework\n"
    site.holding(token, "service", "run", "web", "--", "echo relayed; exec sleep 1000")
    wait("the output", lambda: site.holding(token, "service", "logs", "web").stdout == "relayed\n")
    assert site.holding(token, "service", "exec", "web", "exit 7", status=7).stderr == ""
    ci = site.by("ops", "token", "create", "ci").stdout.strip()
    assert "principals that have a password" in site.holding(ci, "service", "logs", "web", status=1).stderr

    status, text, headers = site.get("/state", token[:-1] + ("1" if token.endswith("0") else "0"))
    assert (status, "is unknown" in text, "invalid_token" in headers["Www-Authenticate"]) == (401, True, True), text
    brief = site.by("ops", "token", "create", "--ttl=3secs").stdout.strip()
    wait("the expiry", lambda: "expired at" in site.get("/state", brief)[1])
    connection = site.connect()
    connection.request("POST", "/api/v1", '{"type":"SUBSCRIBE"}', {"Authorization": f"Bearer {ci}", "Content-Type": "application/json"})
    stream = connection.getresponse()
    assert stream.status == 200
    site.by("ops", "token", "revoke", "--principal=ci")
    try:
        stream.read()
        raise AssertionError("the stream ended as if it were complete")
    except (http.client.IncompleteRead, ConnectionResetError):
        pass
    secret = token.split("_")[2].encode()
    assert not [it for it in site.directory.rglob("*") if it.is_file() and secret in it.read_bytes()]


def check_contexts(site: Site) -> None:
    token = site.by("ops", "token", "create", "bob").stdout
    assert "malformed" in site.run("login", site.address, stdin="nonsense\n", status=1).stderr
    assert not (site.directory / ".config").exists()
    site.run("login", site.address, "--context=one", stdin=token)
    site.run("login", site.address, "--context=two", "--credential=ops")
    assert stat.S_IMODE((site.directory / ".config/mesolith/contexts.json").stat().st_mode) == 0o600

    def principal(*flags: str, **variables: str) -> str:
        return json.loads(site.run("whoami", "--json", *flags, **variables).stdout)["principal"]

    assert [principal(), principal("--context=one"), principal(MESOLITH_TOKEN=token)] == ["ops", "bob", "bob"]
    assert principal("--credential=auditor") == "auditor"
    # The same master under a name that no context has must not receive a token.
    assert "mesolith login" in site.run("whoami", f"--master=localhost:{site.port}", status=1).stderr
    assert "does not exist" in site.run("status", "--context=three", status=2).stderr
    session = json.loads(site.run("whoami", "--json").stdout)["token"]["id"]
    site.run("logout")
    assert session not in site.by("ops", "token", "list").stdout
    site.run("context", "use", "one")
    site.run("service", "list")
    assert "stays valid" in site.run("logout").stderr
    assert site.get("/state", token.strip())[0] == 200


def run(mesolith: str, _: random.Random) -> None:
    with workspace(mesolith) as directory:
        site = Site(mesolith, directory)
        check_creation(site)
        check_uses(site)
        check_contexts(site)
