"""Every module kind on a real master and agent, and the effect of a module that crashes, hangs or returns garbage."""

import base64
import contextlib
import http.client
import json
import random
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from client import Client
from cluster import free_ports, is_running, kill
from daemons import TIMEOUT, cli, start, wait, workspace
from modules import EXAMPLES, PROBE, environment, get, module_pid, status

from scenarios.lend import CAPABILITIES, Watcher


class Testbed:
    """A master and an agent, each with a probe module named after it."""

    def __init__(self, mesolith: str, directory: Path) -> None:
        self.mesolith, self.directory = mesolith, directory
        port = free_ports(2)
        self.ports = {"master": port, "agent": port + 1}
        self.master, self.agent = (f"127.0.0.1:{port}" for port in self.ports.values())

    def start(self, daemon: str, *flags: str) -> subprocess.Popen:
        probe = {"name": daemon, "parameters": [{"key": "directory", "value": str(self.directory)}]}
        libraries = [{"file": str(PROBE), "modules": [probe]}, {"file": "/bin/cat", "modules": [{"name": "anonymous"}]}]
        if daemon == "agent":
            flags += (f"--master={self.master}", "--resources=cpus:4;mem:1024")
        flags += ("--ip=127.0.0.1", "--modules=" + json.dumps({"libraries": libraries}))
        return start(self.directory, self.ports[daemon], self.mesolith, daemon, *flags)

    def log(self, daemon: str) -> str:
        return (self.directory / f"{self.ports[daemon]}.log").read_text()

    def calls(self, method: str) -> list[dict[str, Any]]:
        return [json.loads(line) for line in (self.directory / f"{method}.calls").read_text().split("\n")[:-1]]

    def output(self, task: str) -> bytes:
        """Reassembles the stdout that the logger has received."""
        output = b""
        for call in self.calls("Write"):
            if (call["executor_id"], call["stream"]) == (task, "stdout"):
                output = output[: int(call.get("offset", 0))] + base64.b64decode(call.get("data", ""))
        return output

    @contextlib.contextmanager
    def fault(self, method: str, fault: object) -> Iterator[None]:
        (self.directory / "next").write_text(json.dumps(fault))
        path = (self.directory / "next").rename(self.directory / f"{method}.fault")
        yield
        path.unlink()


def metrics(address: str) -> dict[str, float]:
    return get(address, "/metrics/snapshot", token="ops")


def run(mesolith: str, rng: random.Random) -> None:
    with environment(module_timeout="60secs", authenticate_http_readonly="true"), workspace(mesolith) as directory:
        bed = Testbed(mesolith, directory)
        selected = ["--hooks=master,labels", "--authorizers=master", "--http_authenticators=master", "--allocator=HierarchicalDRF"]
        master = bed.start("master", f"--modules_dir={EXAMPLES / 'labels'}", *selected)
        kinds = ("hooks", "authorizer", "isolation", "qos_controller", "container_logger", "secret_resolver")
        flags = [*(f"--{kind}=agent" for kind in kinds), "--http_authenticators=basic,agent", f"--modules_dir={EXAMPLES / 'usage'}"]
        flags += ["--resource_estimator=usage", "--oversubscribed_resources_interval=300ms"]
        agent = bed.start("agent", *flags)
        wait("the agent", lambda: get(bed.master, "/slaves", token="ops")["slaves"])
        check_access(bed)
        with Watcher([bed.master], capabilities=CAPABILITIES) as client:
            check_launch(bed, client)
            check_oversubscription(client)
            check_failures(bed, client)

            agent.kill()
            agent.wait()
            (directory / "continue").touch()
            agent = bed.start("agent", *flags)
            wait("output from the agent's downtime", lambda: bed.output("first") == b"first prepared cba post-fetch\nagain\n")
            with bed.fault("Watch", {"limitation": "too many licenses"}):
                client.wait_state("first", "TASK_FAILED", TIMEOUT)
            assert client.tasks["first"].updates[-1][2] == "REASON_CONTAINER_LIMITATION"
            assert client.tasks["first"].message == "too many licenses"
            container = bed.calls("Prepare")[0]["container_id"]
            wait("the cleanup", lambda: {"container_id": container} in bed.calls("Cleanup"))
            wait("the end of the output", lambda: any(it.get("end") for it in bed.calls("Write") if it["container_id"] == container))
            wait("the hook", lambda: any(it["executor"]["executor_id"]["value"] == "first" for it in bed.calls("AgentRemoveExecutor")))
        check_builtin_launches(bed)
        agent.send_signal(signal.SIGUSR1)
        (lost,) = wait("the lost agent", lambda: bed.calls("MasterAgentLost"))
        assert lost["agent"]["attributes"][0]["name"] == "rack", lost

        kill(module_pid(master.pid, "anonymous"))
        wait("the restart", lambda: metrics(bed.master)["modules/anonymous/restarts"])
        anonymous = wait("the new process", lambda: module_pid(master.pid, "anonymous"))
        master.terminate()
        assert master.wait(TIMEOUT) == 0
        wait("the module to exit with its master", lambda: not is_running(anonymous))


