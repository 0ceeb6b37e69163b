"""`mesolith compose` runs a small application on two managed hosts: a web server, a migration step, and a store and a
reader on a shared volume."""

import json
import os
import pty
import random
import subprocess
from pathlib import Path
from typing import Any

from builtin import http
from daemons import TIMEOUT, require, wait
from docker_run.images import save_all
from managed import Hosts

TOOLS = {"busybox": "busybox-static", "nft": "nftables"}
READER = """
  reader:
    <<: *common
    command: sleep 1000
    volumes_from: ["row_store:ro"]
    volumes: ["./state:/data"]
"""
FILE = (
    """
x-common: &common
  image: plain
  init: true
  x-mesolith: {monitor: 0s}
services:
  row_store:
    <<: *common
    user: app
    command: sh -c 'exec nc -ll -p 5432 -e sh -c "read row && echo \\$$row >>/home/app/seed; cat /home/app/seed"'
    volumes: ["rows:/home/app"]
    networks: [back]
    healthcheck: {test: "netstat -ltn | grep 5432", start_period: 1m, start_interval: 200ms}
  migrate:
    <<: *common
    command: sh -c 'echo "migrated-$$RELEASE" | nc row_store 5432; exit ${MIGRATION_STATUS:-0}'
    environment: [RELEASE]
    x-mesolith: {}
    networks: [back]
    depends_on: {row_store: {condition: service_healthy}}
  web:
    <<: *common
    command: sh -c 'echo "started $$RELEASE"; exec ${SERVER:-httpd} -f -p 80 -h /site'
    environment: [RELEASE]
    ports: ["8080:80"]
    volumes: ["./site:/site:ro"]
    secrets: [password]
    networks: [default, back]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], start_period: 1m, start_interval: 200ms}
    restart: "no"
    deploy: {replicas: 2, update_config: {parallelism: 0, monitor: 0s, failure_action: rollback}}
  outsider:
    <<: *common
    profiles: [tools]"""
    + READER
    + """
volumes: {rows: }
networks: {back: }
secrets: {password: {file: password.txt}}
"""
)


class Project:
    def __init__(self, hosts: Hosts, directory: Path) -> None:
        self.hosts, self.directory = hosts, directory
        self.write({"compose.yaml": FILE, ".env": "RELEASE=1", "site/index.html": "one", "password.txt": "first", "state/a/b": "local"})

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def run(self, *words: str, status: int = 0, text: str = "", **variables: str) -> subprocess.CompletedProcess:
        result = self.hosts.cli(*words, check=False, cwd=self.directory, env=self.hosts.environment | variables, input=text)
        assert result.returncode == status, result
        return result

    def start(self, *words: str, **streams: Any) -> subprocess.Popen:
        return subprocess.Popen([self.hosts.mesolith, "compose", *words], cwd=self.directory, env=self.hosts.environment, **streams)

    def instances(self, service: str) -> set[str]:
        shown = json.loads(self.run("service", "show", f"shop/{service}", "--json").stdout)
        return {it["id"] for it in shown["instances"]}

    def read(self, service: str, path: str) -> str:
        return self.run("compose", "exec", service, "cat", path).stdout

    def rows(self) -> list[str]:
        return self.run("compose", "exec", "web", "nc", "row_store", "5432").stdout.split()

    def ps(self, key: str = "state") -> dict[str, Any]:
        return {it["service"]: it[key] for it in json.loads(self.run("compose", "ps", "--format", "json").stdout)}

    def volumes(self) -> set[str]:
        return {it["name"] for it in json.loads(self.run("service", "volumes", "--json").stdout)}

    def page(self) -> tuple[int, str]:
        return http(f"{self.hosts.all[0].ip}:8080/")

    def changes(self) -> list[str]:
        """Returns the journal's events of the kinds that `up` can cause."""
        words = ("Deployment", "Defined", "Secret", "File", "Key", "Run", "Receipt", "Request")
        lines = self.hosts.cli("replay", "log", "--json", self.hosts.all[0].work_dir / "master").splitlines()
        return [name for it in lines if any(word in (name := json.loads(it)["event"]) for word in words)]


