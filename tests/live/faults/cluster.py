"""A cluster in which each daemon has its own network namespace and each master its own disk, so that they fail independently."""

import json
import os
import shutil
import struct
import subprocess
import time
from contextlib import contextmanager

from cluster import Cluster

from .wire import Wire, run

CLIENT = "client"
PORT = 5050
DISK_BYTES = 64 << 20
PRELOAD_SOURCE = os.path.join(os.path.dirname(__file__), "preload.c")
# How long the quorum may take to serve again after a fault.
TIMEOUT_SECONDS = 60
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

    def __enter__(self):
        masters = [f"master-{number + 1}" for number in range(self.shape[0])]
        agents = [f"agent-{number + 1}" for number in range(self.shape[1])]
        self.wire = Wire([CLIENT, *masters, *agents], self.rng.random())
        quorum = ",".join(f"{self.wire.address(name)}:{PORT}" for name in masters)
        run("cc", "-O1", "-shared", "-fPIC", "-o", self.path("preload.so"), PRELOAD_SOURCE, "-ldl")
        for name in masters:
            self.set_faults(name)
            os.mkdir(self.path(name))
            run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.path(name))
        self.masters = {it: self._member(it, "master", "--masters", quorum, *MASTER_FLAGS) for it in masters}
        self.agents = {it: self._member(it, "agent", "--master", quorum) for it in agents}
        try:
            for name in [*masters, *agents]:
                self.start(name)
            self.wait_leader()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def _member(self, name, verb, *flags):
        address = self.wire.address(name)
        command = [self.mesolith, verb, "--ip", address, "--port", str(PORT), *flags]
        preload = [f"LD_PRELOAD={self.path('preload.so')}", f"FAULTS={self.path(name)}.faults"]
        prefix = ["nsenter", f"--net=/run/netns/{name}", "env", *(preload if verb == "master" else [])]
        return {
            "command": [*prefix, *command, "--work-dir", self.path(name)],
            "address": f"{address}:{PORT}",
            "work_dir": self.path(name),
            "log": self.path(f"{name}.log"),
        }

    def __exit__(self, error=None, *rest):
        self.stop()
        for name in self.masters:
            if error is not None:
                shutil.copytree(self.path(name), self.path(f"{name}.kept"))
            run("umount", self.path(name))
        super().__exit__(error, *rest)

    def path(self, name):
        return os.path.join(self.directory, name)

    def start(self, name):
        self.member(name)["process"] = super().start(name)

    def kill(self, name):
        """Kills a daemon with SIGKILL, and waits until its last thread has released its port and files."""
        process = self.member(name)["process"]
        process.kill()
        process.wait()
        self.killed_unregistered |= name in self.agents and not self.has_stored_id(name)

    def set_faults(self, name, ahead_s=0, disk_fails=False, sync_ms=0):
        """Sets a master's clock offset and disk faults, in the file that preload.c reads."""
        file = os.open(f"{self.path(name)}.faults", os.O_CREAT | os.O_WRONLY)
        os.write(file, struct.pack("qqq", ahead_s, disk_fails, sync_ms))
        os.close(file)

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

    def wait_leader(self):
        wait("a master to lead", lambda: self.check_members() or self.leader())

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
        with open(self.member(name)["log"], encoding="utf-8", errors="replace") as log:
            return "".join(log.readlines()[-5:])

    def quorum(self, *arguments):
        """Returns the output of `mesolith quorum`, or None if the command fails."""
        output = subprocess.run(
            [self.mesolith, "quorum", "--json", "--master", ",".join(self.addresses()), *arguments],
            check=False,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        return json.loads(output.stdout) if output.returncode == 0 else None

    def replace(self, name):
        """Replaces a master whose disk is lost with an empty one at the same address."""
        member = self.member(name)
        for entry in os.listdir(member["work_dir"]):
            os.remove(os.path.join(member["work_dir"], entry))
        if "--join" not in member["command"]:
            member["command"].append("--join")
        address = member["address"]
        members = wait("the quorum to be shown", lambda: self.quorum("show"))["members"]
        node = next(it["node"] for it in members if it["address"] == address)
        self.start(name)
        wait(f"{name} to be replaced", lambda: self.quorum("replace", str(node), address))

    def wait_equal(self):
        """Waits until all masters have the complete journal, and returns its last index."""
        description = "all masters to have the complete journal"
        return wait(description, lambda: self.check_members() or common_index(self.quorum("show")))


def common_index(status):
    """Returns the last committed index, if every member has it."""
    committed = status and status["committed_index"]
    return committed if status and all(it["matched_index"] == committed for it in status["members"]) else None


def wait(what, poll):
    """Calls `poll` until it returns a true value, and returns that."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (found := poll()):
        assert time.monotonic() < deadline, f"waited {TIMEOUT_SECONDS} s for {what}"
        time.sleep(0.1)
    return found
