"""Two teams share a cluster under the manual's ACL file, which its agent has too. One of them then gets a namespace."""

import base64
import json
import random
import re
import subprocess
from pathlib import Path
from typing import Any

from builtin import http
from cluster import free_ports
from daemons import cli, get, start, wait, workspace

MANUAL = Path(__file__).parents[3] / "docs/reference/access/README.md"
USERS = {"shop": "www-data", "blog": "news"}
PRINCIPALS = ("ops", "agent", "carol", *USERS)
REALMS = ("--authenticate-http-readonly", "--authenticate-http-readwrite")


class Shared:
    def __init__(self, mesolith: str, directory: Path) -> None:
        self.mesolith, self.directory = mesolith, directory
        directory.chmod(0o755)
        first = free_ports(5)
        *self.masters, self.agent, self.open = range(first, first + 5)
        self.addresses = ",".join(f"127.0.0.1:{it}" for it in self.masters)
        for name in PRINCIPALS:
            (directory / f"{name}.json").write_text(json.dumps({"principal": name, "secret": "s"}))
        (directory / "all.json").write_text(json.dumps({"credentials": [{"principal": it, "secret": "s"} for it in PRINCIPALS]}))
        (directory / "acls.json").write_text(re.search(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1])
        common = ["--ip=127.0.0.1", "--hostname=127.0.0.1", f"--acls={directory}/acls.json", *REALMS]
        flags = [f"--masters={self.addresses}", "--credentials=all.json", "--authenticate-frameworks", "--authenticate-agents"]
        for port in self.masters:
            start(directory, port, mesolith, "master", *common, *flags)
        flags = [f"--master={self.addresses}", "--http-credentials=all.json", "--credential=agent.json"]
        start(directory, self.agent, mesolith, "agent", *common, *flags, "--resources=cpus:4;mem:1024;disk:1024")
        start(directory, self.open, mesolith, "master", "--ip=127.0.0.1")

    def run(self, principal: str, noun: str, verb: str, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        flags = ["--master", self.addresses, "--credential", self.directory / f"{principal}.json"]
        return cli(self.mesolith, noun, verb, *flags, *words, status=status)

    def send(self, principal: str, port: int, path: str, method: str = "GET", body: Any = None) -> tuple[int, str]:
        login = "Basic " + base64.b64encode(f"{principal}:s".encode()).decode()
        return http(f"127.0.0.1:{port}{path}", method, body, Authorization=login)


def own(team: str) -> list[str]:
    return ["--role", team, "--user", USERS[team]]


def volumes(shared: Shared) -> None:
    """Only the team whose user owns the files exports a volume, and only a principal that may act as root imports one."""
    shared.run("shop", "service", "run", "shop/db", *own("shop"), "--volume", "data=8", "--", "echo rows >data/rows; exec sleep 1000")
    shared.run("shop", "service", "scale", "shop/db", "0")
    listing = "/api/workloads/volumes"
    wait("an idle volume", lambda: '"idle"' in shared.send("shop", shared.masters[0], listing)[1])
    volume = json.loads(shared.send("shop", shared.masters[0], listing)[1])["volumes"][0]
    query = f"?role=shop&id={volume['persistenceId'].replace('#', '%23')}&replace=true"
    for port, prefix, expected in [(shared.agent, "/volumes", 403), (shared.masters[0], f"/api/volumes/{volume['agentId']}", 404)]:
        assert shared.send("blog", port, f"{prefix}/export{query}")[0] == expected
        assert shared.send("blog", port, f"{prefix}/import{query}", "POST")[0] == expected
    archive = str(shared.directory / "db.tar")
    shared.run("shop", "service", "export-volume", "shop/db", archive)
    assert subprocess.check_output(["tar", "-xOf", archive, "rows"], text=True) == "rows\n"
    assert "Not authorized" in shared.run("shop", "service", "import-volume", "shop/db", archive, "--replace", status=1).stderr
    shared.run("ops", "service", "import-volume", "shop/db", archive, "--replace")
    assert "shop" not in shared.run("blog", "service", "list").stdout
    shared.run("blog", "service", "remove", "shop/db", status=1)
    shared.run("shop", "service", "remove", "shop/db", "--destroy-volumes")


def obstacles(shared: Shared) -> None:
    """One team cannot pin the other's job or block its group, and a team keeps the history of its deployments."""
    port = shared.masters[0]
    shared.run("shop", "job", "run", "parent", "--role", "shop", "--user", USERS["shop"], "--no-start", "--", "true")
    shared.run("blog", "job", "run", "child", *own("blog"), "--after", "parent", "--", "true", status=1)
    shared.run("shop", "job", "remove", "parent")
    assert shared.send("ops", port, "/v2/groups", "POST", {"id": "/alpha", "dependencies": ["/alpha"]})[0] == 422
    apps = [{"id": it, "cmd": "true", "instances": 0, "role": "shop", "user": USERS["shop"]} for it in ("a", "b")]
    for kept in (apps, apps[:1]):
        assert shared.send("shop", port, "/v2/groups/alpha?force=true", "PUT", {"id": "/alpha", "apps": kept})[0] < 300
    wait("the removal", lambda: shared.send("ops", port, "/api/workloads/services/alpha/b")[0] == 404)
    assert "/alpha/a" in shared.send("shop", port, "/v2/mesolith/deployments")[1]
    assert "/alpha" not in shared.send("blog", port, "/v2/mesolith/deployments")[1]


def forwarded_change(shared: Shared) -> None:
    """The journal names the client of a change that a follower has forwarded."""
    for port in shared.masters:
        app = {"cmd": "true", "instances": 0}
        assert shared.send("ops", port, f"/v2/apps/through-{port}", "PUT", app)[0] == 201
    log = cli(shared.mesolith, "replay", "log", shared.directory / str(shared.masters[0]), "--json", "--principal", "ops").stdout
    assert '"127.0.0.1 via 127.0.0.1"' in log and '"127.0.0.1"' in log, log


def namespace(shared: Shared) -> None:
    """A member needs no entry in the ACLs, and gains nothing outside its namespace."""
    assert "admin add ops" in shared.run("ops", "namespace", "create", "wiki", "--operator", "ops", status=1).stderr
    shared.run("shop", "namespace", "create", "wiki", status=1)
    shared.run("ops", "namespace", "create", "wiki", "--operator", "carol")
    shared.run("carol", "service", "run", "wiki/web", "--image", "nginx", "--network", "bridge", "--instances", "0")
    assert "give it an image" in shared.run("carol", "service", "run", "wiki/sh", "--", "true", status=1).stderr
    assert [it["id"] for it in json.loads(shared.run("carol", "service", "list", "--json").stdout)] == ["/wiki/web"]
    shared.run("blog", "service", "run", "wiki/x", *own("blog"), "--", "true", status=1)


def rebinding(shared: Shared) -> None:
    """A page cannot reach an open master on the loopback interface under its own name."""
    url, app = f"127.0.0.1:{shared.open}/v2/apps", {"id": "a", "cmd": "true"}
    wait("the open master", lambda: http(url)[0] == 200)
    for name, expected in [("page.test", 403), ("localhost", 201)]:
        host = f"{name}:{shared.open}"
        assert http(url, "POST", app, Host=host, Origin=f"http://{host}")[0] == expected, name
    assert "serves only its own user" in (shared.directory / f"{shared.open}.log").read_text()


def root_with_group(mesolith: str, directory: Path) -> None:
    """A master or an agent that denies root also denies it with another group."""
    acls = {"launch_nested_container_sessions_as_user": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}
    cases = [(["--root-submissions=false"], [], "may not run as root"), ([], [f"--acls={json.dumps(acls)}"], "users 'root'")]
    for master_flags, agent_flags, error in cases:
        master = f"--master=127.0.0.1:{(port := free_ports(2))}"
        start(directory, port, mesolith, "master", "--ip=127.0.0.1", *master_flags)
        start(directory, port + 1, mesolith, "agent", "--ip=127.0.0.1", "--hostname=127.0.0.1", master, *agent_flags)
        wait("the agent", lambda port=port: json.loads(get(port, "/slaves"))["slaves"])
        cli(mesolith, "service", "run", master, "idle", "--user=nobody", "--", "exec sleep 1000")
        task = json.loads(get(port, "/tasks"))["tasks"][0]["id"]
        assert cli(mesolith, "task", "exec", master, task, "--", "id -un").stdout == "nobody\n"
        for user in ("root", "root:staff", "0:50"):
            denial = cli(mesolith, "task", "exec", master, f"--user={user}", task, "--", "id", status=1).stderr
            assert error in denial, denial


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory:
        shared = Shared(mesolith, directory)
        wait("the feature level", lambda: shared.send("ops", shared.masters[0], "/api/workloads/namespaces/a", "PUT")[0] == 204)
        assert shared.run("blog", "job", "run", "who", *own("blog"), "--", "id -un").stdout.strip() == "news"
        shared.run("blog", "job", "run", "root", "--role", "blog", "--", "true", status=1)
        volumes(shared)
        obstacles(shared)
        forwarded_change(shared)
        namespace(shared)
        rebinding(shared)
        root_with_group(mesolith, directory)
