"""An agent whose disk is full or read-only is not offered, is named with the cause, and is offered after it recovers."""

import json
import random
import subprocess
import time
from unittest import SkipTest

from client import Client
from cluster import free_ports
from daemons import cli, get, start, wait, workspace

LOOPBACK = "--ip=127.0.0.1"
MASTER_FLAGS = [LOOPBACK, "--authenticate-agents", "--credentials=credentials"]


def run(mesolith: str, rng: random.Random) -> None:
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        raise SkipTest("a small disk requires a mount namespace")
    with workspace(mesolith) as root:
        port = free_ports(2)
        address, work_dir = f"127.0.0.1:{port}", root / str(port + 1)
        work_dir.mkdir()
        (root / "credentials").write_text("agent secret")
        master = start(root, port, mesolith, "master", *MASTER_FLAGS)
        own_disk = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size=256m tmpfs {work_dir} && exec "$@"', "sh"]
        flags = [LOOPBACK, f"--master={address}", "--credential=credentials", "--hostname=localhost", "--resources=cpus:1;mem:512;disk:100"]
        agent = start(root, port + 1, *own_disk, mesolith, "agent", *flags)

        def on_host(script: str) -> None:
            cli("nsenter", f"--target={agent.pid}", "--mount", "sh", "-c", f"cd {work_dir} && {script}")

        def causes() -> list[str]:
            return [it["cause"] for it in json.loads(get(port, "/unhealthy-agents"))["agents"]]

        def check_outage(name: str, cause: str, fail: str, repair: str) -> None:
            nonlocal master
            client.hoard = True
            client.call(client.driver.reviveOffers)
            client.wait("an offer", lambda: client.offers)
            on_host(fail)
            client.run(f"{name}-racing", "true")
            client.hoard = False
            client.resourceOffers(client.driver, list(client.offers.values()))
            racing = client.tasks[f"{name}-racing"]
            client.wait("the racing launch", lambda: racing.ended)
            assert (racing.state, racing.updates[-1][2]) == ("TASK_DROPPED", "REASON_GC_ERROR"), (racing.updates, racing.message)
            wait("the report", lambda: causes() == [cause])
            check_visible(mesolith, port, client.framework_id, cause)

            # A new leader learns the fault with the agent's session.
            registrations = client.registrations
            master.kill()
            master.wait()
            master = start(root, port, mesolith, "master", *MASTER_FLAGS)
            wait("the repeated report", lambda: causes() == [cause])
            client.wait("a new subscription", lambda: client.registrations > registrations)
            client.run(name, "true")
            time.sleep(3)
            assert not client.tasks[name].launch_sent, "an unhealthy agent was offered"

            on_host(repair)
            client.wait_state(name, "TASK_FINISHED")
            assert not causes() and "UNHEALTHY" not in cli(mesolith, "status", "--master", address).stdout

        wait("the agent", lambda: json.loads(get(port, "/slaves"))["slaves"])
        with Client([address], capabilities=["MULTI_ROLE", "PARTITION_AWARE"]) as client:
            client.wait("a registration", lambda: client.registrations)
            client.run("survivor", "sleep 600")
            client.wait_state("survivor", "TASK_RUNNING")
            check_outage("full", "DISK_FULL", "! cat /dev/zero > ballast", "rm ballast")
            read_only = "mount --bind slaves slaves && mount -o remount,bind,ro slaves"
            check_outage("read-only", "DISK_READ_ONLY", read_only, "mount -o remount,bind,rw slaves")
            assert client.tasks["survivor"].state == "TASK_RUNNING"
            check_journaled(mesolith, port, client.framework_id)


def check_visible(mesolith: str, port: int, framework_id: str, cause: str) -> None:
    """The CLI, the web UI's API, the metrics and the explanation name the agent and the cause."""
    status = cli(mesolith, "status", "--master", f"127.0.0.1:{port}").stdout
    assert any("localhost" in line and cause in line for line in status.splitlines()), status
    [listed] = json.loads(get(port, "/ui/api/unhealthy-agents"))["agents"]
    assert (listed["hostname"], listed["cause"]) == ("localhost", cause), listed
    labels = f'agent_id="{listed["agent_id"]}",hostname="localhost",cause="{cause}"'
    assert f"mesolith_master_agent_unhealthy{{{labels}}} 1" in get(port, "/metrics/prometheus")
    assert json.loads(get(port + 1, "/metrics/snapshot"))["slave/healthy"] == 0
    assert "UNHEALTHY" in get(port, f"/explain?framework_id={framework_id}")


def check_journaled(mesolith: str, port: int, framework_id: str) -> None:
    """Each fault is journaled once, despite the restart of the master, and explains the past."""
    events = json.loads(get(port, "/ui/api/log?event=AgentHealthChanged"))["items"]
    assert [it.get("reason") for it in events] == ["DISK_FULL", None, "DISK_READ_ONLY", None], events
    at = str(events[0]["index"])
    explanation = cli(mesolith, "replay", "why-not", "--master", f"127.0.0.1:{port}", "--framework", framework_id, "--at", at).stdout
    assert "UNHEALTHY" in explanation and events[0]["message"] in explanation, explanation
    assert [it["cause"] for it in json.loads(get(port, f"/ui/api/unhealthy-agents?at={at}"))["agents"]] == ["DISK_FULL"]
