"""The CLI names true causes, shows health and ports, and accepts names wherever it accepts ids."""

import json
import os
import random
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from client import scalar
from cluster import free_ports
from daemons import TIMEOUT, cli, get, start, wait, workspace


class Shell:
    """Runs commands with MESOLITH_MASTER set."""

    def __init__(self, mesolith: str, port: int) -> None:
        self.mesolith = mesolith
        self.environment = os.environ | {"MESOLITH_MASTER": f"127.0.0.1:{port}"}

    def run(self, *words: str | Path, status: int = 0) -> subprocess.CompletedProcess:
        return cli(self.mesolith, *words, status=status, env=self.environment)

    def json(self, *words: str | Path) -> Any:
        return json.loads(self.run(*words, "--json").stdout)

    def spawn(self, *words: str) -> subprocess.Popen:
        return subprocess.Popen([self.mesolith, *words], env=self.environment, stderr=subprocess.DEVNULL)

    def wait_for_task(self, task_id: str, condition: Callable[[dict], Any]) -> dict:
        def find() -> dict | None:
            return next((it for it in self.json("task", "ls", "--all") if it["task_id"] == task_id and condition(it)), None)

        return wait(f"task {task_id}", find)


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory:
        port = free_ports(4)
        shell = Shell(mesolith, port)
        start(directory, port, mesolith, "master", "--ip=127.0.0.1")
        resources = f"--resources=cpus:4;mem:2048;disk:1024;ports:[{port + 2}-{port + 3}]"
        start(directory, port + 1, mesolith, "agent", f"--master=127.0.0.1:{port}", "--ip=127.0.0.1", "--hostname=node-1", resources)
        wait("an agent", lambda: json.loads(get(port, "/slaves"))["slaves"])
        assert shell.run("version").stdout == shell.run("--version").stdout
        check_health(shell, port + 2)
        check_quota(shell)
        check_names(shell, directory / str(port))
        with urlopen(f"http://127.0.0.1:{port}/events?from=0&agent=node-1", timeout=TIMEOUT) as stream:
            assert json.loads(stream.readline())["event"] == "AgentRegistered"
        check_volume(shell)


