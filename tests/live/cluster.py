"""A cluster of real processes, started by `mesolith local`, whose daemons can be killed and restarted."""

import contextlib
import ctypes
import glob
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request

MNT_DETACH = 2
PR_SET_CHILD_SUBREAPER = 36
START_SECONDS = 60
STOP_SECONDS = 30


class Cluster:
    """A context manager that terminates all its processes on exit, tasks included. It keeps its files after an error."""

    def __init__(self, mesolith, masters, agents, directory=None, dns=False):
        self.mesolith = mesolith
        self.shape = (masters, agents)
        self.dns = dns
        self.directory = directory or new_directory()
        # A cgroup root that only this cluster's agents and containers use.
        self.cgroups = os.path.basename(self.directory)
        os.environ["MESOLITH_CGROUPS_ROOT"] = self.cgroups
        self.started = []
        # Whether an agent was killed before it received its id.
        self.killed_unregistered = False

    def __enter__(self):
        # Adopt the tasks of agents that we restart, so that they stay our descendants when the agent dies.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        masters, agents = self.shape
        port = free_ports(10 * max(masters, agents) + 2)
        self.local = subprocess.Popen(
            [self.mesolith, "local", "--json"]
            + ["--masters", str(masters), "--agents", str(agents)]
            + ["--port", str(port), "--agent-port", str(port + 1)]
            + (["--dns-port", str(port + 2)] if self.dns else [])
            + ["--work-dir", self.directory],
            stdout=subprocess.PIPE,
        )
        self.started.append(self.local)
        line = self.local.stdout.readline()
        if not line:
            self.stop()
            raise RuntimeError(f"the local cluster did not come up; files are kept in {self.directory}")
        report = json.loads(line)
        self.masters = {member["name"]: member for member in report["masters"]}
        self.agents = {member["name"]: member for member in report["agents"]}
        # The master lists an agent before that agent has stored its id. If killed then, it would return as a new agent.
        deadline = time.monotonic() + START_SECONDS
        while not all(self.has_stored_id(name) for name in self.agents):
            if time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(f"an agent did not store its id; files are kept in {self.directory}")
            time.sleep(0.01)
        return self

    def __exit__(self, error=None, *_):
        self.stop()
        if error is None:
            shutil.rmtree(self.directory)
        else:
            print(f"  files are kept in {self.directory}", flush=True)

    def stop(self):
        """Terminates every process. The files stay until the context exits."""
        for pid in descendants():
            # A process that a fault has stopped would not handle SIGTERM.
            kill(pid, signal.SIGCONT)
        for process in self.started:
            if process.poll() is None:
                process.terminate()
        for process in self.started:
            try:
                process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        deadline = time.monotonic() + STOP_SECONDS
        while descendants() and time.monotonic() < deadline:
            for pid in descendants():
                kill(pid)
            thaw(self.cgroups)
            reap()
            time.sleep(0.05)
        remove_cgroups(self.cgroups)
        # A daemon's directory can itself be a mount, which belongs to the scenario.
        for directory in glob.glob(f"{self.directory}/*"):
            unmount_secrets(directory)

    def addresses(self):
        return [member["address"] for member in self.masters.values()]

    def leader(self):
        """Returns the name of the leading master, or None if there is none."""
        for address in self.addresses():
            try:
                # A follower redirects to the leader.
                with urllib.request.urlopen(f"http://{address}/state-summary", timeout=2) as response:
                    address = urllib.parse.urlparse(response.geturl()).netloc
            except OSError:
                continue
            return next(name for name, it in self.masters.items() if it["address"] == address)
        return None

    def live_tasks(self):
        """Returns the ids of the tasks without an acknowledged terminal update, or None if there is no leader."""
        output = subprocess.run(
            [self.mesolith, "task", "list", "--json", "--master", ",".join(self.addresses())],
            check=False,
            stdout=subprocess.PIPE,
        )
        if output.returncode:
            return None
        return [task["task_id"] for task in json.loads(output.stdout)]

    def kill(self, name):
        """Kills a daemon with SIGKILL, and waits until it has released its port and files."""
        pid = self.member(name)["pid"]
        kill(pid)
        deadline = time.monotonic() + STOP_SECONDS
        while is_running(pid):
            assert time.monotonic() < deadline, f"{name} does not die"
            time.sleep(0.01)
        self.member(name)["pid"] = None

    def start(self, name):
        """Restarts a daemon with the same command line and files, and returns its process."""
        member = self.member(name)
        with open(member["log"], "ab") as log:
            process = subprocess.Popen(member["command"], stdout=log, stderr=log)
        self.started.append(process)
        member["pid"] = process.pid
        return process

    def member(self, name):
        return (self.masters | self.agents)[name]

    def has_stored_id(self, agent):
        """Returns whether an agent has logged a registration, which it does after the checkpoint's commit."""
        with open(self.agents[agent]["log"], "rb") as log:
            return b"registered with the leader" in log.read()

    def journal(self, master):
        """Returns the events of a master's journal, one dict each."""
        directory = self.masters[master]["work_dir"]
        output = subprocess.run(
            [self.mesolith, "replay", "log", "--json", directory],
            check=True,
            stdout=subprocess.PIPE,
        )
        return [json.loads(line) for line in output.stdout.splitlines()]

    def verify(self, master):
        """Fails unless a master's journal is intact. Returns the report of `replay verify`."""
        directory = self.masters[master]["work_dir"]
        output = subprocess.run(
            [self.mesolith, "replay", "verify", "--json", directory],
            check=True,
            stdout=subprocess.PIPE,
        )
        return json.loads(output.stdout)


