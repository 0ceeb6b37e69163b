"""Takes over a Mesos cluster that has a v0 scheduler, a v0 executor and a maintenance window."""

import json
from collections.abc import Callable
from random import Random

from cluster import Cluster, is_running
from daemons import cli, get, wait
from drivers import Scheduler, go_client
from mixed.migration import MASTER_FLAGS, Migration
from mixed.site import Site, addresses, mesos_site, query

HOSTNAME = "localhost"
MACHINE = {"hostname": HOSTNAME, "ip": "127.0.0.1"}
# In 2096, in nanoseconds.
WINDOW_START = 4 * 10**18
LASTING = ("command", "custom")


def run(mesolith: str, rng: Random) -> None:
    client = go_client()
    with mesos_site(mesolith, HOSTNAME) as site:
        V0Takeover(site, Scheduler(Cluster(mesolith, 0, 0, str(site.directory)), client, "v0", site.zk)).run()


class V0Takeover(Migration):
    def __init__(self, site: Site, scheduler: Scheduler) -> None:
        super().__init__(site)
        self.scheduler = scheduler
        self.framework_id = scheduler.expect(event="registered")["id"]
        self.pid_file = site.directory / "command.pid"
        self.is_draining = False

    def steps(self) -> list[Callable[[], None]]:
        masters = [self.switch, self.kill_leader, self.restart_agent, self.switch_back, self.switch_again]
        return [self.start_workload, *masters, self.replace_agents]

    def check(self) -> None:
        assert not self.scheduler.matching(event="error"), self.scheduler.events
        assert {it["id"] for it in self.scheduler.matching(event="registered")} == {self.framework_id}
        if not self.is_draining:
            (pid,) = self.pid_file.read_text().split()
            assert is_running(int(pid))
            states = {it["state"] for name in LASTING for it in self.scheduler.matching(id=name)}
            assert states <= {"TASK_STARTING", "TASK_RUNNING"}, states

    def settle(self, probe: str) -> None:
        """Also requires that the executor and the scheduler can exchange messages."""
        self.wait_for_agents()
        wait("the framework", lambda: self.is_subscribed(self.framework_id))
        self.scheduler.launch(probe, "TASK_FINISHED", shell="true")
        self.scheduler.expect(repeat={"op": "message", "data": probe}, data=f"echo {probe}")

    def start_workload(self) -> None:
        self.scheduler.launch("command", "TASK_RUNNING", shell=f"echo $$ >> {self.pid_file}; exec sleep 3600")
        self.scheduler.launch("custom", "TASK_RUNNING", data="")
        wait("the command's process", self.pid_file.read_text)
        window = {"machine_ids": [MACHINE], "unavailability": {"start": {"nanoseconds": WINDOW_START}}}
        get(self.leader(), "/master/maintenance/schedule", {"windows": [window]})

    def switch(self) -> None:
        site = self.site
        site.start_masters(site.masters, *MASTER_FLAGS)
        self.masters = site.masters
        self.leader()
        imported = cli(site.mesolith, "migrate", f"--from={site.zk}", f"--master={addresses(site.masters)}")
        assert "reject DRAIN_AGENT" in imported.stderr and HOSTNAME in imported.stderr, imported
        site.kill(site.mesos_master)
        self.settle("switched")

    def replace_agents(self) -> None:
        """The imported window prevents a drain. The new agents have no --hostname, and must remain the same machine."""
        site, first = self.site, next(iter(self.ids.values()))
        site.cli("agent", "drain", first, status=1)
        site.cli("maintenance", "cancel", first)
        self.is_draining, site.hostname = True, ""
        # A drain would not stop this executor.
        self.scheduler.expect(repeat={"op": "kill", "id": "custom"}, id="custom", state="TASK_KILLED")
        self.scheduler.expect(repeat={"op": "message", "data": "exit"}, event="executor lost", status=3 << 8)
        super().replace_agents()
        site.cli("maintenance", "schedule", first, "--start-in=100days")
        self.scheduler.expect(id="command", state="TASK_KILLED")
        self.scheduler.launch("replaced", "TASK_FINISHED", shell="true")
        assert {it["agent_info"]["hostname"] for it in query(self.leader(), "GET_AGENTS")["agents"]} == {HOSTNAME}
        status = json.loads(get(self.leader(), "/master/maintenance/status"))
        assert [it["id"] for it in status["draining_machines"]] == [MACHINE], status
        self.verify_journal()