def check_first_deployment(project: Project) -> None:
    initial = project.changes()
    plan = project.run("compose", "up", "--dry-run")
    assert "start /shop/web" in plan.stdout and "./site is uploaded" in plan.stderr and "./state is the volume" in plan.stderr, plan
    assert project.ps() == {} and project.changes() == initial
    with project.start("up", stderr=subprocess.PIPE, text=True) as command:
        assert any("/shop/row-store: " in line for line in command.stderr)
        command.kill()
    wait("the deployment", lambda: project.ps() == {"row-store": "healthy", "reader": "healthy", "migrate": "completed", "web": "healthy"})
    assert project.changes().count("DeploymentStarted") == 1
    wait("the published port", lambda: project.page() == (200, "one"))
    # The first row is the image's, and the user `app` could append to it.
    assert project.rows() == project.read("reader", "/home/app/seed").split() == ["seed", "migrated-1"]
    assert {"started 1", "migrated-1"} <= set(project.run("compose", "logs", "web", "migrate").stdout.splitlines())
    project.run("compose", "exec", "reader", "sh", "-c", "echo -n , remote >>/data/a/b")
    project.write({"state/a/b": "local"})
    before = project.changes()
    assert "no changes" in project.run("compose", "up", "-d").stderr
    assert before == project.changes()


def check_wrong_values(project: Project) -> None:
    """The CLI finds the first value, and the master the second."""
    before = project.changes(), project.instances("row-store")
    for line, key in (("cap_add: [NET_ADMN]", "cap_add[0]"), ("x-mesolith: {constraints: ['a:LIEK:b']}", "x-mesolith.constraints[0]")):
        project.write({"compose.yaml": FILE.replace("user: app", line)})
        for flag in ("--dry-run", "-d"):
            error = project.run("compose", "up", flag, status=1).stderr
            assert f"compose.yaml:9: services.row_store.{key}: " in error, error
    project.write({"compose.yaml": FILE})
    assert (project.changes(), project.instances("row-store")) == before


def check_run(project: Project) -> None:
    script = "echo $A; cat /run/secrets/password -; exit 7"
    result = project.run("compose", "run", "--rm", "-e", "A=b", "web", "sh", "-c", script, status=7, text=" input")
    assert result.stdout == "b\nfirst input", result
    project.run("compose", "run", "outsider", "sh", "-c", "wget -qO- web && ! nc -w 1 row_store 5432")
    outer, inner = pty.openpty()
    with project.start("run", "row_store", "sh", stdin=inner, stdout=inner, stderr=inner) as command:
        os.write(outer, b"[ -t 0 ] && exit $(wc -l </home/app/seed)\n")
        assert command.wait(TIMEOUT) == 2
    os.close(outer)
    os.close(inner)


def check_updates(project: Project) -> None:
    store, first = project.instances("row-store"), project.instances("web")
    project.write({".env": "RELEASE=2", "site/index.html": "two", "password.txt": "second", "compose.yaml": FILE.replace(READER, "\n")})
    assert "/shop/migrate: the step failed" in project.run("compose", "up", "-d", status=1, MIGRATION_STATUS="3").stderr
    assert project.instances("web") == first
    project.run("compose", "up", "-d", "--remove-orphans")
    assert (project.page(), project.read("web", "/run/secrets/password")) == ((200, "two"), "second")
    assert "reader" not in project.ps()
    second = project.instances("web")
    assert "rolling back" in project.run("compose", "up", "-d", status=1, SERVER="false").stderr
    assert project.instances("web") == second
    rows = project.rows()
    project.run("compose", "rollback")
    assert project.instances("web") == second, "the failed release was the one to undo"
    project.run("compose", "rollback")
    assert (project.page(), project.read("web", "/run/secrets/password")) == ((200, "one"), "first")
    assert project.read("reader", "/home/app/seed").split() == rows and project.instances("row-store") == store


