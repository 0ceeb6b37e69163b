"""Tasks and volumes that several scenarios use."""

import json
import uuid

from framework import ROLE, Scheduler, scalar
from guest import MAPPED, MASTER, Guest, wait
from testbed import active_agent

# Without --isolation, DOCKER tasks get only what they need, and other tasks see the host's mounts.
DOCKER_FLAGS = {"containerizers": "docker,mesos"}
MOUNT_DISK = {"source": {"type": "MOUNT", "mount": {"root": "/mnt/data"}}}
DISK_FLAGS = {"resources": json.dumps([scalar("cpus", 4), scalar("mem", 768), scalar("disk", 200, role=ROLE, disk=MOUNT_DISK)])}
PAGE = "served by a container"


class Service:
    """A task that runs until the scenario lets it finish."""

    def __init__(self, guest: Guest, scheduler: Scheduler) -> None:
        self.guest, self.scheduler, self.fifo = guest, scheduler, f"/run/{uuid.uuid4().hex}"
        self.task = scheduler.launch(f"mkfifo {self.fifo}; echo $$ >{self.fifo}.pid; read -r status <{self.fifo}; exit $status")
        scheduler.wait_state(self.task, "TASK_RUNNING")
        self.pid = int(wait("the task's pid", lambda: guest.attempt(f"cat {self.fifo}.pid").stdout.strip()))
        self.limits = self.read_limits()
        assert "max" not in self.limits.split(), self.limits

    def read_limits(self) -> str:
        return self.guest.run(f"cd /sys/fs/cgroup$(cut -d: -f3 /proc/{self.pid}/cgroup); pwd; cat memory.max pids.max cpu.weight")

    def check(self) -> None:
        """Asserts that the same process runs, in the same cgroup and with the same limits."""
        assert self.read_limits() == self.limits
        assert self.scheduler.state(self.task) == "TASK_RUNNING", self.scheduler.statuses

    def finish(self) -> None:
        """Asserts that the agent still supervises the task, and removes its cgroup afterwards."""
        self.check()
        self.guest.run(f"echo 0 >{self.fifo}")
        self.scheduler.wait_state(self.task, "TASK_FINISHED")
        wait("the removal of the cgroup", lambda: self.guest.succeeds(f"test ! -e {self.limits.split()[0]}"))


def load_image(guest: Guest) -> None:
    guest.run("mesolith agent load-images --work-dir /var/lib/mesolith/agent </mnt/payload/busybox.tar")


def launch_web_server(guest: Guest, scheduler: Scheduler) -> str:
    """Runs a DOCKER task on the default bridge, and waits until its mapped port responds."""
    load_image(guest)
    docker = {"image": "busybox", "network": "BRIDGE", "port_mappings": [{"host_port": MAPPED, "container_port": 80}]}
    port = {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": MAPPED, "end": MAPPED}]}}
    command = f"test -e /in-image && echo {PAGE} >/index.html && exec busybox httpd -f -h /"
    task = scheduler.launch(command, port, container={"type": "DOCKER", "docker": docker})
    scheduler.wait_state(task, "TASK_RUNNING")
    wait_for_page(guest)
    return task


def wait_for_page(guest: Guest) -> None:
    wait("the mapped port", lambda: PAGE in guest.request(MAPPED, "/", timeout=5))


def create_volume(guest: Guest) -> dict:
    """Creates a persistent volume on the MOUNT disk, and returns its resource."""
    disk = MOUNT_DISK | {"persistence": {"id": "db"}, "volume": {"container_path": "data", "mode": "RW"}}
    volume = scalar("disk", 200, role=ROLE, disk=disk)
    operate(guest, "create_volumes", agent_id={"value": active_agent(guest)["id"]}, volumes=[volume])
    return volume


def operate(guest: Guest, kind: str, **body: object) -> str:
    """Sends a call to the master's operator API."""
    return guest.request(MASTER, "/api/v1", {"type": kind.upper(), kind: body} if body else {"type": kind.upper()})
