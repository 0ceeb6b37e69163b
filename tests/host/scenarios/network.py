"""Firewall reloads, and the address that an agent advertises."""

from itertools import permutations

from framework import Scheduler
from guest import ADDRESS, AGENT, MASTER, Guest, wait
from testbed import Testbed, active_agent
from workloads import DOCKER_FLAGS, Service, launch_web_server, wait_for_page

# The rules of docs/reference/containers/networking.md.
FORWARD_RULES = ["iifname mesolith0", "oifname mesolith0 ct state established,related", "oifname mesolith0 ct status dnat"]
# As on any Debian host, the host's own name resolves to a loopback address.
LOOPBACK_MASTER = f"node1:{MASTER}"


def nftables(testbed: Testbed) -> None:
    guest = testbed.cluster(**DOCKER_FLAGS)
    with Scheduler(guest) as scheduler:
        task = launch_web_server(guest, scheduler)
        # Debian's stock file flushes all rules, also those of iptables.
        guest.run("grep -qx 'flush ruleset' /etc/nftables.conf; systemctl start nftables")
        wait_for_page(guest)
        rules = "; ".join(f"nft add rule inet filter forward {rule} accept" for rule in FORWARD_RULES)
        guest.run(f"systemctl reload nftables; nft chain inet filter forward '{{ policy drop; }}'; {rules}")
        wait_for_page(guest)
        guest.run("systemctl stop mesos-slave nftables")
        assert guest.run("nft list ruleset") == ""
        guest.run("systemctl start mesos-slave")
        wait_for_page(guest)
        assert scheduler.state(task) == "TASK_RUNNING"


def agent_log(guest: Guest) -> str:
    return guest.run("journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID mesos-slave)")


def address(testbed: Testbed) -> None:
    """A master whose name does not resolve is skipped, and a loopback address causes a warning."""
    agent = active_agent(testbed.cluster(master=f"retired.invalid:{MASTER},{ADDRESS}:{MASTER}"))
    assert agent["hostname"] == "node1" and agent["pid"].endswith(f"@{ADDRESS}:{AGENT}"), agent
    guest = testbed.cluster(master=LOOPBACK_MASTER)
    assert "advertising 127.0.0.1, which other hosts cannot reach" in agent_log(guest)


def address_change(testbed: Testbed) -> None:
    """An agent keeps its id, address and tasks when the route to its master changes to or from loopback."""
    for before, after in permutations([f"{ADDRESS}:{MASTER}", LOOPBACK_MASTER]):
        guest = testbed.cluster(master=before)
        with Scheduler(guest) as scheduler:
            service, agent = Service(guest, scheduler), active_agent(guest)
            guest.run(f"echo {after} >/etc/mesos-slave/master; systemctl restart mesos-slave")
            wait("the registration", lambda guest=guest: "registered with the leader" in agent_log(guest))
            returned = active_agent(guest)
            assert all(returned[key] == agent[key] for key in ("id", "hostname", "pid")), (agent, returned)
            service.finish()
