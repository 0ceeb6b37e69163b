"""The steps of a migration from Apache Mesos that do not depend on the framework."""

import json
from abc import ABC, abstractmethod
from collections.abc import Callable

from daemons import cli, get, wait

from mixed.site import Site, query

MASTER_FLAGS = ("--accept-mesos-agents", "--agent-ping-timeout=3secs")


class Migration(ABC):
    def __init__(self, site: Site) -> None:
        self.site = site
        self.masters = site.mesos_masters
        wait("both agents", lambda: len(self.active_agents()) == 2)
        self.ids = self.active_agents()

    @abstractmethod
    def steps(self) -> list[Callable[[], None]]:
        """Returns the steps of the scenario, in order."""

    @abstractmethod
    def check(self) -> None:
        """Fails if a task has not survived the last step."""

    @abstractmethod
    def settle(self, probe: str) -> None:
        """Waits until the leader has the agents and the framework, and launches tasks with this name."""

    def run(self) -> None:
        for step in self.steps():
            step()
            self.check()
            print(f"  {step.__name__}", flush=True)

    def leader(self) -> int:
        return self.site.leader(self.masters)

    def active_agents(self) -> dict[int, str]:
        agents = query(self.leader(), "GET_AGENTS").get("agents", [])
        return {it["agent_info"]["port"]: it["agent_info"]["id"]["value"] for it in agents if it["active"]}

    def is_subscribed(self, framework_id: str) -> bool:
        frameworks = query(self.leader(), "GET_FRAMEWORKS").get("frameworks", [])
        return any(it["connected"] and it["framework_info"]["id"]["value"] == framework_id for it in frameworks)

    def wait_for_agents(self) -> None:
        leader = self.leader()
        for port in self.site.agents:
            wait("the agent to follow the leader", lambda port=port: f"master@127.0.0.1:{leader}" in self.registrations(port)[-1])
        wait("the agents", lambda: self.active_agents() == self.ids)

    def registrations(self, port: int) -> list[str]:
        return [line for line in self.site.log(port).splitlines() if "egistered with master" in line]

    def kill_leader(self) -> None:
        self.site.kill(self.leader())
        self.settle("failed-over")
        self.site.start_masters(self.site.masters, *MASTER_FLAGS)

    def restart_agent(self) -> None:
        port = self.site.agents[1]
        self.site.kill(port)
        wait("the disconnection", lambda: port not in self.active_agents())
        self.site.start_mesos_agent(port)
        self.settle("restarted")

    def switch_back(self) -> None:
        self.site.kill(*self.site.masters)
        self.site.start_mesos_master()
        self.masters = [self.site.mesos_master]
        self.settle("back")

    def switch_again(self) -> None:
        self.site.kill(self.site.mesos_master)
        self.site.start_masters(self.site.masters, *MASTER_FLAGS)
        self.masters = self.site.masters
        self.settle("again")

    def replace_agents(self) -> None:
        site = self.site
        for port, agent_id in self.ids.items():
            site.cli("agent", "drain", agent_id, "--stop-services", "--wait")
            wait("the executors to exit", lambda port=port: not json.loads(get(port, "/state"))["frameworks"])
            site.kill(port)
            site.start(port, site.mesolith, "agent", *site.agent_flags(port))
            wait("the Mesolith agent", lambda it=agent_id: "+mesos" not in site.cli("agent", "show", it))
            site.cli("agent", "reactivate", agent_id)
        assert self.active_agents() == self.ids

    def verify_journal(self) -> None:
        cli(self.site.mesolith, "replay", "verify", self.site.directory / str(self.leader()))
