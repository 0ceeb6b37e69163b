"""A cluster whose members have networks, and masters disks, of their own, so that each can fail by itself."""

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
WRONG = os.path.join(os.path.dirname(__file__), "wrong.c")
# The quorum may need so long to serve again once nothing is wrong any more.
PATIENCE_SECONDS = 60
MASTER_FLAGS = [
    # Whoever is cut off is missed soon.
    *("--agent-ping-timeout", "2secs", "--max-agent-ping-timeouts", "3"),
    # A short run is to have segments and snapshots too.
    *("--journal-segment-bytes", "100000", "--journal-snapshot-bytes", "100000"),
    # The final check compares the complete history, also after a full disk.
    "--journal-prune-on-low-space=false",
]


class FragileCluster(Cluster):
    """Only for a process that is alone in its namespaces: what is mounted and connected here goes with them."""

    def __init__(self, mesolith, masters, agents, directory, dice):
        super().__init__(mesolith, masters, agents, directory)
        self.dice = dice
        # Members that something is wrong with now.
        self.afflicted = set()

    def __enter__(self):
        masters = [f"master-{number + 1}" for number in range(self.shape[0])]
        agents = [f"agent-{number + 1}" for number in range(self.shape[1])]
        self.wire = Wire([CLIENT, *masters, *agents], self.dice.random())
        quorum = ",".join(f"{self.wire.address(name)}:{PORT}" for name in masters)
        run("cc", "-O1", "-shared", "-fPIC", "-o", self.path("wrong.so"), WRONG, "-ldl")
        for name in masters:
            self.set_wrong(name)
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
        wrong = [f"LD_PRELOAD={self.path('wrong.so')}", f"WRONG={self.path(name)}.wrong"]
        place = ["nsenter", f"--net=/run/netns/{name}", "env", *(wrong if verb == "master" else [])]
        return {
            "command": [*place, *command, "--work-dir", self.path(name)],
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
        """kill -9; when this returns the last of its threads has let go of its port and files."""
        process = self.member(name)["process"]
        process.kill()
        process.wait()
        with open(self.member(name)["log"], "rb") as log:
            self.killed_nameless |= name in self.agents and b"registered with the leader" not in log.read()

    def set_wrong(self, name, ahead_s=0, disk_fails=False, sync_ms=0):
        """Sets a master's clock and the state of its disk, as wrong.c reads them."""
        file = os.open(f"{self.path(name)}.wrong", os.O_CREAT | os.O_WRONLY)
        os.write(file, struct.pack("qqq", ahead_s, disk_fails, sync_ms))
        os.close(file)

    @contextmanager
    def victim(self, dice, names):
        """One of these that nothing is wrong with yet, the leader as often as all others together; perhaps None."""
        healthy = sorted(set(names) - self.afflicted)
        leader = self.leader() if dice.random() < 0.5 else None
        name = leader if leader in healthy else dice.choice([*healthy, None][: len(healthy) or 1])
        self.afflicted.add(name)
        try:
            yield name
        finally:
            self.afflicted.discard(name)

    def wait_leader(self):
        wait("a master to lead", lambda: self.check_members() or self.leader())

    def check_members(self):
        """Fails if one has ended that nobody has ended. One that could not open its journal, since its disk failed just
        when it was started, is started again, as whoever watches over masters would do."""
        for name in (self.masters | self.agents).keys() - self.afflicted:
            if self.runs(name):
                continue
            words = self.last_words(name)
            could_not_start = "cannot open the journal" in words and "Input/output error" in words
            assert could_not_start, f"{name} has ended by itself:\n{words}"
            self.start(name)

    def runs(self, name):
        return self.member(name)["process"].poll() is None

    def last_words(self, name):
        with open(self.member(name)["log"], encoding="utf-8", errors="replace") as log:
            return "".join(log.readlines()[-5:])

    def quorum(self, *arguments):
        """What `mesolith quorum` answers; None if it cannot be done now."""
        output = subprocess.run(
            [self.mesolith, "quorum", "--json", "--master", ",".join(self.addresses()), *arguments],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        return json.loads(output.stdout) if output.returncode == 0 else None

    def replace(self, name):
        """An empty master takes the place of one whose disk is lost, at the same address."""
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
        """Waits until all masters have the whole journal; up to which entry."""
        look = lambda: self.check_members() or common_index(self.quorum("show"))
        return wait("all masters to have the whole journal", look)


def common_index(status):
    """The last committed entry, if every member has it."""
    committed = status and status["committed_index"]
    return committed if status and all(it["matched_index"] == committed for it in status["members"]) else None


def wait(what, look):
    """What `look` finds, once it finds something that counts."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (found := look()):
        assert time.monotonic() < deadline, f"waited {PATIENCE_SECONDS} s in vain for {what}"
        time.sleep(0.1)
    return found
