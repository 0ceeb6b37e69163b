"""Everyday CLI commands: execute, status, task show, kill and log, and agent show."""

import json
import os
import random
import subprocess
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from client import scalar
from cluster import free_ports
from daemons import TIMEOUT, cli, get, start, wait, workspace

Command = Callable[..., subprocess.CompletedProcess]


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory:
        port = free_ports(5)
        environment = os.environ | {"MESOLITH_MASTER": f"127.0.0.1:{port}"}

        def command(*words: str | Path, **options: Any) -> subprocess.CompletedProcess:
            return cli(mesolith, *words, env=environment, **options)

        def show(*words: str) -> Any:
            return json.loads(command(*words, "--json").stdout)

        peers = [f"127.0.0.1:{port + offset}" for offset in (2, 3, 4)]
        alone = start(directory, port + 2, mesolith, "master", "--ip=127.0.0.1", "--masters", ",".join(peers))
        wait("a master without peers", lambda: get(port + 2, "/health") == "")
        assert "has not formed or joined a quorum" in command("quorum", "show", "--master", peers[0], status=1).stdout
        alone.kill()

        acls = {"teardown_frameworks": [{"principals": {"type": "NONE"}, "framework_principals": {"values": ["protected"]}}]}
        start(directory, port, mesolith, "master", "--ip=127.0.0.1", "--cluster=daily", f"--acls={json.dumps(acls)}")
        wait("a leader", lambda: get(port, "/state"))
        assert "no agent is registered" in command("execute", "--offer-timeout=1secs", "true", status=125).stderr
        for variable in ("SSL_CA_FILE", "LIBPROCESS_SSL_CA_DIR"):
            tls = environment | {"SSL_ENABLED": "true", variable: str(directory / "missing-ca")}
            assert "missing-ca" in cli(mesolith, "status", env=tls, status=2).stderr
        sizes = ["--mem=1G", "--disk=1.5GB", "--resources=cpu:1"]
        assert "did you mean 'cpus'" in command("execute", "--offer-timeout=1secs", *sizes, "true", status=125).stderr
        agent = [mesolith, "agent", f"--master=127.0.0.1:{port}", "--ip=127.0.0.1", "--hostname=node1", "--attributes=rack:r1;slot:4"]
        agent.append("--resources=cpus:4;mem:1024;disk:1024")
        process = start(directory, port + 1, *agent)
        check_execute(command, directory)

        task = show("task", "show", "fail")
        assert (task["state"], task["exit_code"], task["hostname"]) == ("TASK_FAILED", 3, "node1"), task
        assert task["resources"] == "cpus:1;mem:128;ports:[31005-31006]", task
        assert abs(datetime.fromisoformat(task["updated"]).timestamp() - time.time()) < 3600, task
        assert "exited with status 3" in command("task", "show", "fails").stdout
        lines = [f"{number}\n" for number in range(1, 30001)] + ["end"]
        for count in (0, 2, 20000, 99999):
            assert command("task", "log", "fails", f"--tail={count}").stdout == "".join(lines[max(len(lines) - count, 0) :]), count
        assert [it["task_id"] for it in show("task", "list", "--all", "--framework=mesolith execute fails", "--agent=S0")] == ["fails"]
        for kind in ("framework", "agent"):
            assert f"no such {kind}" in command("task", "list", f"--{kind}=nosuch", status=1).stderr

        sleep = [mesolith, "execute", "--command=trap '' TERM; sleep 600"]
        sleepers = [subprocess.Popen([*sleep, "--name", it, "--principal", it], env=environment) for it in ("web", "protected")]
        wait("running tasks", lambda: show("status")["tasks"]["running"] == 2)
        status, node = show("status"), show("agent", "show", "node1")
        assert (status["cluster"], status["agents"]["active"], status["masters"]["reachable"]) == ("daily", 1, 1), status
        assert (node["attributes"], len(node["tasks"])) == ({"rack": "r1", "slot": "4"}, 2), node
        keyboard, terminal = os.openpty()
        with open(keyboard, "wb", buffering=0) as keys, open(terminal) as stdin:
            keys.write(b"\n")
            assert "2 active task" in command("agent", "gone", "node1", stdin=stdin, status=1).stderr
        assert "403" in command("task", "kill", "protected", status=1).stderr
        assert show("task", "kill", "web", "--grace-period=10ms", "--wait")["state"] == "TASK_KILLED"
        assert sleepers[0].wait(TIMEOUT) == 125

        process.kill()
        process.wait()
        start(directory, port + 1, *agent)
        frameworks = json.loads(wait("the restarted agent", lambda: get(port + 1, "/state")))["completed_frameworks"]
        [executor] = [it for framework in frameworks for it in framework["completed_executors"] if it["id"] == "fails"]
        assert [it["state"] for it in executor["completed_tasks"]] == ["TASK_FAILED"], executor


def check_execute(command: Command, directory: Path) -> None:
    def task(script: str) -> dict:
        return {"command": {"value": script}, "resources": [scalar("cpus", 0.1, role="*"), scalar("mem", 32)]}

    flags = ["--name=fails", '--env={"WORD": "end"}', "--resources=ports:[31005-31006]"]
    command("execute", *flags, "--command=seq 30000; printf $WORD; exit 3", status=3)
    (directory / "task.json").write_text(json.dumps(task("echo from a file") | {"agent_id": {"value": ""}}))
    assert command("execute", f"--task=file://{directory}/task.json").stdout == "from a file\n"
    group = {"tasks": [task("sleep 600"), task("echo second; exit 7")]}
    assert command("execute", "--task_group", json.dumps(group), status=7).stdout == "second\n"
    assert "TASK_KILLED" in command("execute", "--kill_after=10ms", "sleep 600", status=125).stderr
    assert command("execute", "--shell=false", "--command=/bin/echo").stdout == "\n"
    assert "waiting for an offer with cpus:64" in command("execute", "--cpus=64", "--offer-timeout=1secs", "true", status=125).stderr
    assert "mesos.imgae" in command("execute", '--container={"type":"MESOS","mesos":{"imgae":"a"}}', "true", status=2).stderr
    assert "ignores 'docker'" in command("execute", '--container={"type":"MESOS","docker":{"image":"a"}}', "true", status=1).stderr
