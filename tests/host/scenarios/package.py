"""Installs, upgrades, removes and purges the package."""

from framework import Scheduler
from guest import ADDRESS, AGENT, MASTER, Guest, wait
from testbed import INSTALL, UNITS, Testbed, active_agent, main_pid
from workloads import Service


def states(guest: Guest, verb: str) -> list[str]:
    return guest.attempt(f"systemctl {verb} {UNITS}").stdout.split()


def install(testbed: Testbed) -> None:
    """Installation starts nothing, and both units run a task without configuration. Other hosts cannot reach them."""
    guest = testbed.new_host()
    assert guest.run("stat -fc %T /sys/fs/cgroup") == "cgroup2fs"
    assert states(guest, "is-active") == ["inactive"] * 2
    assert states(guest, "is-enabled") == ["disabled"] * 2
    guest.run(f"systemctl start {UNITS}")
    wait("the agent", lambda: " ACTIVE " in guest.attempt("mesolith agent list").stdout)
    for port in (MASTER, AGENT):
        assert [guest.succeeds(f"bash -c ': </dev/tcp/{address}/{port}'") for address in ("127.0.0.1", ADDRESS)] == [True, False], port
    assert guest.run("mesolith execute 'cat /proc/self/cgroup'").startswith("0::/mesos/")
    guest.run("systemctl is-active mesolith-containers")


def upgrade(testbed: Testbed) -> None:
    """An upgrade restarts nothing, and a task survives it and the later restart."""
    guest = testbed.cluster()
    with Scheduler(guest) as scheduler:
        service, agent = Service(guest, scheduler), active_agent(guest)["id"]
        before = [main_pid(guest, unit) for unit in UNITS.split()]
        guest.run(f"{INSTALL} /mnt/payload/next.deb")
        assert guest.run("dpkg-query --show --showformat '${Version}' mesolith") == testbed.payload.next_version
        assert [main_pid(guest, unit) for unit in UNITS.split()] == before
        assert guest.run(f"readlink /proc/{before[1]}/exe").endswith("(deleted)")
        # The agent must still launch tasks after its binary was replaced.
        Service(guest, scheduler).finish()
        guest.run(f"systemctl restart {UNITS}")
        assert active_agent(guest)["id"] == agent
        assert guest.run(f"readlink /proc/{main_pid(guest, 'mesos-slave')}/exe") == "/usr/bin/mesolith"
        service.finish()


def purge(testbed: Testbed) -> None:
    """Removal stops the daemons but no task. Only a purge disables the units, and neither deletes data."""
    guest = testbed.cluster()
    with Scheduler(guest) as scheduler:
        service = Service(guest, scheduler)
        guest.run(f"systemctl enable {UNITS}; dpkg --remove mesolith")
        assert states(guest, "is-active") == ["inactive"] * 2
        service.check()
        guest.run(f"{INSTALL} /mnt/payload/current.deb")
        assert states(guest, "is-enabled") == ["enabled"] * 2
        guest.run("dpkg --purge mesolith")
        assert guest.run("find /etc/systemd -name 'meso*'") == ""
        guest.run(f"{INSTALL} /mnt/payload/current.deb")
        assert states(guest, "is-enabled") == ["disabled"] * 2
        guest.run(f"systemctl start {UNITS}")
        service.finish()
