"""`mesolith compose` runs a small application: a web server, a migration step, and a store on a named volume.

The cluster runs in private PID, mount and network namespaces, which end with the scenario.
"""

import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import SkipTest

from builtin import http
from cluster import Cluster, new_directory, remove_cgroups
from daemons import cli, wait
from docker_run.images import save_all

from scenarios.faults import kill_namespaces

TOOLS = {"busybox": "busybox-static", "ip": "iproute2", "nft": "nftables"}
FILE = """
x-common: &common
  image: plain
  init: true
services:
  row_store:
    <<: *common
    user: app
    command: sh -c 'exec nc -ll -p 5432 -e sh -c "read row && echo \\$$row >>/home/app/seed; cat /home/app/seed"'
    volumes: ["rows:/home/app"]
    networks: [back]
    healthcheck: {test: "netstat -ltn | grep 5432", interval: 200ms}
  migrate:
    <<: *common
    command: sh -c 'echo "migrated-$$RELEASE" | nc row_store 5432; exit ${MIGRATION_STATUS:-0}'
    environment: [RELEASE]
    networks: [back]
    depends_on: {row_store: {condition: service_healthy}}
  web:
    <<: *common
    command: sh -c 'echo "started $$RELEASE"; exec ${SERVER:-httpd} -f -p 80 -h /site'
    environment: [RELEASE]
    ports: ["8080:80"]
    volumes: ["./site:/site"]
    secrets: [password]
    networks: [default, back]
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], interval: 200ms}
    deploy: {replicas: 2, update_config: {parallelism: 0, failure_action: rollback}}
    x-mesolith: {deadline: "${DEADLINE:-60s}"}
  outsider:
    <<: *common
    profiles: [tools]
volumes: {rows: }
networks: {back: }
secrets: {password: {file: password.txt}}
"""


class Project:
    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster, self.directory = cluster, directory
        (directory / "site").mkdir(parents=True)
        self.write({"compose.yaml": FILE, ".env": "RELEASE=1", "site/index.html": "one", "password.txt": "first"})

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).write_text(text)

    def run(self, *words: str, status: int = 0, **variables: str) -> subprocess.CompletedProcess:
        environment = os.environ | {"MESOLITH_MASTER": self.cluster.addresses()[0]} | variables
        return cli(self.cluster.mesolith, *words, status=status, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL)

    def instances(self, service: str) -> set[str]:
        shown = json.loads(self.run("service", "show", f"shop/{service}", "--json").stdout)
        return {it["id"] for it in shown["instances"]}

    def rows(self) -> list[str]:
        return self.run("compose", "exec", "web", "nc", "row_store", "5432").stdout.split()

    def states(self) -> dict[str, str]:
        return {it["service"]: it["state"] for it in json.loads(self.run("compose", "ps", "--format", "json").stdout)}

    def changes(self) -> list[dict]:
        """Returns the journal's events of the kinds that `up` can cause."""
        words = ("Deployment", "Defined", "Secret", "File", "Key", "Run", "Receipt", "Request")
        return [it for it in self.cluster.journal("master-1") if any(word in it["event"] for word in words)]


def check_first_deployment(project: Project) -> None:
    initial = project.changes()
    plan = project.run("compose", "up", "--dry-run")
    assert "start /shop/web" in plan.stdout and "./site is uploaded" in plan.stderr, plan
    assert project.states() == {} and project.changes() == initial
    project.run("compose", "up", "--wait")
    assert project.states() == {"row-store": "healthy", "migrate": "succeeded", "web": "healthy"}
    wait("the published port", lambda: http("127.0.0.1:8080/") == (200, "one"))
    # The first row is the image's, and the user `app` could append to it.
    assert project.rows() == ["seed", "migrated-1"]
    assert "started 1" in project.run("compose", "logs", "web").stdout
    before = project.changes()
    assert "no changes" in project.run("compose", "up", "-d").stderr
    assert initial != before == project.changes()


def check_run(project: Project) -> None:
    result = project.run("compose", "run", "--rm", "-e", "A=b", "web", "sh", "-c", "echo $A; cat /run/secrets/password; exit 7", status=7)
    assert result.stdout == "b\nfirst", result
    assert project.run("compose", "run", "outsider", "wget", "-qO-", "web").stdout == "one"
    project.run("compose", "run", "outsider", "nc", "-w", "1", "row_store", "5432", status=1)


def check_updates(project: Project) -> None:
    store, first = project.instances("row-store"), project.instances("web")
    project.write({".env": "RELEASE=2", "site/index.html": "two", "password.txt": "second"})
    assert "'migrate' failed" in project.run("compose", "up", "-d", status=1, MIGRATION_STATUS="3").stderr
    assert project.instances("web") == first
    project.run("compose", "up", "-d")
    assert http("127.0.0.1:8080/") == (200, "two")
    assert project.run("compose", "exec", "web", "cat", "/run/secrets/password").stdout == "second"
    second = project.instances("web")
    assert "rolling back" in project.run("compose", "up", "-d", status=1, SERVER="false", DEADLINE="2s").stderr
    assert project.instances("web") == second
    project.run("compose", "rollback")
    assert http("127.0.0.1:8080/") == (200, "one")
    assert project.run("compose", "exec", "web", "cat", "/run/secrets/password").stdout == "first"
    assert project.instances("row-store") == store
    project.run("compose", "restart", "row_store")


def check_volumes(project: Project) -> None:
    rows = project.rows()
    project.run("compose", "down")
    assert project.states() == {}
    project.write({"compose.yaml": FILE.replace("row_store", "renamed")})
    assert "move-volumes" in project.run("compose", "up", "-d", status=1).stderr
    project.write({"compose.yaml": FILE})
    project.run("compose", "up", "-d")
    assert project.rows() == [*rows, "migrated-2"]
    project.run("compose", "-p", "shop", "down", "-v")
    wait("the volume to be destroyed", lambda: project.run("service", "volumes", "--json").stdout.strip() == "[]")


def main(mesolith: str, directory: Path) -> None:
    assert os.getpid() == 1, "the namespaces are not private; use tests/live/run compose"
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    save_all(directory / "registry")
    os.environ["MESOLITH_DOCKER_REGISTRY"] = f"{directory}/registry"
    with Cluster(mesolith, 1, 1, f"{directory}/{directory.name}") as cluster:
        project = Project(cluster, directory / "shop")
        for check in (check_first_deployment, check_run, check_updates, check_volumes):
            check(project)


def run(mesolith: str, _: random.Random) -> None:
    missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)]
    if missing or os.geteuid() != 0:
        raise SkipTest(f"needs {', '.join(missing) or 'root'}")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net"]
    directory = new_directory()
    process = subprocess.Popen([*namespaces, sys.executable, "-m", __name__, mesolith, directory], cwd=Path(__file__).parents[1])
    try:
        status = process.wait()
    finally:
        kill_namespaces(process)
        remove_cgroups(Path(directory).name + "*")
    assert status == 0, f"status {status}; files are kept in {directory}"
    shutil.rmtree(directory)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
