"""Rolling upgrades of a managed cluster with a Compose application, from the binaries that MESOLITH_0_3 and MESOLITH_0_4 name.

From release 0.4.0, the cluster also has a certificate from Pebble, and every daemon is replaced during a backup.
"""

import contextlib
import itertools
import json
import os
from random import Random
from unittest import SkipTest

from cluster import common_index
from daemons import require, wait
from managed import Host, Hosts
from released.application import Application, processes
from released.operations import Operations, check_backup_create, wrap_restic
from released.untouched import Untouched

# The variables that name released binaries, with their feature levels.
LEVELS = {"MESOLITH_0_4": 6, "MESOLITH_0_3": 5}
BACKUPS_LEVEL = 6


class Upgrade:
    """Three masters and two agents, each on a host of its own."""

    def __init__(self, hosts: Hosts, mesolith: str, level: int) -> None:
        self.released, self.level = hosts.mesolith, level
        wrap_restic(hosts)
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
        self.operations = Operations(self.application, self.agents) if level >= BACKUPS_LEVEL else None
        self.during_backup = self.operations.backup_in_progress if self.operations else lambda *_, **__: contextlib.nullcontext()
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
        check_backup_create(self.hosts, self.released, wait("the quorum", self.quorum)["feature_level"] > self.level)
        if self.operations:
            self.operations.check()
        # This launches a definition that the release has stored.
        application.replace({"plain"}, "restart", "plain")
        for application.client in (self.hosts.mesolith, self.released):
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
        with self.during_backup("volumes"):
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
        assert wait("the quorum", self.quorum)["feature_level"] == self.level
        with self.during_backup("cluster"):
            self.restart(second, first)
            wait("the feature level to rise", lambda: self.quorum().get("feature_level", 0) > self.level)
        self.check("the masters are upgraded")
        if self.has_old_agents and self.level < BACKUPS_LEVEL:
            self.untouched.check_guards()

    def upgrade_agents(self) -> None:
        with self.during_backup("volumes", restarts_agents=True):
            self.restart(*self.agents)
        self.has_old_agents = False
        self.check("the agents are upgraded")

    def finish(self) -> None:
        # The new agents stop containers that the released ones have launched.
        self.application.client = self.hosts.mesolith
        self.untouched.check_kept(self.released)
        self.application.replace({"store", "web"}, "restart", "store", "web")
        self.application.check_instances()
        if self.operations:
            self.operations.finish()
        for host in self.masters:
            host.stop()
            host.run(self.hosts.mesolith, "replay", "verify", host.work_dir / "master")


def run(mesolith: str, _: Random) -> None:
    variables = [name for name in LEVELS if os.environ.get(name)]
    if not variables:
        raise SkipTest("needs MESOLITH_0_3 or MESOLITH_0_4, the path of the binary of that release")
    require(busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync", pebble="pebble", openssl="openssl")
    steps = [Upgrade.upgrade_masters, Upgrade.upgrade_agents]
    for variable, order in itertools.product(variables, (steps, steps[::-1])):
        with Hosts(os.environ[variable], 5) as hosts:
            upgrade = Upgrade(hosts, mesolith, LEVELS[variable])
            for step in order:
                step(upgrade)
            upgrade.finish()
