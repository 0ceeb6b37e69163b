"""Replaces the masters of a running Apache Mesos cluster, returns to Mesos, switches again and replaces the agents."""

import json
import signal
from pathlib import Path
from random import Random

from cluster import free_ports, is_running
from daemons import TIMEOUT, get, wait
from mixed.migration import MASTER_FLAGS, Migration
from mixed.site import Site, addresses, mesos_site, operate, query
from mixed.workload import ROLE, Framework, Poller, volume

APPEND = "sh -c 'while true; do echo line >> data/log; sleep 0.2; done'"


def run(mesolith: str, rng: Random) -> None:
    with mesos_site(mesolith) as site, Framework(addresses([site.mesos_master, *site.masters]).split(","), site.directory) as framework:
        Takeover(site, framework).run()


class Takeover(Migration):
    def __init__(self, site: Site, framework: Framework) -> None:
        super().__init__(site)
        self.framework = framework
        wait("the framework", lambda: framework.registrations)
        self.first, self.second = (self.ids[port] for port in site.agents)
        port = free_ports(20) + 10
        self.poller = Poller([port, port + 1])

    def steps(self) -> list:
        switch = [self.start_workload, self.reject_without_flag, self.switch, self.use_agents, self.add_and_remove_agent]
        faults = [self.kill_leader, self.restart_agent, self.partition_agent]
        return [*switch, *faults, self.switch_back, self.switch_again, self.replace_agents]

    def check(self) -> None:
        self.framework.check()

    def running(self) -> set[str]:
        return {it["name"] for it in query(self.leader(), "GET_TASKS").get("tasks", []) if it["state"] == "TASK_RUNNING"}

    def settle(self, probe: str) -> None:
        """Waits until the leader has the agents, the framework and the tasks, and runs a task on each agent."""
        self.wait_for_agents()
        wait("the framework", lambda: self.is_subscribed(self.framework.framework_id))
        wait("the tasks", lambda: self.framework.lasting <= self.running())
        for number, agent_id in enumerate(self.ids.values()):
            self.framework.submit(f"{probe}-{number}", agent_id, "true", "command", "", create=False)
            self.framework.wait_state(f"{probe}-{number}", "TASK_FINISHED", TIMEOUT)

    def volume_directory(self, agent: int, name: str) -> Path:
        return self.site.directory / str(self.site.agents[agent]) / "volumes/roles" / ROLE / name

    def start_workload(self) -> None:
        for port, agent_id, kind in zip(self.poller.ports, (self.first, self.second), ("command", "group"), strict=True):
            self.framework.start(f"web-{kind}", agent_id, f"/usr/bin/python3 -m http.server --bind 127.0.0.1 {port}", kind)
            wait("the web server", lambda port=port: get(port, "/"))
        self.framework.start("writer", self.first, APPEND, new_volume="table")
        self.framework.start("victim", self.second)
        self.framework.start_executor("echo", self.first)
        self.poller.start()

    def reject_without_flag(self) -> None:
        site = self.site
        site.start_masters([site.spare_master])
        site.kill(site.mesos_master)
        wait("the logged rejection", lambda: "start the masters with --accept-mesos-agents" in site.log(site.spare_master))
        assert not query(site.spare_master, "GET_AGENTS").get("agents")
        site.kill(site.spare_master)
        site.start_mesos_master()
        self.settle("rejected")

    def switch(self) -> None:
        """The second agent arrives only after the framework has reconciled its tasks."""
        site, late = self.site, self.site.processes[self.site.agents[1]]
        site.start_masters(site.masters, *MASTER_FLAGS)
        self.masters = site.masters
        leader = self.leader()
        saved = str(site.directory / "members.json")
        found = json.loads(site.cli("migrate", f"--from={site.zk}", "--preflight", "--save", saved, "--json"))
        assert {(it["kind"], it["effect"]) for it in found} == {("flag", "differs")}, found
        assert [len(it["hosts"]) for it in found if it["id"] == "--isolation"] == [2], found
        late.send_signal(signal.SIGSTOP)
        site.kill(site.mesos_master)
        wait("the first agent", lambda: self.active_agents() == {site.agents[0]: self.first})
        wait("a reconciliation", lambda: json.loads(get(leader, "/metrics/snapshot"))["master/messages_reconcile_tasks"])
        assert [it["id"] for it in json.loads(site.cli("migrate", "--status", saved, "--json", status=1))] == [self.second]
        late.send_signal(signal.SIGCONT)
        self.settle("switched")
        site.cli("migrate", "--status", saved)
        assert "1.11.0+mesos" in site.cli("agent", "show", self.first)

    def use_agents(self) -> None:
        framework, site = self.framework, self.site
        framework.kill("victim")
        framework.echo("echo", "hello")
        framework.start("new-group", self.first, kind="group")
        framework.start("new-writer", self.second, APPEND, new_volume="index")
        framework.start("scratch", self.second, new_volume="scratch")
        wait("operation feedback", lambda: framework.operations["index"] == "OPERATION_FINISHED")
        framework.kill("scratch")
        assert self.volume_directory(1, "scratch").is_dir()
        wait("the volume to be released", lambda: "scratch" not in {it["name"] for it in query(self.leader(), "GET_TASKS")["tasks"]})
        operate(self.leader(), "DESTROY_VOLUMES", agent_id={"value": self.second}, volumes=[volume("scratch")])
        wait("the volume to be deleted", lambda: not self.volume_directory(1, "scratch").exists())
        command = f"echo $$ >> {site.directory}/service.pid; exec sleep 3600"
        service = {"id": "service", "cmd": command, "cpus": 0.1, "mem": 32, "unreachableStrategy": "disabled"}
        site.cli("service", "apply", "-", input=json.dumps(service))

    def add_and_remove_agent(self) -> None:
        site = self.site
        site.start_mesos_agent(site.spare_agent, master=addresses([self.leader()]))
        agent_id = wait("the new agent", lambda: self.active_agents().get(site.spare_agent))
        self.framework.submit("on-new-agent", agent_id, "true", "command", "", create=False)
        self.framework.wait_state("on-new-agent", "TASK_FINISHED", TIMEOUT)
        site.cli("agent", "gone", agent_id, "--yes")
        site.processes.pop(site.spare_agent).wait(TIMEOUT)

    def partition_agent(self) -> None:
        process = self.site.processes[self.site.agents[0]]
        process.send_signal(signal.SIGSTOP)
        self.framework.wait_state("writer", "TASK_UNREACHABLE", TIMEOUT)
        process.send_signal(signal.SIGCONT)
        self.framework.wait_state("writer", "TASK_RUNNING", TIMEOUT)
        self.settle("returned")

    def switch_back(self) -> None:
        """Mesos then changes what the Mesolith journal has recorded."""
        super().switch_back()
        self.framework.kill("new-group")
        self.framework.start("late-writer", self.first, APPEND, new_volume="late")

    def switch_again(self) -> None:
        super().switch_again()
        assert "new-group" not in self.running()
        assert (self.volume_directory(0, "late") / "log").exists()
        self.framework.echo("echo", "again")
        (pid,) = self.framework.pids("service")
        assert is_running(pid)
        self.poller.stop()
        assert self.poller.requests and not self.poller.failures, self.poller.failures

    def replace_agents(self) -> None:
        framework = self.framework
        framework.lasting.clear()
        # Its executor ignores kills.
        framework.send("SHUTDOWN", {"executor_id": {"value": "echo"}, "agent_id": {"value": self.first}})
        super().replace_agents()
        for name, agent_id in (("table", self.first), ("late", self.first), ("index", self.second)):
            framework.submit(f"read-{name}", agent_id, "grep -q line data/log", "command", name, create=False)
            framework.wait_state(f"read-{name}", "TASK_FINISHED", TIMEOUT)
        self.verify_journal()