def new_directory():
    return tempfile.mkdtemp(prefix="mesolith-live-")


def free_ports(count):
    """Returns the first of `count` consecutive ports that are free now."""
    for first in range(20000, 30000, count):
        sockets = []
        try:
            for port in range(first, first + count):
                sockets.append(socket.socket())
                sockets[-1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                sockets[-1].bind(("127.0.0.1", port))
            return first
        except OSError:
            continue
        finally:
            for each in sockets:
                each.close()
    raise RuntimeError(f"no {count} free ports in a row")


def thaw(prefix):
    """Lets frozen containers die. A shim that is killed while it kills its container leaves that frozen."""
    for state in glob.glob(f"/sys/fs/cgroup/freezer/{prefix}*/**/freezer.state", recursive=True):
        with contextlib.suppress(OSError), open(state, "w") as file:
            file.write("THAWED")


def remove_cgroups(root):
    """Removes a cgroup and its descendants from every hierarchy."""
    deadline = time.monotonic() + STOP_SECONDS
    tops = glob.glob(f"/sys/fs/cgroup/{root}") + glob.glob(f"/sys/fs/cgroup/*/{root}")
    for top in tops:
        for directory, _, _ in os.walk(top, topdown=False):
            while os.path.isdir(directory):
                try:
                    os.rmdir(directory)
                except OSError:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.05)


def unmount_secrets(directory):
    """Unmounts what belongs to the containers that were killed with their agent."""
    with open("/proc/self/mountinfo") as mounts:
        points = [line.split()[4] for line in mounts]
    for point in points:
        if point.startswith(f"{directory}/"):
            ctypes.CDLL(None).umount2(point.encode(), MNT_DETACH)


def descendants(root=None):
    """Returns all descendants of a process, by default this one."""
    children = {}
    for entry in os.listdir("/proc"):
        if not entry.isdigit():
            continue
        try:
            with open(f"/proc/{entry}/stat", "rb") as stat:
                parent = int(stat.read().rsplit(b")", 1)[1].split()[1])
        except OSError:
            continue
        children.setdefault(parent, []).append(int(entry))
    found, unvisited = [], [root or os.getpid()]
    while unvisited:
        below = children.get(unvisited.pop(), [])
        found += below
        unvisited += below
    return found


def kill(pid, number=signal.SIGKILL):
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        pass


def is_running(pid):
    try:
        with open(f"/proc/{pid}/stat", "rb") as stat:
            fields = stat.read().rsplit(b")", 1)[1].split()
        state, threads = fields[0], int(fields[17])
        # The main thread can be a zombie while other threads still hold the sockets.
        return state not in (b"Z", b"X") or threads > 1
    except (FileNotFoundError, ProcessLookupError):  # the process can exit before or after the file is opened
        return False


def reap():
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        pass
