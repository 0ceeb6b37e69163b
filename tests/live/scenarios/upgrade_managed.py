"""Rolling upgrades of a managed cluster with a Compose application, from the binary that MESOLITH_PREVIOUS names.

Both CLIs deploy meanwhile. The cluster has a certificate from Pebble, and every daemon is replaced during a backup.
"""

from random import Random

from daemons import require
from managed import Hosts
from released.application import processes
from released.operations import Operations, check_backup_create, wrap_restic
from released.rolling import RollingCluster
from released.untouched import Untouched
from released.versions import PREVIOUS_LEVEL, require_previous


class Upgrade(RollingCluster):
    def __init__(self, hosts: Hosts, mesolith: str) -> None:
        wrap_restic(hosts)
        super().__init__(hosts)
        self.untouched, self.operations = Untouched(self.application), Operations(self.application, self.agents)
        self.processes = processes()
        hosts.mesolith = mesolith

    def check(self, state: str) -> None:
        """Checks that no process has changed, and then launches instances with both CLIs."""
        print(f"  {state}", flush=True)
        application = self.application
        self.wait_for_agents()
        application.wait_healthy()
        assert processes() == self.processes
        check_backup_create(self.hosts, self.released, self.level() > PREVIOUS_LEVEL)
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
        with self.operations.backup_in_progress("volumes"):
            self.restart(third)
            self.hosts.lead(third)
        self.check("a new leader with released followers")
        self.application.client = self.hosts.mesolith
        self.application.update()
        self.hosts.lead(first)
        # A released leader launches what the new CLI and the new leader have defined.
        self.application.replace({"worker"}, "restart", "worker")
        self.application.check_instances()
        self.processes["worker"] = processes()["worker"]
        assert self.level() == PREVIOUS_LEVEL
        with self.operations.backup_in_progress("cluster"):
            self.restart(second, first)
            self.wait_for_latest_level()
        self.check("the masters are upgraded")

    def upgrade_agents(self) -> None:
        with self.operations.backup_in_progress("volumes", restarts_agents=True):
            self.restart(*self.agents)
        self.check("the agents are upgraded")

    def finish(self) -> None:
        # The new agents stop containers that the released ones have launched.
        self.application.client = self.hosts.mesolith
        self.untouched.check_kept(self.released)
        self.application.replace({"store", "web"}, "restart", "store", "web")
        self.application.check_instances()
        self.operations.finish()
        self.verify_journals()


def run(mesolith: str, _: Random) -> None:
    previous = require_previous()
    require(busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync", pebble="pebble", openssl="openssl")
    steps = [Upgrade.upgrade_masters, Upgrade.upgrade_agents]
    for order in (steps, steps[::-1]):
        with Hosts(previous, 5) as hosts:
            upgrade = Upgrade(hosts, mesolith)
            for step in order:
                step(upgrade)
            upgrade.finish()
