"""A managed cluster of the previous release with an application, whose hosts restart with the new binary."""

from cluster import common_index
from daemons import wait
from managed import Host, Hosts

from released.application import Application
from released.versions import LATEST_LEVEL


class RollingCluster:
    """Three masters and two agents, each on a host of its own. A host starts with the binary `hosts.mesolith`."""

    def __init__(self, hosts: Hosts) -> None:
        self.released = hosts.mesolith
        self.hosts, self.masters, self.agents = hosts, hosts.all[:3], hosts.all[3:]
        for_agents, for_masters = self.masters[0].init("--no-agent")
        for host in self.masters[1:]:
            host.join(for_masters, "--no-agent")
        for host in self.agents:
            host.join(for_agents)
        self.application = Application(hosts)
        self.application.deploy()
        self.application.check_instances()

    def level(self) -> int:
        return wait("the quorum", self.hosts.quorum)["feature_level"]

    def wait_for_latest_level(self) -> None:
        wait("the feature level to rise", lambda: self.level() == LATEST_LEVEL)

    def wait_for_agents(self) -> None:
        wait("the agents", lambda: sum(bool(node["agent"]) for node in self.hosts.nodes().values()) == len(self.agents))

    def restart(self, *hosts: Host) -> None:
        for host in hosts:
            host.stop()
            host.start()
            wait("the masters to catch up", lambda: common_index(self.hosts.quorum()))

    def verify_journals(self) -> None:
        """Stops the masters."""
        for host in self.masters:
            host.stop()
            host.run(self.hosts.mesolith, "replay", "verify", host.work_dir / "master")