def check_access(bed: Testbed) -> None:
    def statuses(**headers: str) -> set[int]:
        return {status(address, "/flags", **headers) for address in (bed.master, bed.agent)}

    assert (statuses(), statuses(token="guest"), statuses(token="ops")) == ({401}, {403}, {200})
    with bed.fault("Authenticate", "error"):
        assert statuses(token="ops") == {401}
    for number, fault in enumerate(("error", {"acls": "garbage"}, {"acls": '{"fly": []}'})):
        with bed.fault("GetPermissions", fault):
            assert statuses(token=f"uncached-{number}") == {403}
    with Client([bed.master], principal="intern") as intern:
        intern.run("denied", "true")
        intern.wait_ended(TIMEOUT)
        assert "Not authorized on this agent" in intern.tasks["denied"].message


def check_launch(bed: Testbed, client: Client) -> None:
    secret = {"name": "SECRET", "type": "SECRET", "secret": {"type": "REFERENCE", "reference": {"name": "abc"}}}
    script = f"echo $HOOK $ISOLATOR $SECRET post-*; until [ -e {bed.directory}/continue ]; do sleep 0.5; done; echo again; sleep 600"
    with client.changed:
        client.run("first", script, cpus=2, labels={"labels": [{"key": "own", "value": "kept"}]})
        client.tasks["first"].info["command"] |= {"environment": {"variables": [secret]}, "uris": [{"value": str(PROBE)}]}
    client.wait_state("first", "TASK_RUNNING", TIMEOUT)
    assert wait("the output", lambda: bed.output("first")) == b"first prepared cba post-fetch\n"

    task = next(task for task in get(bed.master, "/tasks", token="ops")["tasks"] if task["id"] == "first")
    labels = {label["key"]: label["value"] for label in task["labels"]}
    assert labels == {"own": "kept", "framework": "live", "host": "127.0.0.1", "cost_center": "research"}, labels
    assert task["resources"]["licenses"] == 1, task
    assert task["statuses"][-1]["labels"] == [{"key": "status", "value": "probe"}], task
    (executor,) = (it for framework in get(bed.agent, "/state", token="ops")["frameworks"] for it in framework["executors"])
    assert executor["tasks"][0]["labels"][-1]["key"] == "agent", executor
    assert get(bed.agent, "/monitor/statistics", token="ops")[0]["statistics"]["net_rx_errors"] == 42
    assert is_running(bed.calls("Isolate")[0]["pid"])


def check_builtin_launches(bed: Testbed) -> None:
    """Hooks decorate services, jobs and gangs. Their launches wait for a slow hook, while the leader accepts requests."""

    def submit(kind: str, name: str, **settings: object) -> None:
        template = {"containers": [{"command": {"shell": "exec sleep 600"}, "resources": {"cpus": 0.1, "mem": 32}}]}
        definition = {"id" if kind == "services" else "name": name, "template": template, **settings}
        for method, path, body in [("PUT", kind, {kind: [definition]})] + [("POST", f"jobs/{name}/start", {})] * (kind == "jobs"):
            with contextlib.closing(http.client.HTTPConnection(bed.master, timeout=TIMEOUT)) as connection:
                connection.request(method, f"/api/workloads/{path}", json.dumps(body), {"token": "ops", "Content-Type": "application/json"})
                assert (response := connection.getresponse()).status < 300, response.read()

    def tasks(name: str) -> list[dict]:
        return [task for task in get(bed.master, "/tasks", token="ops")["tasks"] if name in task["id"]]

    def check_held(kind: str, name: str, **settings: int) -> None:
        held = bed.directory / "MasterLaunchTask.held"
        held.unlink(missing_ok=True)
        with bed.fault("MasterLaunchTask", "hold"):
            submit(kind, name, **settings)
            wait("the call", held.exists)
            submit("services", f"beside-{name}", instances=0)
            assert not tasks(name)
        wait(name, lambda: [task["state"] for task in tasks(name)] == ["TASK_RUNNING"] * settings.get("count", 1))
        seen = [call["task"]["task_id"]["value"] for call in bed.calls("MasterLaunchTask")]
        for task in tasks(name):
            assert task["id"] in seen and {"key": "cost_center", "value": "research"} in task["labels"], task
            assert task["resources"].get("licenses", 0) == name.count("licensed"), task

    check_held("services", "licensed-service")
    check_held("jobs", "licensed-job")
    check_held("jobs", "pair", count=2, gang=True)