def check_secrets(project: Project) -> None:
    """A secret changes only with a release, and an edit in the web UI makes the same release as `up`."""

    def post(query: str, **fields: Any) -> tuple[int, dict]:
        status, text = project.hosts.request("POST", f"/api/workloads/compose?force=true&{query}", {"name": "vault"} | fields)
        return status, json.loads(text)

    def deployed() -> list[Any]:
        paths = ("services/vault/web", "secrets")
        service, listed = (json.loads(project.hosts.request("GET", f"/api/workloads/{path}")[1]) for path in paths)
        return [service["spec"], *(it["version"] for it in listed["secrets"] if it["name"] == "vault/key")]

    def up(*flags: str, **options: Any) -> subprocess.CompletedProcess:
        return project.run("compose", "-p", "vault", "-f", "-", "up", *flags, **({"text": file} | options))

    web = {"image": "plain", "scale": 0, "secrets": ["key"]}
    file = json.dumps({"services": {"web": web}, "secrets": {"key": {"environment": "KEY"}}})
    up("-d", KEY="private-good")
    good, changes = deployed(), project.changes()
    unpushed = file.replace('"image": "plain"', '"image": "mesolith.internal/vault/web:missing"')
    assert "secret vault/key gets a new value" in up("--dry-run", KEY="private-wrong").stdout
    assert "does not exist" in up("-d", text=unpushed, status=1, KEY="private-wrong").stderr
    run = ("compose", "-p", "vault", "-f", "-", "run", "web", "true")
    assert "does not exist" in project.run(*run, text=unpushed, status=1, KEY="private-wrong").stderr
    for query in ("dryRun=true", ""):
        assert post(query, file=unpushed, variables="KEY=private-wrong")[0] == 422
    assert (deployed(), project.changes()) == (good, changes)
    status, same = post("", file=file, variables="KEY=private-good")
    assert (status, same["isNew"], deployed()) == (200, False, good) and same["deploymentId"], same

    assert post("", file=file, variables="KEY=private-wrong")[1]["release"] == 2
    wait("the release", lambda: "deploying" not in project.run("compose", "-p", "vault", "releases").stdout)
    assert "no changes" in up("-d", KEY="private-wrong").stderr and deployed() != good
    assert "secret vault/key returns to an earlier value" in project.run("compose", "-p", "vault", "rollback").stderr
    assert deployed() == good
    up("-d", KEY="private-wrong")
    assert post("", file=file, release=3)[0] == 200 and deployed() == good
    stored = [path.read_bytes() for path in (project.hosts.all[0].work_dir / "master").rglob("*") if path.is_file()]
    assert not any(b"private-good" in content or b"private-wrong" in content for content in stored)
    project.run("compose", "-p", "vault", "down")


def check_checkouts(project: Project) -> None:
    """Two projects in directories of the same name stay apart, even with identical files, until one is deployed by its name."""
    shop, blog, copy = (Project(project.hosts, project.hosts.directory / parent / "deploy") for parent in ("store", "blog", "runner"))
    for each, name in ((shop, "shop"), (blog, "blog"), (copy, "shop")):
        each.write({"compose.yaml": json.dumps({"services": {"db": {"image": "plain", "scale": 0, "command": name}}})})
    shop.run("compose", "up", "-d")
    for words in (("up", "-d"), ("down", "-v"), ("stop",), ("rollback",)):
        for other in (blog, copy):
            assert "was deployed from store/deploy" in other.run("compose", *words, status=1).stderr
    assert "no changes" in copy.run("compose", "-p", "deploy", "up", "-d").stderr
    copy.write({"compose.yaml": json.dumps({"services": {"renamed": {"image": "plain", "scale": 0}}})})
    copy.run("compose", "up", "-d", "--remove-orphans")
    shop.run("compose", "down", "--remove-orphans")


def check_volumes(project: Project) -> None:
    project.run("compose", "restart", "row_store")
    rows = project.rows()
    assert "migrated-2" in project.run("service", "export-volume", "shop/row-store", "-", "--live").stdout
    assert "name a command" in project.run("compose", "run", "-e", "A=1", "row_store", status=1).stderr
    project.write({"compose.yaml": FILE.replace("row_store", "keeper")})
    for words in (("up", "-d"), ("run", "web", "true")):
        assert "still writes to the volume 'rows'" in project.run("compose", *words, status=1).stderr
    project.run("compose", "down", "--remove-orphans")
    assert project.ps() == {}
    project.write({"compose.yaml": FILE.replace("reader:", "renamed:")})
    project.run("compose", "up", "--wait")
    assert project.rows() == [*rows, "migrated-2"] and project.read("renamed", "/data/a/b") == "local, remote"
    assert "service wipe /shop state.bind" in project.run("compose", "-p", "shop", "down", "-v").stderr
    wait("the named volume to be destroyed", lambda: project.volumes() == {"state.bind"})


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 2) as hosts:
        save_all(hosts.registry)
        first, second = hosts
        second.join(first.init()[0])
        project = Project(hosts, hosts.directory / "shop")
        for check in (check_first_deployment, check_wrong_values, check_run, check_updates, check_volumes, check_secrets, check_checkouts):
            check(project)
