"""Firewall reloads, and the address that an agent advertises."""

from framework import Scheduler
from guest import ADDRESS, MASTER, wait
from testbed import Testbed, active_agent
from workloads import DOCKER_FLAGS, launch_web_server, wait_for_page

# The rules of docs/containers/networking.md.
FORWARD_RULES = ["iifname mesolith0", "oifname mesolith0 ct state established,related", "oifname mesolith0 ct status dnat"]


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


def address(testbed: Testbed) -> None:
    guest = testbed.cluster(master=f"retired.invalid:{MASTER},{ADDRESS}:{MASTER}")
    agent = active_agent(guest)
    assert agent["hostname"] == "node1" and agent["pid"].endswith(f"@{ADDRESS}:5051"), agent

    # As on any Debian host, the host's own name resolves to a loopback address.
    guest.run(f"echo node1:{MASTER} >/etc/mesos-slave/master; systemctl restart mesos-slave")
    log = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID mesos-slave)"
    wait("the registration", lambda: "registered with the leader" in guest.run(log))
    assert "advertising 127.0.0.1, which other hosts cannot reach" in guest.run(log)
    after = active_agent(guest)
    assert (after["id"], after["hostname"]) == (agent["id"], "node1"), after
