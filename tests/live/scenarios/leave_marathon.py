"""The built-in scheduler adopts a framework that has Marathon's task ids, reservation labels and principal."""

import json
import random
import re
import uuid
from pathlib import Path

from builtin import User, http, user_of
from client import Client, Ledger, scalar
from cluster import is_running
from daemons import wait

from .volume_archives import copies

ROLE = "live"


def run(mesolith: str, rng: random.Random) -> None:
    with user_of(mesolith, 1, 1) as user:
        with Client(user.cluster.addresses(), "marathon", ROLE, capabilities=("MULTI_ROLE", "RESERVATION_REFINEMENT")) as client:
            marathon = Marathon(user, client, rng)
            adopt = ("service", "adopt", client.framework_id, "--json")
            user.apply([marathon.definition("db")])
            assert "/prod/web: it is not defined" in user.run(*adopt, "--dry-run", status=1).stderr
            user.apply([marathon.definition("prod/web"), marathon.pod()])
            expected = [("/db", 1, 1), ("/pod", 1, 0), ("/prod/web", 2, 0)]
            rows = json.loads(user.run(*adopt, "--dry-run").stdout)
            assert [(it["id"], it["running"], it["stopped"]) for it in rows] == expected, rows
            assert "stop Marathon first" in user.run(*adopt, status=1).stderr
            client.stop(failover=True)
        wait("the disconnection", lambda: not any(it["connected"] for it in frameworks(user) if it["id"] == client.framework_id))
        pids = marathon.pids()
        assert json.loads(user.run(*adopt).stdout) == rows
        assert [it["id"] for it in frameworks(user)] == [client.framework_id]
        assert "already" in user.run(*adopt, status=1).stderr
        user.cluster.kill("master-1")
        user.cluster.start("master-1")
        wait("the agent", lambda: any(it["active"] for it in agents(user)))
        for name, running, _ in expected:
            wait(f"{name} to be healthy", lambda it=name: user.show("service", it)["state"] == "healthy")
            assert len(user.serving(name)) == running
        assert sorted(it["ports"] for it in user.serving("prod/web")) == sorted(marathon.ports)
        assert [it["ports"] for it in user.serving("pod")] == [[marathon.pod_port]]
        assert marathon.pids() == pids and all(map(is_running, pids))
        check_management(user, marathon)
        user.cluster.stop()
        user.cluster.verify("master-1")


def check_management(user: User, marathon: Marathon) -> None:
    """Restarts reuse both adopted volumes, and a new instance gets a new one. Each leaves a kept copy."""
    user.run("service", "restart", "db")
    user.run("service", "scale", "db", "3")
    wait("every start", lambda: starts(user) == [1, 2, 2])
    status, body = http(f"{address(user)}/v2/tasks/delete", "POST", {"ids": [marathon.legacy_task]}, **{"Content-Type": "application/json"})
    assert status == 200, body
    user.run("service", "restart", "prod/web")
    wait("the records", lambda: all(it.get("generation") for it in json.loads(user.run("service", "volumes", "db", "--json").stdout)))
    for name in ("prod/web", "pod", "db"):
        named = re.findall(r"as the copy (\w+)", user.run("service", "remove", name, "--destroy-volumes").stderr)
    wait("all tasks to end", lambda: not any(map(is_running, marathon.pids())))
    wait("the reservations to end", lambda: not agents(user)[0]["reserved_resources"])
    wait("the kept copies", lambda: sorted(it["volume"] for it in copies(user).values()) == [f"/db/data#{it}" for it in range(3)])
    assert sorted(named) == sorted(copies(user)), named
    user.apply([marathon.definition("db") | {"instances": 1}])
    wait("the new volume", lambda: starts(user) == [1])
    [first] = [name for name, it in copies(user).items() if it["volume"] == "/db/data#0"]
    user.run("backup", "restore-copy", first)
    wait("a start on the adopted data", lambda: starts(user) == [3])


def starts(user: User) -> list[int]:
    """Counts the tasks that have started on each volume."""
    files = Path(user.cluster.agents["agent-1"]["work_dir"], "volumes/roles", ROLE).glob("*/starts")
    return sorted(len(it.read_text().split()) for it in files)


def address(user: User) -> str:
    return user.cluster.addresses()[0]


def agents(user: User) -> list[dict]:
    status, body = http(f"{address(user)}/slaves")
    return json.loads(body)["slaves"] if status == 200 else []


def frameworks(user: User) -> list[dict]:
    return json.loads(http(f"{address(user)}/frameworks")[1])["frameworks"]


