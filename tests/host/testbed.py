"""Creates guests, and resets the one that scenarios share."""

import tempfile
from collections.abc import Sequence
from pathlib import Path

from guest import MASTER, Guest, wait
from payload import Payload

UNITS = "mesos-master mesos-slave"
# apt would compute four checksums of the package, which takes minutes under emulation.
INSTALL = "dpkg --install"
RESOURCES = "cpus:4;mem:768;disk:1024;ports:[31000-31010]"


class Testbed:
    def __init__(self, work: Path, image: Path, payload: Payload) -> None:
        self.work, self.image, self.payload = work, image, payload
        self.guests: list[Guest] = []
        self.shared: Guest | None = None

    def start_guest(self, name: str, options: Sequence[str] = ()) -> Guest:
        self.guests.append(Guest(name, Path(tempfile.mkdtemp(dir=self.work)), self.image, self.payload.disk, options))
        return self.guests[-1]

    def new_host(self, options: Sequence[str] = ()) -> Guest:
        """Replaces the shared guest with one on which the package has just been installed."""
        self.close()
        self.shared = self.start_guest("node1", options)
        self.shared.wait_booted()
        self.shared.run(f"printf '127.0.0.1 localhost\\n127.0.1.1 node1\\n' >/etc/hosts; {INSTALL} /mnt/payload/current.deb")
        return self.shared

    def cluster(self, **agent_flags: str) -> Guest:
        """Returns the shared guest, with a new master and a new registered agent."""
        guest = self.shared or self.new_host()
        flags = {"resources": RESOURCES, "master": f"10.0.2.15:{MASTER}"} | agent_flags
        guest.run(f"""
            systemctl stop {UNITS}
            systemctl reset-failed
            mesolith agent stop-containers
            findmnt -rno TARGET | grep ^/var/lib/mesolith | sort -r | xargs -r umount
            rm -rf /var/lib/mesolith /etc/mesos-slave/* /mnt/data/*
            {"; ".join(f"echo '{value}' >/etc/mesos-slave/{name}" for name, value in flags.items())}
            echo MESOLITH_ALLOW_UNAUTHENTICATED=true >>/etc/default/mesos
            systemctl start {UNITS}""")
        active_agent(guest)
        return guest

    def print_logs(self) -> None:
        for guest in self.guests:
            print(f"-- {guest.name}\n{guest.logs()}", flush=True)

    def close(self) -> None:
        for guest in self.guests:
            guest.cut_power()
        self.guests, self.shared = [], None


def active_agent(guest: Guest) -> dict:
    """Waits until an agent is registered, and returns its entry in /slaves."""
    [agent] = wait("the agent", lambda: [agent for agent in guest.get(MASTER, "/slaves")["slaves"] if agent["active"]])
    return agent


def main_pid(guest: Guest, unit: str) -> int:
    return int(guest.run(f"systemctl show --value --property MainPID {unit}"))
