"""Switches a Mesos cluster with three masters, cgroups and authentication by command, through restarts and a ZooKeeper outage."""

import contextlib
import http.client
import json
import signal
import subprocess
import urllib.parse
from pathlib import Path
from random import Random
from unittest import SkipTest

from client import MASTER_CHECK_SECONDS
from cluster import free_ports, is_running
from daemons import TIMEOUT, cli, get, request, wait
from mixed.migration import Migration
from mixed.site import FRAMEWORK_CREDENTIAL, ProductionSite, Site, addresses, mesos_site, operate, query
from mixed.workload import ROLE, Framework, Poller

MASTER_FLAGS = ("--await-switch", "--agent-ping-timeout=3secs", "--agent-reregister-timeout=20secs")
# Is sent as the Latin-1 bytes of this name.
LATIN_1 = "José"


def run(mesolith: str, rng: Random) -> None:
    if not Path("/sys/fs/cgroup/memory").is_dir():
        raise SkipTest("Mesos 1.11 needs cgroups v1")
    with mesos_site(mesolith, kind=ProductionSite) as site, DiscoveringFramework(site) as framework:
        Switch(site, framework).run()


class DiscoveringFramework(Framework):
    """Follows the master that is first in ZooKeeper, as a framework with a zk:// URL does."""

    def __init__(self, site: Site, checkpoint: bool = True) -> None:
        self.site = site
        super().__init__([wait("a published leader", self.published)], site.directory, FRAMEWORK_CREDENTIAL["secret"])
        self.driver._framework["checkpoint"] = checkpoint

    def published(self) -> str | None:
        for port in [*self.site.masters, *self.site.mesos_masters]:
            with contextlib.suppress(OSError, http.client.HTTPException):
                body = get(port, "/takeover" if port in self.site.masters else "/master/maintenance/status")
                if json.loads(body).get("zookeeper", "first") == "first":
                    return addresses([port])
        return None

    def _watch(self) -> None:
        while not self.stopping.wait(MASTER_CHECK_SECONDS):
            if (leader := self.published()) and leader != self.driver.master:
                self.driver.change_master(leader)

    def _use(self, driver: object, offer: dict) -> None:
        """Encodes a launch with `LATIN_1` itself, because pymesos sends only UTF-8."""
        operations = self.pending[0](offer) if self.pending else None
        if LATIN_1 not in json.dumps(operations, ensure_ascii=False):
            return super()._use(driver, offer)
        self.pending.pop(0)
        call = {"type": "ACCEPT", "framework_id": offer["framework_id"], "accept": {"offer_ids": [offer["id"]], "operations": operations}}
        headers = {"Content-Type": "application/json", "Mesos-Stream-Id": driver.stream_id, "Authorization": driver._basic_credential}
        with contextlib.closing(http.client.HTTPConnection(driver.master, timeout=TIMEOUT)) as connection:
            connection.request("POST", "/api/v1/scheduler", json.dumps(call, ensure_ascii=False).encode("latin-1"), headers)
            assert connection.getresponse().status == 202
        return None


def labels(value: str) -> dict:
    return {"labels": [{"key": "owner", "value": value}]}