def check_oversubscription(client: Watcher) -> None:
    """The example estimator offers the idle task's CPUs. The controller names every container, and only one is revocable."""
    for attempt in range(20):
        name = f"revocable-{attempt}"
        with client.changed:
            client.wait("revocable resources", lambda: client.revocable_offers, TIMEOUT)
            _, offer = client.revocable_offers.popitem()
            assert 0 < offer["resources"][0]["scalar"]["value"] <= 1.7, offer
            client.run(name, "sleep 600", resources=offer["resources"], agent_id=offer["agent_id"])
            client.queue.remove(name)
            task = client.tasks[name]
            client.call(client.driver.launchTasks, [offer["id"]], [task.info], {"refuse_seconds": 0})
        client.wait("the preemption", lambda task=task: task.ended, TIMEOUT)
        # A new estimate may have rescinded the offer.
        if task.updates[-1][2] != "REASON_INVALID_OFFERS":
            break
    assert task.updates[-1][2] == "REASON_CONTAINER_PREEMPTED", (task.updates, task.message)


def check_failures(bed: Testbed, client: Client) -> None:
    with bed.fault("Prepare", "crash"):
        client.run("crashed", "true")
        client.wait_state("crashed", "TASK_FAILED", TIMEOUT)
    assert "module 'agent' failed in Isolator/Prepare" in client.tasks["crashed"].message
    wait("the restart", lambda: metrics(bed.agent)["modules/agent/restarts"] == 1)
    with bed.fault("MasterLaunchTask", "error"), bed.fault("AgentLaunchContainer", {"environment": {"A=B": ""}}):
        client.run("undecorated", "echo $HOOK $ISOLATOR")
        client.wait_state("undecorated", "TASK_FINISHED", TIMEOUT)
    assert wait("the output", lambda: bed.output("undecorated")) == b"prepared\n"
    assert bed.calls("Prepare")[0]["container_id"] in bed.calls("Recover")[-1]["container_ids"]
    assert client.tasks["first"].state == "TASK_RUNNING"


def check_native_libraries(bed: Testbed) -> None:
    def check(name: str, *flags: str, status: int) -> str:
        module = {"name": name, "parameters": [{"key": "resources", "value": "cpus:14"}]}
        flags += ("--modules=" + json.dumps({"libraries": [{"file": "/usr/lib/libexample.so", "modules": [module]}]}),)
        result = cli(bed.mesolith, "agent", "--check", f"--master={bed.master}", f"--work_dir={bed.directory}", *flags, status=status)
        return result.stdout + result.stderr

    stock = "org_apache_mesos_FixedResourceEstimator"
    assert "oversubscribed-resources=cpus:14" in check(stock, f"--resource_estimator={stock}", status=0)
    assert "ignored" in check("com_mesosphere_mesos_LogSink", status=0)
    assert "cannot load a C++ library" in check("org_example_Audit", status=2)


def run_fallback(mesolith: str, rng: random.Random) -> None:
    """The probe proposes no offers, so a task runs only if allocation falls back to DRF."""
    with environment(), workspace(mesolith) as directory:
        bed = Testbed(mesolith, directory)
        assert bed.start("master", f"--modules_dir={EXAMPLES / 'labels'}", "--allocator=labels").wait(TIMEOUT) != 0
        assert "module 'labels' does not implement Allocator/Allocate" in bed.log("master")
        assert bed.start("agent", "--qos_controller=all").wait(TIMEOUT) != 0
        assert "'all' is neither built in" in bed.log("agent")
        check_native_libraries(bed)

        bed.start("master", "--allocator=master", "--module_timeout=1secs", "--allocation_interval=100ms")
        bed.start("agent")
        wait("the agent", lambda: get(bed.master, "/slaves")["slaves"])
        garbage, oversized = ({"proposals": [{"agent_ids": [name]}]} for name in ("moon", "x" * (17 << 20)))
        with Client([bed.master]) as client:
            for name, fault in {"garbage": garbage, "oversized": oversized, "crash": "crash", "hang": "hang"}.items():
                before = metrics(bed.master)
                with bed.fault("Allocate", fault):
                    client.run(name, "true")
                    client.wait_state(name, "TASK_FINISHED", TIMEOUT)
                    counter = "modules/master/" + ("restarts" if isinstance(fault, str) else "failures")
                    for it in (counter, "allocator/module/fallbacks"):
                        wait(it, lambda it=it, before=before: metrics(bed.master)[it] > before[it])
                wait("the recovery", lambda: metrics(bed.master)["allocator/module/active"])
            explain = f"/explain?framework_id={client.framework_id}"
            wait("the verdict", lambda: get(bed.master, explain)["roles"][0]["agents"][0]["verdict"] == "MODULE")
        assert "falling back to DRF" in bed.log("master")
        wait("the teardown", lambda: any(it.get("removed_frameworks") == [client.framework_id] for it in bed.calls("Allocate")))
