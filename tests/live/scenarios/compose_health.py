"""A Compose project on two hosts has Docker's health checks, names, hooks, shared networks and stop order."""

import json
import os
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts

from scenarios import compose

SERVER = "httpd -f -p 80 -h /home/app"
RECORDER = "nc -ll -p 9 -e sh -c 'read row; echo $$row >>/home/app/log'"


class Project(compose.Project):
    def __init__(self, hosts: Hosts, directory: Path) -> None:
        self.hosts, self.directory = hosts, directory

    def up(self, services: dict[str, Any], *flags: str, status: int = 0) -> str:
        complete = {name: {"image": "plain", "init": True, "command": SERVER, "x-mesolith": {"monitor": "0s"}} | own
                    for name, own in services.items()}
        self.write({"compose.yaml": json.dumps({"services": complete, "volumes": {"data": {}, "log": {}}})})
        result = self.run("compose", "up", "-d", "--remove-orphans", *flags, status=status)
        return result.stdout + result.stderr

    def sh(self, service: str, script: str) -> str:
        """Returns the output, which is empty while the service has no instance."""
        return self.hosts.cli("compose", "exec", "-T", service, "sh", "-c", script, check=False, cwd=self.directory, input="").stdout

    def events(self, kind: str, service: str) -> int:
        lines = self.hosts.cli("replay", "log", "--json", self.hosts.all[0].work_dir / "master").splitlines()
        return sum(json.loads(it)["event"] == kind and f"/shop/{service}" in it for it in lines)


def check(test: str, **settings: Any) -> dict[str, Any]:
    return {"healthcheck": {"test": test, "interval": "500ms"} | settings}


def check_health(project: Project) -> None:
    services = {
        "one": check("wget -qO- two/seed"),
        "two": check("wget -qO- one/seed"),
        "flaky": check("echo >>/count; [ $$(($$(wc -l </count) % 3)) = 1 ]", retries=3),
        "early": check("true", interval="1h", start_period="1h", start_interval="200ms"),
        "named": {"hostname": "on-{{.Node.Hostname}}", "environment": {"NODE": "{{.Node.Hostname}}"}, "dns_search": ""},
    }
    project.up(services)
    wait("several failed checks", lambda: len(project.sh("flaky", "cat /count")) > 6)
    assert project.events("HealthReported", "flaky") == 1
    assert project.sh("named", "echo $(hostname) $NODE") in ("on-host1 host1\n", "on-host2 host2\n")
    for name in ("shop-two-1", project.sh("two", "hostname").strip()):
        assert project.sh("one", f"wget -qO- {name}/seed") == "seed\n", name

    # The new instance would pass its check, but that is due only after an interval.
    late = {"command": ["sh", "-c", f"echo new >/home/app/seed; exec {SERVER}"], "x-mesolith": {"deadline": "3s"}}
    assert "0 of 1" in project.up(services | {"early": late | check("true", interval="1h")}, status=1)
    assert project.sh("one", "for _ in $(seq 12); do wget -qO- early/seed; done").split() == ["seed"] * 12
    assert "--docker-allow-privileged" in project.up({"monitor": {"pid": "host"}}, "--dry-run", status=1)


def check_sidecar(project: Project) -> None:
    services = {
        "owner": check("wget -qO- 127.0.0.1:81/seed"),
        "sidecar": {"network_mode": "service:owner", "command": SERVER.replace("80", "81"), "volumes": ["data:/data"]},
        "client": {},
    }
    for release in "12":
        services["owner"]["environment"] = {"RELEASE": release}
        project.up(services)
        identity = "hostname; readlink /proc/self/ns/net"
        assert project.sh("sidecar", identity) == project.sh("owner", identity) != ""
        wait("the sidecar's port", lambda: project.sh("client", "wget -qO- owner:81/seed") == "seed\n")
        assert project.sh("sidecar", "wget -qO- client/seed") == "seed\n"
        assert project.sh("sidecar", "echo -n + >>/layer; cat /layer") == "+" * int(release)


def check_scaling(project: Project) -> None:
    services = {"writer": {"volumes": ["data:/data"]} | check("true")}
    project.up(services)
    first = project.instances("writer")
    assert "shared: true" in project.run("compose", "up", "-d", "--scale=writer=2", status=1).stderr
    services["writer"]["volumes"] = [{"type": "volume", "source": "data", "target": "/data", "x-mesolith": {"shared": True}}]
    for count in (3, 1):
        project.up(services, f"--scale=writer={count}")
        assert len(instances := project.instances("writer")) == count and first <= instances


def check_order(project: Project) -> None:
    def record(text: str) -> str:
        return f"until echo {text} | nc the_log 9; do sleep 0.1; done"

    log = {"the_log": {"command": RECORDER, "volumes": ["log:/home/app"]}}
    settings = {"user": "root", "working_dir": "/etc", "environment": ["A=+"]}
    app = {
        "command": ["sh", "-c", f"trap 'sleep 1; {record('saved')}; exit' TERM; sleep 1000 & wait"],
        "container_name": "only",
        "user": "app",
        "depends_on": ["the_log"],
        "post_start": [{"command": ["sh", "-c", record("$$(id -u)$$PWD$$A")]} | settings],
        "pre_stop": [{"command": ["sh", "-c", record("$$(id -un)")]}],
    }
    for release in "12":
        project.up(log | {"app": app | {"environment": {"RELEASE": release}}})
    project.run("compose", "down")
    project.up(log)
    assert (rows := project.sh("the_log", "cat /home/app/log").split()) == ["0/etc+", "app", "saved"] * 2, rows


def check_interrupted_hook(project: Project) -> None:
    """Only the second run of the hook exits, so the deployment succeeds only if a restarted agent repeats it."""
    hook = {"command": ["sh", "-c", "! mkdir $$MESOS_SANDBOX/hooked || sleep 1000"]}
    with ThreadPoolExecutor() as pool:
        deployment = pool.submit(project.up, {"slow": {"post_start": [hook]}})
        marker = "agent/slaves/*/frameworks/*/executors/*/runs/*/hooked"
        [host] = wait("the hook", lambda: [it for it in project.hosts if any(it.work_dir.glob(marker))])
        os.kill(host.daemon("agent"), signal.SIGKILL)
        deployment.result()
    assert project.events("InstanceLaunched", "slow") == 1


def check_failures(project: Project) -> None:
    assert "keeps it stopped" in project.up({"once": {"command": "false"}}, status=1)
    assert project.events("InstanceLaunched", "once") == 1
    broken = {"post_start": [{"command": "ls /absent"}]}
    assert "post-start hook failed" in (output := project.up({"broken": broken}, "--wait-timeout=1", status=1)), output


def run(mesolith: str, _: random.Random) -> None:
    require(**compose.TOOLS)
    with Hosts(mesolith, 2) as hosts:
        save_all(hosts.registry)
        first, second = hosts
        second.join(first.init()[0])
        project = Project(hosts, hosts.directory / "shop")
        for step in (check_health, check_sidecar, check_scaling, check_order, check_interrupted_hook, check_failures):
            step(project)
