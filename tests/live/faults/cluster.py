"""A cluster in which each daemon has its own network namespace and each master its own disk, so that they fail independently."""

import os
import shutil
from contextlib import contextmanager

from cluster import Cluster

from . import preload
from .wire import Wire, run

CLIENT = "client"
PORT = 5050
DISK_BYTES = 64 << 20
MASTER_FLAGS = [
    # Detect partitioned agents quickly.
    *("--agent-ping-timeout", "2secs", "--max-agent-ping-timeouts", "3"),
    # Make even a short run produce segments and snapshots.
    *("--journal-segment-bytes", "100000", "--journal-snapshot-bytes", "100000"),
    # The final check compares the complete history, also after a full disk.
    "--journal-prune-on-low-space=false",
]


class FragileCluster(Cluster):
    """Requires a process in its own mount and network namespaces, whose removal cleans up the mounts and devices."""

    def __init__(self, mesolith, masters, agents, directory, rng):
        super().__init__(mesolith, masters, agents, directory)
        self.rng = rng
        # The daemons with an active fault.
        self.faulty = set()

    def launch(self):
        masters = [f"master-{number + 1}" for number in range(self.shape[0])]
        agents = [f"agent-{number + 1}" for number in range(self.shape[1])]
        self.wire = Wire([CLIENT, *masters, *agents], self.rng.random())
        quorum = ",".join(f"{self.wire.address(name)}:{PORT}" for name in masters)
        for name in masters:
            os.mkdir(self.path(name))
            run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.path(name))
            self._start_member(name, preload.prepare(self, name), "--masters", quorum, *MASTER_FLAGS)
        for name in agents:
            self._start_member(name, [], "--master", quorum)
        self.wait_leader()

    def _start_member(self, name, prefix, *flags):
        enter = ["env", "MESOLITH_ALLOW_UNAUTHENTICATED=true", "nsenter", f"--net=/run/netns/{name}"]
        self.define(name, PORT, *flags, ip=self.wire.address(name), prefix=[*enter, *prefix])
        self.start(name)

    def __exit__(self, error=None, *rest):
        self.stop()
        for name in self.masters:
            if error is not None:
                shutil.copytree(self.path(name), self.path(f"{name}.kept"))
            run("umount", self.path(name))
        super().__exit__(error, *rest)

    def kill(self, name):
        super().kill(name)
        self.killed_unregistered |= name in self.agents and not self.has_stored_id(name)

    def set_faults(self, name, ahead_s=0, disk_fails=False, sync_ms=0):
        """Sets a master's clock offset and disk faults, in the file that preload.c reads."""
        preload.change(self, name, ahead_s=ahead_s, disk_fails=disk_fails, sync_ms=sync_ms)

    @contextmanager
    def victim(self, rng, names):
        """Reserves a daemon without an active fault, preferring the leader half of the time. Yields None if there is none."""
        healthy = sorted(set(names) - self.faulty)
        leader = self.leader() if rng.random() < 0.5 else None
        name = leader if leader in healthy else rng.choice([*healthy, None][: len(healthy) or 1])
        self.faulty.add(name)
        try:
            yield name
        finally:
            self.faulty.discard(name)

    def wait(self, what, condition):
        return super().wait(what, lambda: self.check_members() or condition())

    def check_members(self):
        """Fails if a daemon exited unexpectedly.

        A master that could not open its journal because of an injected disk error is restarted, as a supervisor would do.
        """
        for name in (self.masters | self.agents).keys() - self.faulty:
            if self.runs(name):
                continue
            log_tail = self.read_log_tail(name)
            could_not_start = "cannot open the journal" in log_tail and "Input/output error" in log_tail
            assert could_not_start, f"{name} exited unexpectedly:\n{log_tail}"
            self.start(name)

    def runs(self, name):
        return self.member(name)["process"].poll() is None

    def read_log_tail(self, name):
        return "\n".join(self.log(name).splitlines()[-5:])

    def replace(self, name):
        """Replaces a master whose disk is lost with an empty one at the same address."""
        member = self.member(name)
        for entry in os.listdir(member["work_dir"]):
            os.remove(os.path.join(member["work_dir"], entry))
        if "--join" not in member["command"]:
            member["command"].append("--join")
        node = self.node(name)
        self.start(name)
        self.quorum("replace", node, member["address"])