class Switch(Migration):
    def __init__(self, site: Site, framework: Framework) -> None:
        super().__init__(site)
        self.framework = framework
        wait("the framework", lambda: framework.registrations)
        self.first, self.second = (self.ids[port] for port in site.agents)
        port = free_ports(20) + 15
        self.poller = Poller([port, port + 1])
        self.saved = str(site.directory / "members.json")
        self.credential = f"--credential={site.directory}/credential"

    def steps(self) -> list:
        before = [self.start_workload, self.lose_agent, self.stand_by, self.restart_mesos_masters]
        after = [self.reject_gone_agent, self.read_sandboxes, self.require_docker]
        faults = [self.restart_mesos, self.kill_leader, self.stop_zookeeper, self.restart_agent]
        return [*before, self.switch, *after, *faults, self.switch_back, self.switch_again]

    def check(self) -> None:
        self.framework.check()
        states = {state for name in self.framework.lasting for state, *_ in self.framework.tasks[name].updates}
        assert states <= {"TASK_STARTING", "TASK_RUNNING"}, states
        assert not self.poller.failures, self.poller.failures

    def settle(self, probe: str) -> None:
        """Waits until the leader has the agents and the framework, and runs a task on each agent."""
        self.wait_for_agents()
        wait("the framework", lambda: self.is_subscribed(self.framework.framework_id))
        for number, agent_id in enumerate(self.ids.values()):
            self.framework.submit(f"{probe}-{number}", agent_id, "true", "command", "", create=False)
            self.framework.wait_state(f"{probe}-{number}", "TASK_FINISHED", TIMEOUT)

    def migrate(self, *flags: str, status: int = 0) -> list[dict]:
        return json.loads(self.site.cli("migrate", f"--from={self.site.zk}", "--json", *flags, status=status))

    def states(self) -> dict[str, str]:
        return {it["agent_id"]: it["state"] for it in json.loads(self.site.cli("agent", "list", "--json"))}

    def metric(self, name: str) -> float:
        return json.loads(get(self.leader(), "/metrics/snapshot"))[f"master/{name}"]

    def start_spare_agent(self) -> str:
        self.site.start_mesos_agent(self.site.spare_agent)
        return wait("the spare agent", lambda: self.active_agents().get(self.site.spare_agent))

    def start_workload(self) -> None:
        """The finished tasks make the first agent's registration larger than 16 MiB."""
        with DiscoveringFramework(self.site) as finished:
            for number in range(6):
                finished.submit(f"large-{number}", self.first, "true", "command", "", create=False, labels=labels("x" * 3_000_000))
                finished.wait_state(f"large-{number}", "TASK_FINISHED", TIMEOUT)
        for port, agent_id, kind in zip(self.poller.ports, (self.first, self.second), ("command", "group"), strict=True):
            self.framework.start(f"web-{kind}", agent_id, f"/usr/bin/python3 -um http.server --bind 127.0.0.1 {port}", kind)
            wait("the web server", lambda port=port: get(port, "/"))
        self.framework.start("latin-1", self.first, new_volume="table", labels=labels(LATIN_1))
        (pid,) = self.framework.pids("latin-1")
        assert self.site.directory.name in Path(f"/proc/{pid}/cgroup").read_text()
        operate(self.leader(), "UPDATE_WEIGHTS", weight_infos=[{"role": ROLE, "weight": 2.5}])
        operate(self.leader(), "UPDATE_QUOTA", quota_configs=[{"role": ROLE, "limits": {"cpus": {"value": 7}}}])
        self.poller.start()

    def lose_agent(self) -> None:
        self.gone = self.start_spare_agent()
        self.framework.start("fenced", self.gone)
        self.framework.lasting.remove("fenced")
        self.site.kill(self.site.spare_agent)
        wait("the disconnection", lambda: self.site.spare_agent not in self.active_agents())
        assert [it["id"] for it in self.migrate("--preflight", status=1) if it["effect"] == "blocks"] == [self.gone]
        operate(self.leader(), "MARK_AGENT_GONE", agent_id={"value": self.gone})
        self.framework.wait_state("fenced", "TASK_GONE_BY_OPERATOR", TIMEOUT)
        self.migrate("--preflight")

    def stand_by(self) -> None:
        self.site.start_masters(self.site.masters, *MASTER_FLAGS)
        self.site.leader(self.site.masters)
        assert "standing by" in self.site.cli("status")

    def restart_mesos_masters(self) -> None:
        """Each restart moves a master to the back of the ZooKeeper entries."""
        for number, port in enumerate(self.site.mesos_masters):
            self.site.kill(port)
            self.site.start_mesos_master()
            wait("the restarted master", lambda port=port: get(port, "/health") == "")
            self.settle(f"mesos-{number}")
        assert not self.states()

    def switch(self) -> None:
        site = self.site
        operate(self.leader(), "DEACTIVATE_AGENT", agent_id={"value": self.second})
        plan = {(it["kind"], it["name"]) for it in self.migrate("--switch", "--dry-run")}
        assert plan == {("quota", ROLE), ("weight", ROLE), ("agent", self.gone), ("agent", self.second)}, plan
        assert "standing by" in site.cli("status")
        self.migrate("--switch", "--save", self.saved)
        self.masters = site.masters
        wait("the agents", lambda: self.states() == {self.first: "ACTIVE", self.second: "DEACTIVATED"})
        site.cli("agent", "reactivate", self.second)
        self.settle("switched")
        site.cli("migrate", "--status", self.saved)
        assert query(self.leader(), "GET_WEIGHTS")["weight_infos"] == [{"role": ROLE, "weight": 2.5}]
        assert query(self.leader(), "GET_QUOTA")["status"]["configs"][0]["limits"] == {"cpus": {"value": 7}}
        (task,) = [it for it in query(self.leader(), "GET_TASKS")["tasks"] if it["name"] == "latin-1"]
        assert task["labels"] == labels("Jos\ufffd"), task

    def reject_gone_agent(self) -> None:
        (pid,) = self.framework.pids("fenced")
        assert is_running(pid)
        self.site.start_mesos_agent(self.site.spare_agent)
        self.site.processes.pop(self.site.spare_agent).wait(TIMEOUT)
        wait("the end of its task", lambda: not is_running(pid))
        assert self.gone not in self.states()
        # A Mesos agent keeps the id of a gone agent until an operator removes it.
        (self.site.directory / str(self.site.spare_agent) / "meta/slaves/latest").unlink(missing_ok=True)

    def read_sandboxes(self) -> None:
        site = self.site

        def ui(endpoint: str, task: str, **parameters: object) -> object:
            parameters |= {"framework_id": self.framework.framework_id, "task_id": task}
            return json.loads(get(self.leader(), f"/ui/api/{endpoint}?{urllib.parse.urlencode(parameters)}"))

        for name, port in zip(("web-command", "web-group"), self.poller.ports, strict=True):
            assert f"port {port}" in site.cli("task", "log", name)
            assert site.cli("task", "log", "--tail=1", name).count("\n") == 1
            assert f"port {port}" in ui("files/read", name, path="stdout", offset=0)["data"]
            assert "stdout" in [Path(it["path"]).name for it in ui("files/browse", name, path="")]
        for name in ("web-command", "latin-1"):
            assert [it["executor_id"] for it in ui("containers", name)] == [name]
        master = f"--master={addresses(site.masters)}"
        assert "hello" in cli(site.mesolith, "job", "run", master, self.credential, "greeting", "--", "echo", "hello").stdout
        (sandbox,) = site.directory.glob("*/slaves/*/frameworks/*/executors/switched-0")
        sandbox.rename(sandbox.with_name("collected"))
        failed = cli(site.mesolith, "task", "log", "switched-0", master, status=1)
        assert "has no sandbox" in failed.stderr, failed

    def require_docker(self) -> None:
        service = {"id": "image", "container": {"type": "DOCKER", "docker": {"image": "absent"}}, "cpus": 0.1, "mem": 32}
        authorization = self.framework.driver._basic_credential
        get(self.leader(), "/v2/apps", service, Authorization=authorization)
        wait("the reason", lambda: "without 'docker' in --containerizers" in self.site.cli("service", "show", "image", self.credential))
        assert "image" not in self.site.cli("task", "list")

    def restart_mesos(self) -> None:
        """The former leader has exited, and a service manager starts it again."""
        site = self.site
        wait("the Mesos leader to exit", lambda: any(site.processes[it].poll() is not None for it in site.mesos_masters))
        site.start_mesos_master()
        wait("the report", lambda: self.metric("conflicting_masters") == 3)
        status = site.cli("status")
        assert all(addresses([it]) in status for it in site.mesos_masters), status
        assert json.loads(get(self.leader(), "/ui/api/takeover"))["has_conflict"]

    def kill_leader(self) -> None:
        """The running Mesos masters must not lead meanwhile. The second agent is late."""
        elections, late = self.mesos_elections(), self.site.processes[self.site.agents[1]]
        late.send_signal(signal.SIGSTOP)
        self.site.kill(self.leader())
        wait("the first agent", lambda: self.states() == {self.first: "ACTIVE", self.second: "AWAITED"})
        assert "1 active, 1 awaited" in self.site.cli("status") and "AWAITED" in self.site.cli("agent", "show", self.second)
        late.send_signal(signal.SIGCONT)
        self.settle("failed-over")
        self.site.start_masters(self.site.masters, *MASTER_FLAGS)
        assert self.mesos_elections() == elections

    def mesos_elections(self) -> int:
        return sum(self.site.log(it).count("Elected as the leading master") for it in self.site.mesos_masters)

    def stop_zookeeper(self) -> None:
        """The outage includes a leader change, and lasts beyond the agents' timeouts."""
        site, elections = self.site, self.mesos_elections()
        site.zookeeper.kill()
        wait("the disconnections", lambda: set(self.states().values()) == {"DISCONNECTED"})
        assert self.metric("outstanding_offers") == 0 and self.metric("zookeeper_unavailable") == 1
        site.kill(self.leader())
        scheduled = self.metric("slave_unreachable_scheduled")
        site.start_masters(site.masters, *MASTER_FLAGS)
        wait("the timeouts to be renewed", lambda: self.metric("slave_unreachable_scheduled") >= scheduled + 2)
        assert self.metric("slave_unreachable_completed") == 0
        site.zookeeper.start()
        self.settle("rediscovered")
        assert self.mesos_elections() == elections

    def restart_agent(self) -> None:
        """Only a task whose framework does not checkpoint is lost, before the agent's timeout."""
        with DiscoveringFramework(self.site, checkpoint=False) as volatile:
            volatile.start("volatile", self.second)
            self.site.kill(self.site.agents[1])
            volatile.wait_state("volatile", "TASK_LOST", TIMEOUT)
            assert volatile.tasks["volatile"].updates[-1][2] == "REASON_AGENT_DISCONNECTED"
            self.site.start_mesos_agent(self.site.agents[1])
            self.settle("restarted")

    def switch_back(self) -> None:
        site = self.site
        site.start_mesos_master()
        wait("the Mesos masters", lambda: self.metric("conflicting_masters") >= 3)
        site.cli("migrate", "--switch-back")
        subscription = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "root", "name": "late", "principal": "live"}}}
        connection = http.client.HTTPConnection("127.0.0.1", self.leader(), timeout=TIMEOUT)
        assert request(connection, "/api/v1/scheduler", subscription, Authorization=self.framework.driver._basic_credential)[0] == 503
        self.masters = site.mesos_masters
        # Mesos still has its own mark.
        wait("both agents", lambda: len(query(self.leader(), "GET_AGENTS").get("agents", [])) == 2)
        operate(self.leader(), "REACTIVATE_AGENT", agent_id={"value": self.second})
        self.settle("back")

    def switch_again(self) -> None:
        """An agent is draining at the switch, because one task ignores SIGTERM and the framework of another is absent."""
        draining, grace = self.start_spare_agent(), {"grace_period": {"nanoseconds": 3600 * 10**9}}
        self.framework.start("stubborn", draining, "sh -c \"trap '' TERM; exec sleep 3600\"", kill_policy=grace)
        with DiscoveringFramework(self.site) as absent:
            absent.start("unacknowledged", draining)
            absent.stop(failover=True)
        operate(self.leader(), "DRAIN_AGENT", agent_id={"value": draining})
        self.migrate("--switch")
        self.masters = self.site.masters
        self.settle("again")
        wait("the draining agent", lambda: self.states().get(draining) == "DRAINING")
        command = [self.site.mesolith, "agent", "drain", draining, "--wait", f"--master={addresses(self.masters)}"]
        with subprocess.Popen(["timeout", str(TIMEOUT), *command], stderr=subprocess.PIPE, text=True) as drain:
            line = next((it for it in drain.stderr if "acknowledge" in it), "")
            drain.terminate()
        assert "to acknowledge the terminal update of task unacknowledged" in line, line
        assert "unacknowledged" in self.site.cli("agent", "show", draining)
        self.poller.stop()
        events = self.site.cli("replay", "log", "--event=ClusterTakenOver,ClusterHandedBack")
        assert (events.count("ClusterTakenOver"), events.count("ClusterHandedBack")) == (2, 1), events
        self.verify_journal()