class Marathon:
    """Launches a web app, a pod, and a stateful app of which one instance has stopped."""

    def __init__(self, user: User, client: Client, rng: random.Random) -> None:
        self.client, self.pid_file = client, user.directory / "pids"
        self.command = f"echo $$ >> {self.pid_file}; test ! -d data || echo start >> data/starts; exec sleep 600"
        client.hoard = True
        client.wait("an offer", lambda: client.offers)
        (self.offer,) = client.offers.values()
        first = next(it for it in self.offer["resources"] if it["name"] == "ports")["ranges"]["range"][0]["begin"]
        self.pod_port = first + 4
        self.ports = [[first + 1, first], [first + 2, first + 3]]
        web, legacy, pod, running, stopped = (uuid.UUID(int=rng.getrandbits(128)) for _ in range(5))
        self.legacy_task = f"prod_web.{legacy}"
        web_ids = (f"prod_web.instance-{web}._app.1", self.legacy_task)
        operations = [launch(self.web(*it)) for it in zip(web_ids, self.ports, strict=True)]
        operations.append(self.group(f"pod.instance-{pod}"))
        operations += [*self.stateful(f"db.instance-{running}"), *self.stateful(f"db.instance-{stopped}")]
        client.driver.acceptOffers([self.offer["id"]], operations, {"refuse_seconds": 0})
        for task in list(client.tasks):
            client.wait_state(task, "TASK_RUNNING")
        wait("every process", lambda: len(self.pids()) == 6 and starts(user) == [1, 1])
        client.driver.killTask({"value": f"db.instance-{stopped}._app.4"})
        client.wait_state(f"db.instance-{stopped}._app.4", "TASK_KILLED")
        self.pid_file.write_text("".join(f"{it}\n" for it in self.pids() if is_running(it)))
        assert len(self.pids()) == 5

    def pids(self) -> list[int]:
        return [int(it) for it in self.pid_file.read_text().split()] if self.pid_file.exists() else []

    def definition(self, name: str) -> dict:
        common = {"id": name, "cmd": self.command, "cpus": 0.1, "mem": 32, "instances": 0, "role": ROLE}
        common["mesolith"] = {"minimumReadySeconds": 0, "withdrawalSeconds": 0}
        if name == "db":
            volumes = [{"containerPath": "data", "mode": "RW", "persistent": {"size": 16}}]
            return common | {"portDefinitions": [], "container": {"type": "MESOS", "volumes": volumes}}
        return common | {"portDefinitions": [{"name": "a"}, {"name": "b"}], "dependencies": ["/db"]}

    def pod(self) -> dict:
        containers = [{"name": it, "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": self.command}}} for it in "ba"]
        containers[1]["endpoints"] = [{"name": "http", "hostPort": 0}]
        return {"id": "pod", "role": ROLE, "scaling": {"kind": "fixed", "instances": 0}, "containers": containers}

    def task(self, task_id: str, resources: list[dict]) -> dict:
        info = {"task_id": {"value": task_id}, "name": "task", "agent_id": self.offer["agent_id"], "resources": resources}
        info["command"] = {"value": self.command}
        self.client.tasks[task_id] = Ledger(info)
        return info

    def web(self, task_id: str, ports: list[int]) -> dict:
        discovery = {"visibility": "FRAMEWORK", "ports": {"ports": [{"number": it} for it in ports]}}
        return self.task(task_id, [*basics(), port_resource(ports)]) | {"discovery": discovery}

    def group(self, instance: str) -> dict:
        executor = {"type": "DEFAULT", "executor_id": {"value": instance}, "framework_id": {"value": self.client.framework_id}}
        executor["resources"] = [*basics(), scalar("disk", 10, allocation_info={"role": ROLE}), port_resource([self.pod_port])]
        tasks = [self.task(f"{instance}.{name}.1", basics()) for name in "ab"]
        return {"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": tasks}}}

    def stateful(self, instance: str) -> list[dict]:
        labels = [{"key": "marathon_task_id", "value": instance}, {"key": "marathon_framework_id", "value": self.client.framework_id}]
        reservations = [{"type": "DYNAMIC", "role": ROLE, "principal": "live", "labels": {"labels": labels}}]
        disk = scalar("disk", 16, allocation_info={"role": ROLE}, reservations=reservations)
        persistence = {"id": f"db#data#{instance[-36:]}", "principal": "live"}
        volume = disk | {"disk": {"persistence": persistence, "volume": {"mode": "RW", "container_path": "data"}}}
        return [
            {"type": "RESERVE", "reserve": {"resources": [*basics(reservations=reservations), disk]}},
            {"type": "CREATE", "create": {"volumes": [volume]}},
            launch(self.task(f"{instance}._app.4", [*basics(reservations=reservations), volume])),
        ]


def basics(**more: list) -> list[dict]:
    return [scalar(name, amount, allocation_info={"role": ROLE}, **more) for name, amount in (("cpus", 0.1), ("mem", 32))]


def port_resource(ports: list[int]) -> dict:
    ranges = {"range": [{"begin": it, "end": it} for it in ports]}
    return {"name": "ports", "type": "RANGES", "ranges": ranges, "allocation_info": {"role": ROLE}}


def launch(task: dict) -> dict:
    return {"type": "LAUNCH", "launch": {"task_infos": [task]}}