def replica(task_id: str, port: int, failures: int) -> str:
    """Returns a task named `frontend` whose health check probes a port on which nothing listens."""
    ports = {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": port, "end": port}]}}
    timing = {"delay_seconds": 1.5, "interval_seconds": 0.5, "grace_period_seconds": 0, "consecutive_failures": failures}
    task = {"name": "frontend", "task_id": {"value": task_id}, "command": {"value": "echo started; exec sleep 600"}}
    resources = [scalar("cpus", 0.1), scalar("mem", 32), ports]
    return json.dumps(task | {"resources": resources, "health_check": {"type": "TCP", "tcp": {"port": port}} | timing})


def check_health(shell: Shell, port: int) -> None:
    shell.run("execute", "--task", replica("killed", port, 2), status=125)
    shown = shell.json("task", "show", "killed")
    cause = shown["health_message"]
    assert "refused" in cause.lower() and str(port) in cause, shown
    assert (shown["healthy"], shown["health_check"], shown["framework_name"]) == (False, f"TCP port {port}", "mesolith execute"), shown
    assert cause in shell.run("task", "show", "killed").stdout
    ending = shell.json("replay", "why", "frontend")["ending"]
    assert "because its health checks failed" in ending and ending.lower().count("refused") == 1, ending
    [root] = wait("the framework's failure", lambda: shell.json("why", "mesolith execute")["causes"])
    assert (root["object"], root["kind"], root["task_id"], root["host"]) == ("framework", "unhealthy", "killed", "node-1"), root

    for offset, task_id in enumerate(("web-1", "web-2")):
        shell.spawn("execute", "--task", replica(task_id, port + offset, 1_000_000))
        listed = shell.wait_for_task(task_id, lambda it: it["healthy"] is False)
        assert listed["ports"] == [str(port + offset)], listed
    [row] = [line for line in shell.run("task", "list").stdout.splitlines() if line.startswith("web-1")]
    assert row.split() == ["web-1", "frontend", "TASK_RUNNING", "unhealthy", "node-1", str(port), "-", "mesolith", "execute"], row
    assert listed["agent_id"] in shell.run("task", "list", "--wide").stdout
    assert "2 running (2 unhealthy)" in shell.run("status").stdout
    assert "it is unhealthy: " in shell.json("replay", "why", "web-1")["ending"]

    events = [json.loads(line) for line in shell.run("events", "--task=web-1", "--event=TaskUpdated", "--json").stdout.splitlines()]
    started = next(it["time"] for it in events if it["state"] == "TASK_RUNNING")
    first, latest = (it for it in shell.json("task", "show", "web-1")["updates"] if it["state"] == "TASK_RUNNING")
    assert (first["time"], latest["reason"]) == (started[:19] + "Z", "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED"), (first, latest)

    error = shell.run("task", "logs", "frontend", status=1).stderr
    assert "'frontend' is ambiguous: it matches 2 tasks; use one of web-1, web-2" in error, error
    assert "ambiguous" in shell.run("replay", "why", "frontend", status=2).stderr
    assert shell.run("task", "logs", "web-2").stdout == "started\n"


def check_quota(shell: Shell) -> None:
    shell.run("role", "set", "analytics", "--limit", "cpus:1;mem:1024")
    shell.spawn("execute", "--role=analytics", "--name=first", "--command=exec sleep 600")
    shell.wait_for_task("first", lambda it: it["state"] == "TASK_RUNNING")
    shell.spawn("execute", "--role=analytics", "--name=second", "--command=true")
    name = "mesolith execute second"
    wait("the second framework", lambda: name in shell.run("framework", "list").stdout)
    for command in (["framework", "explain", name], ["replay", "why-not", "--framework", name]):
        [agent] = shell.json(*command)["roles"][0]["agents"]
        assert agent["verdict"] == "LIMIT" and "role 'analytics' consumes 1 of its limit of 1 cpus" in agent["message"], agent
    assert "role 'analytics' consumes 1 of its limit of 1 cpus" in shell.run("why", name).stdout


def check_names(shell: Shell, journal: Path) -> None:
    def launched(*command: str | Path) -> list[str]:
        lines = shell.run(*command, "--event=TaskLaunched", "--json").stdout.splitlines()
        return [json.loads(line)["task_id"] for line in lines]

    replicas = ["killed", "web-1", "web-2"]
    names = {"--agent=node-1": [*replicas, "first"], "--framework=mesolith execute first": ["first"], "--task=frontend": replicas}
    commands: list[tuple[list[str | Path], int]] = [(["events"], 1), (["replay", "log"], 2), (["replay", "log", journal], 2)]
    for command, status in commands:
        for flag, expected in names.items():
            assert launched(*command, flag) == expected, (command, flag)
        for field in ("agent", "framework", "task", "role", "principal"):
            assert f"unknown {field} 'qqq'" in shell.run(*command, f"--{field}=qqq", status=status).stderr, (command, field)
        assert "(node-1)" in shell.run(*command, "--agent=node-1", "--agent=nod-1", status=status).stderr
    assert "unknown agent" in shell.run("events", "--follow", "--agent=qqq", status=1).stderr
    for source in ([], [journal]):
        for flag in names:
            assert "TASK_RUNNING" in shell.run("replay", "state", *source, flag).stdout, (source, flag)
        assert shell.json("replay", "why", *source, "first", "--framework=mesolith execute first")["task_id"] == "first"


def check_volume(shell: Shell) -> None:
    shell.run("reserve", "node-1", "disk:64", "--role=db", "--wait")
    [volume] = shell.json("volume", "create", "node-1", "data", "--role=db", "--size=64", "--wait")
    assert (volume["hostname"], volume["tasks"]) == ("node-1", []), volume
    disk = scalar("disk", 64) | {"disk": {"persistence": {"id": "data"}}}
    task = {"task_id": {"value": "db"}, "command": {"value": "exec sleep 600"}, "resources": [scalar("cpus", 0.1), scalar("mem", 32), disk]}
    shell.spawn("execute", "--role=db", "--task", json.dumps(task))
    shell.wait_for_task("db", lambda it: it["state"] == "TASK_RUNNING")
    assert shell.run("volume", "ls").stdout.splitlines()[1].split()[-2:] == ["node-1", "db"]
