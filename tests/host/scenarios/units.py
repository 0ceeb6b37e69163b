"""Tasks survive what systemd does to the units."""

from framework import Scheduler
from guest import wait
from testbed import UNITS, Testbed, active_agent, main_pid
from workloads import Service


def restart(testbed: Testbed) -> None:
    guest = testbed.cluster()
    with Scheduler(guest) as scheduler:
        service, agent = Service(guest, scheduler), active_agent(guest)["id"]
        guest.run(f"systemctl restart {UNITS}")
        assert active_agent(guest)["id"] == agent
        service.finish()


def systemd(testbed: Testbed) -> None:
    guest = testbed.cluster()
    with Scheduler(guest) as scheduler:
        service, before = Service(guest, scheduler), main_pid(guest, "mesos-slave")
        for verb in (f"reload {UNITS}", "daemon-reload", "daemon-reexec", "restart mesolith-containers"):
            guest.run(f"systemctl {verb}")
            service.check()
        assert main_pid(guest, "mesos-agent") == before
        # This signals every process in the unit's cgroup.
        guest.run("systemctl kill --signal KILL mesos-slave")
        wait("systemd to restart the agent", lambda: main_pid(guest, "mesos-slave") not in (0, before))
        service.finish()
