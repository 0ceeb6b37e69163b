"""A release that responds only with server errors fails behind the project's own proxy, and after a stop. One can be cancelled."""

import json
import random

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts

from .compose import TOOLS, Project

SERVER = r"""mkdir -p /tmp/site/cgi-bin; cd /tmp/site
printf '#!/bin/sh\nprintf "Status: %s X\\r\\n\\r\\n"\n' $$STATUS >cgi-bin/index.cgi; chmod +x cgi-bin/index.cgi
echo "started $$STATUS"; exec httpd -f -p 80"""
ROUTE = {"ingress": {"host": "shop.test", "port": 80, "allow_http": True}}


def define(project: Project, status: int, monitor: str = "1s") -> None:
    common = {"image": "plain", "init": True}
    extension = {"monitor": monitor, "deadline": "15s"}
    app = {"command": ["sh", "-c", SERVER], "environment": {"STATUS": str(status)}, "secrets": ["key"], "x-mesolith": extension}
    proxy = {"command": "nc -ll -p 80 -e nc app 80", "depends_on": ["app"], "x-mesolith": extension | ROUTE | {"monitor": "1s"}}
    file = {"services": {"app": common | app, "proxy": common | proxy}, "secrets": {"key": {"file": "key"}}}
    project.write({"compose.yaml": json.dumps(file), "key": str(status)})


def up(project: Project, status: int) -> None:
    define(project, status)
    output = project.run("compose", "up", "-d", status=int(status >= 500)).stderr
    assert ("a request for shop.test responds with 500" if status >= 500 else "succeeded") in output, output


def await_version(project: Project, status: int) -> None:
    def serves() -> bool:
        words = ("compose", "exec", "app", "sh", "-c", "echo $STATUS")
        found = project.hosts.cli(*words, check=False, cwd=project.directory, env=project.hosts.environment, input="")
        return found.stdout.strip() == str(status) and len(project.instances("app")) == 1

    wait(f"the version that responds with {status}", serves)


def check_cancellation(project: Project) -> None:
    def secret() -> str:
        return next(it["version"] for it in json.loads(project.hosts.request("GET", "/api/workloads/secrets")[1])["secrets"])

    before = secret()
    define(project, 202, monitor="10m")
    process = project.start("up", "-d")
    wait("the release", lambda: "deploying" in project.run("compose", "releases").stdout)
    assert "secret shop/key gets a new value" in project.run("operation", "show", "shop@2").stdout
    project.run("operation", "cancel", "shop@2")
    assert (process.wait(60), secret()) == (1, before)
    await_version(project, 200)


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry)
        [host] = hosts
        host.init()
        project = Project(hosts, hosts.directory / "shop")
        up(project, 200)
        check_cancellation(project)
        up(project, 500)
        await_version(project, 200)
        up(project, 201)
        project.run("compose", "stop")
        up(project, 500)
        up(project, 200)
