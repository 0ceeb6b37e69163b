"""Rolling upgrades of a managed cluster with a Compose application, from the binary of release 0.3.0 that MESOLITH_0_3 names."""

import json
import os
from random import Random
from unittest import SkipTest

from cluster import common_index
from daemons import require, wait
from managed import Host, Hosts
from released.application import Application, processes
from released.untouched import Untouched

RELEASED = os.environ.get("MESOLITH_0_3")
RELEASED_LEVEL = 5


class Upgrade:
    """Three masters and two agents, each on a host of its own."""

    def __init__(self, hosts: Hosts, mesolith: str) -> None:
        self.hosts, self.masters, self.agents = hosts, hosts.all[:3], hosts.all[3:]
        for_agents, for_masters = self.masters[0].init("--no-agent")
        for host in self.masters[1:]:
            host.join(for_masters, "--no-agent")
        for host in self.agents:
            host.join(for_agents)
        self.application = Application(hosts)
        self.application.deploy()
        self.application.check_instances()
        self.untouched, self.has_old_agents = Untouched(self.application), True
        self.processes = processes()
        # From now on, a host starts with the new binary.
        hosts.mesolith = mesolith

    def quorum(self) -> dict:
        shown = self.hosts.cli("quorum", "show", "--json", check=False)
        return {} if shown.returncode else json.loads(shown.stdout)

    def restart(self, *hosts: Host) -> None:
        for host in hosts:
            host.stop()
            host.start()
            wait("the masters to catch up", lambda: common_index(self.quorum()))

    def lead(self, host: Host) -> None:
        if self.hosts.leader() is not host:
            members = wait("the quorum", self.quorum)["members"]
            self.hosts.cli("quorum", "transfer", next(str(member["node"]) for member in members if member["address"] == host.address))
        wait(f"{host.name} to lead", lambda: self.hosts.leader() is host)

    def check(self, state: str) -> None:
        """Checks that no process has changed, and then launches instances with both CLIs."""
        print(f"  {state}", flush=True)
        application = self.application
        wait("the agents", lambda: sum(bool(node["agent"]) for node in self.hosts.nodes().values()) == len(self.agents))
        application.wait_healthy()
        assert processes() == self.processes
        # This launches a definition that the release has stored.
        application.replace({"plain"}, "restart", "plain")
        for application.client in (self.hosts.mesolith, RELEASED):
            application.check_unchanged_up()
            application.check_second_writers()
            application.update()
            assert "started store" in application.run("compose", "logs", "store").stdout
            assert "shop.test" in application.run("ingress", "show").stdout
        for host in self.agents:
            application.check_reachable(host)
        self.processes |= {name: processes()[name] for name in ("plain", "worker")}
        assert processes() == self.processes

    def upgrade_masters(self) -> None:
        first, second, third = self.masters
        self.restart(third)
        self.lead(third)
        self.check("a new leader with released followers")
        self.application.client = self.hosts.mesolith
        self.application.update()
        self.lead(first)
        # A released leader launches what the new CLI and the new leader have defined.
        self.application.replace({"worker"}, "restart", "worker")
        self.application.check_instances()
        self.processes["worker"] = processes()["worker"]
        assert wait("the quorum", self.quorum)["feature_level"] == RELEASED_LEVEL
        self.restart(second, first)
        wait("the feature level to rise", lambda: self.quorum().get("feature_level", 0) > RELEASED_LEVEL)
        self.check("the masters are upgraded")
        if self.has_old_agents:
            self.untouched.check_guards()

    def upgrade_agents(self) -> None:
        self.restart(*self.agents)
        self.has_old_agents = False
        self.check("the agents are upgraded")

    def finish(self) -> None:
        # The new agents stop containers that the released ones have launched.
        self.application.client = self.hosts.mesolith
        self.untouched.check_kept(RELEASED)
        self.application.replace({"store", "web"}, "restart", "store", "web")
        self.application.check_instances()
        for host in self.masters:
            host.stop()
            host.run(self.hosts.mesolith, "replay", "verify", host.work_dir / "master")


def run(mesolith: str, _: Random) -> None:
    if not RELEASED:
        raise SkipTest("needs MESOLITH_0_3, the path of the binary of release 0.3.0")
    require(busybox="busybox-static", nft="nftables")
    steps = [Upgrade.upgrade_masters, Upgrade.upgrade_agents]
    for order in (steps, steps[::-1]):
        with Hosts(RELEASED, 5) as hosts:
            upgrade = Upgrade(hosts, mesolith)
            for step in order:
                step(upgrade)
            upgrade.finish()
