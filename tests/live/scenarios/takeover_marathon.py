"""Migrates a Mesos cluster that runs Marathon: first the masters, then the scheduler, then the agents.

MARATHON_HOME has Marathon and its dependencies in lib/. MESOS_NATIVE_JAVA_LIBRARY is Apache's libmesos, and JAVA_HOME a JDK 8.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from random import Random
from unittest import SkipTest

from cluster import is_running, kill
from daemons import get, wait
from mixed.marathon import Marathon
from mixed.migration import MASTER_FLAGS, Migration
from mixed.site import Site, mesos_site, query
from mixed.workload import Poller

SMALL = {"cpus": 0.1, "mem": 64}
SERVE = "/usr/bin/python3 -m http.server --bind 127.0.0.1"
CHECK = {"gracePeriodSeconds": 300, "intervalSeconds": 3, "timeoutSeconds": 2, "delaySeconds": 1, "maxConsecutiveFailures": 10}
STATEFUL = ("store", "index", "archive")


def run(mesolith: str, rng: Random) -> None:
    home = os.environ.get("MARATHON_HOME")
    if not home or "MESOS_NATIVE_JAVA_LIBRARY" not in os.environ:
        raise SkipTest("needs MARATHON_HOME and MESOS_NATIVE_JAVA_LIBRARY: Marathon and Apache's libmesos")
    with mesos_site(mesolith) as site, Marathon(site, Path(home)) as marathon:
        MarathonTakeover(site, marathon).run()


def http_check(protocol: str) -> dict:
    return CHECK | {"protocol": protocol, "portIndex": 0, "path": "/"}


class MarathonTakeover(Migration):
    def __init__(self, site: Site, marathon: Marathon) -> None:
        super().__init__(site)
        self.marathon = marathon
        self.framework_id = wait("Marathon", lambda: marathon.request("GET", "info").get("frameworkId"))
        self.pid_directory = site.directory / "pids"
        self.pid_directory.mkdir()
        # The process of each task that must keep running.
        self.lasting: dict[str, int] = {}
        self.poller = Poller([])

    def steps(self) -> list[Callable[[], None]]:
        masters = [self.switch, self.use_marathon, self.kill_leader, self.restart_agent, self.switch_back, self.switch_again]
        scheduler = [self.adopt, self.replace_killed_instances, self.resume_suspended_app]
        return [self.start_workload, *masters, *scheduler, self.replace_agents, self.destroy_volumes]

    def check(self) -> None:
        assert self.live_processes() == self.lasting
        assert not self.poller.failures, self.poller.failures

    def settle(self, probe: str) -> None:
        """Also requires that Marathon still has every task, and that it can launch and kill on both agents."""
        self.wait_for_agents()
        wait("Marathon to subscribe", lambda: self.is_subscribed(self.framework_id))
        wait("the tasks", lambda: self.running() == self.lasting.keys())
        wait("Marathon's API", lambda: self.marathon.request("GET", "deployments") == [])
        self.marathon.deploy("POST", "apps", self.app(probe, "sleep 3600", instances=2, constraints=[["rack", "UNIQUE"]]))
        self.marathon.deploy("DELETE", f"apps/{probe}")
        wait("the probes to end", lambda: self.running() == self.lasting.keys())
        tasks = {it["id"] for it in self.marathon.request("GET", "tasks")["tasks"] if it["state"] == "TASK_RUNNING"}
        (pod,) = self.marathon.request("GET", "pods/pod::status")["instances"]
        assert tasks | {it["containerId"] for it in pod["containers"]} == self.lasting.keys()

    def running(self) -> set[str]:
        return {it["task_id"]["value"] for it in query(self.leader(), "GET_TASKS").get("tasks", []) if it["state"] == "TASK_RUNNING"}

    def live_processes(self) -> dict[str, int]:
        processes = [(it.name, int(pid)) for it in self.pid_directory.iterdir() for pid in it.read_text().split()]
        assert len(dict(processes)) == len(processes), f"a task was started twice: {processes}"
        return {task: pid for task, pid in processes if is_running(pid)}

    def add_tasks(self, count: int) -> None:
        """Waits for new tasks, which must keep their processes from now on."""
        wait("the new processes", lambda: len(self.live_processes()) == len(self.lasting) + count)
        self.lasting = self.live_processes() | self.lasting

    def command(self, program: str) -> str:
        return f"echo $$ >> {self.pid_directory}/$MESOS_TASK_ID; exec {program}"

    def app(self, name: str, program: str, **fields: object) -> dict:
        return SMALL | {"id": name, "cmd": self.command(program)} | fields

    def stateful_app(self, name: str) -> dict:
        """Returns an app that appends its process id to a file in its volume, and serves that file."""
        volumes = [{"containerPath": "data", "mode": "RW", "persistent": {"size": 16}}]
        app = self.app(name, f"{SERVE} $PORT0", container={"type": "MESOS", "volumes": volumes})
        return app | {"cmd": f"echo $$ >> data/pids; {app['cmd']}", "healthChecks": [http_check("MESOS_HTTP")]}

    def pod(self) -> dict:
        server, sidecar = (
            {"name": name, "resources": SMALL, "exec": {"command": {"shell": self.command(program)}}}
            for name, program in (("server", f"{SERVE} $ENDPOINT_HTTP"), ("sidecar", "sleep 3600"))
        )
        server["endpoints"] = [{"name": "http", "hostPort": 0, "protocol": ["tcp"]}]
        server["healthCheck"] = CHECK | {"http": {"endpoint": "http", "path": "/"}}
        return {"id": "/pod", "networks": [{"mode": "host"}], "containers": [server, sidecar]}

    def marathon_ports(self) -> dict[str, list[list[int]]]:
        """Returns the host ports of every running instance, by service."""
        apps = self.marathon.request("GET", "apps?embed=apps.tasks")["apps"]
        (pod,) = self.marathon.request("GET", "pods/pod::status")["instances"]
        endpoints = [it["allocatedHostPort"] for container in pod["containers"] for it in container.get("endpoints", [])]
        ports = {app["id"]: sorted(it["ports"] for it in app["tasks"] if it["state"] == "TASK_RUNNING") for app in apps}
        return {name: instances for name, instances in ports.items() if instances} | {"/pod": [endpoints]}

    def poll_all(self) -> None:
        self.poller.ports = [ports[0] for instances in self.marathon_ports().values() for ports in instances]

    def serving_ports(self, service: str, count: int) -> list[list[int]]:
        """Waits until the built-in scheduler has this many serving instances, and returns their host ports."""

        def ports() -> list[list[int]] | None:
            instances = json.loads(self.site.cli("service", "show", service, "--json"))["instances"]
            serving = sorted(it["ports"] for it in instances if it["state"] == "serving")
            return serving if len(serving) == count else None

        return wait(f"{count} serving instances of {service}", ports)

    def volume_pids(self, service: str) -> list[int]:
        ((port,),) = self.serving_ports(service, 1)
        return [int(it) for it in get(port, "/data/pids").split()]

    def tasks_of(self, service: str) -> dict[str, int]:
        return {task: pid for task, pid in self.lasting.items() if task.startswith(f"{service.replace('/', '_')}.")}

    def start_workload(self) -> None:
        """The Mesos executors check `prod/web`, and Marathon checks `api`."""
        web = self.app("/prod/web", f"{SERVE} $PORT0", instances=3, portDefinitions=[{"name": it, "port": 0} for it in "abc"])
        web |= {"constraints": [["rack", "MAX_PER", "2"]], "healthChecks": [http_check("MESOS_HTTP")]}
        # Without this, a drain would wait forever: the other agent has no capacity under the constraint.
        web["upgradeStrategy"] = {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0}
        api = self.app("/api", f"{SERVE} $PORT0", healthChecks=[http_check("HTTP")])
        for app in (web, api, self.stateful_app("/store")):
            self.marathon.deploy("POST", "apps", app)
        self.marathon.deploy("POST", "pods", self.pod())
        self.add_tasks(7)
        self.marathon.deploy("POST", "apps", self.stateful_app("/archive"))
        self.marathon.deploy("PATCH", "apps/archive", {"instances": 0})
        self.poll_all()
        self.poller.start()

    def switch(self) -> None:
        site = self.site
        saved = str(site.directory / "members.json")
        found = json.loads(site.cli("migrate", f"--from={site.zk}", "--preflight", "--save", saved, "--json"))
        assert all(it["kind"] == "flag" for it in found), found
        site.start_masters(site.masters, *MASTER_FLAGS)
        self.masters = site.masters
        self.leader()
        site.kill(site.mesos_master)
        self.settle("switched")
        site.cli("migrate", "--status", saved)

    def use_marathon(self) -> None:
        self.marathon.deploy("PATCH", "apps/prod/web", {"instances": 4})
        self.marathon.deploy("POST", "apps", self.stateful_app("/index"))
        self.add_tasks(2)
        self.poll_all()

    def adopt(self) -> None:
        """The adoption must also survive a failover."""
        site, ports = self.site, self.marathon_ports()
        site.cli("service", "import", f"http://{self.marathon.address}", "--suspended")
        rows = json.loads(site.cli("service", "adopt", self.framework_id, "--dry-run", "--json"))
        expected = {name: (len(it), 0) for name, it in ports.items()} | {"/archive": (0, 1)}
        assert {it["id"]: (it["running"], it["stopped"]) for it in rows} == expected, rows
        self.marathon.stop()
        wait("Marathon to disconnect", lambda: not self.is_subscribed(self.framework_id))
        assert json.loads(site.cli("service", "adopt", self.framework_id, "--json")) == rows
        site.kill(self.leader())
        self.wait_for_agents()
        site.start_masters(site.masters, *MASTER_FLAGS)
        wait("the built-in scheduler to subscribe", lambda: self.is_subscribed(self.framework_id))
        adopted = {name: self.serving_ports(name, len(instances)) for name, instances in ports.items()}
        assert adopted == ports, (adopted, ports)
        assert self.running() == self.lasting.keys()
        self.poller.stop()
        assert self.poller.requests

    def replace_killed_instances(self) -> None:
        for name in ("prod/web", "api", "store"):
            task, pid = min(self.tasks_of(name).items())
            del self.lasting[task]
            kill(pid)
            wait("the process to exit", lambda pid=pid: not is_running(pid))
            self.add_tasks(1)
            self.serving_ports(name, len(self.tasks_of(name)))
        assert self.volume_pids("store") == [pid, *self.tasks_of("store").values()]

    def resume_suspended_app(self) -> None:
        (stopped,) = self.pid_directory.glob("archive.*")
        self.site.cli("service", "scale", "archive", "1")
        self.add_tasks(1)
        assert self.volume_pids("archive") == [int(stopped.read_text()), *self.tasks_of("archive").values()]

    def replace_agents(self) -> None:
        before = {name: self.volume_pids(name) for name in STATEFUL}
        count, self.lasting = len(self.lasting), {}
        super().replace_agents()
        self.add_tasks(count)
        for name, pids in before.items():
            assert self.volume_pids(name) == [*pids, *self.tasks_of(name).values()]
        for name, instances in (("prod/web", 4), ("api", 1), ("pod", 1)):
            self.serving_ports(name, instances)

    def destroy_volumes(self) -> None:
        for name in STATEFUL:
            (task,) = self.tasks_of(name)
            pid = self.lasting.pop(task)
            self.site.cli("service", "remove", name, "--destroy-volumes")
            wait("the process to exit", lambda pid=pid: not is_running(pid))
        leader = self.leader()
        wait("the reservations to end", lambda: not any(it["reserved_resources"] for it in json.loads(get(leader, "/slaves"))["slaves"]))
        self.verify_journal()
