"""A cluster of real processes, whose daemons can be killed and restarted."""

import contextlib
import ctypes
import glob
import http.client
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
TIMEOUT = 90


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
        # Many test programs ignore SIGTERM, and each stop would take the default of ten seconds.
        os.environ["MESOLITH_DOCKER_STOP_TIMEOUT"] = "3secs"
        self.masters, self.agents, self.started = {}, {}, []
        # Whether an agent was killed before it received its id.
        self.killed_unregistered = False

    def __enter__(self):
        # Adopt the tasks of agents that we restart, so that they stay our descendants when the agent dies.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        try:
            self.launch()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def launch(self):
        """Runs `mesolith local`. Subclasses define and start their own members instead."""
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
            raise RuntimeError("the local cluster did not come up")
        report = json.loads(line)
        self.masters = {member["name"]: member for member in report["masters"]}
        self.agents = {member["name"]: member for member in report["agents"]}
        # The master lists an agent before that agent has stored its id. If killed then, it would return as a new agent.
        wait("the agents to store their ids", lambda: all(map(self.has_stored_id, self.agents)), START_SECONDS)

    def define(self, name, port, *flags, ip="127.0.0.1", prefix=()):
        """Adds a daemon without starting it, and returns its entry. Its name starts with `master` or `agent`."""
        verb, work_dir = name.split("-")[0], self.path(name)
        command = [*prefix, self.mesolith, verb, "--ip", ip, "--port", str(port), "--work-dir", work_dir, *flags]
        member = {"command": command, "port": port, "address": f"{ip}:{port}", "work_dir": work_dir, "log": f"{work_dir}.log"}
        (self.masters if verb == "master" else self.agents)[name] = member
        return member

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

    def wait_leader(self):
        return self.wait("a leader", self.leader)

    def wait_equal(self):
        """Waits until all masters have the complete journal, and returns its last index."""
        return self.wait("all masters to have the complete journal", lambda: common_index(self.try_quorum("show")))

    def wait(self, what, condition):
        return wait(what, condition, START_SECONDS)

    def cli(self, *arguments, check=True):
        environment = os.environ | {"MESOLITH_MASTER": ",".join(self.addresses())}
        result = subprocess.run([self.mesolith, *arguments], capture_output=True, text=True, env=environment, check=False)
        assert result.returncode == 0 or not check, f"{arguments}: {result.stderr}"
        return result

    def try_quorum(self, *arguments):
        """Returns the output of `mesolith quorum`, or None if the command fails."""
        result = self.cli("quorum", "--json", *arguments, check=False)
        return None if result.returncode else json.loads(result.stdout)

    def quorum(self, *arguments):
        """Retries `mesolith quorum` until it succeeds, and returns its output."""
        return wait(f"quorum {arguments}", lambda: self.try_quorum(*arguments), START_SECONDS)

    def node(self, master):
        """Returns a master's id in the quorum."""
        return next(str(it["node"]) for it in self.quorum("show")["members"] if it["address"] == self.masters[master]["address"])

    def lead(self, master):
        """Makes a master the leader, and returns its address."""
        if self.wait_leader() != master:
            self.cli("quorum", "transfer", self.node(master))
        self.wait(f"{master} to lead", lambda: self.leader() == master)
        return self.masters[master]["address"]

    def live_tasks(self):
        """Returns the ids of the tasks without an acknowledged terminal update, or None if there is no leader."""
        result = self.cli("task", "list", "--json", check=False)
        return None if result.returncode else [task["task_id"] for task in json.loads(result.stdout)]

    def kill(self, name):
        """Kills a daemon with SIGKILL, and waits until it has released its port and files."""
        pid = self.member(name)["pid"]
        if process := self.member(name).get("process"):
            process.kill()
            process.wait()
        else:
            kill(pid)
        deadline = time.monotonic() + STOP_SECONDS
        while not process and is_running(pid):
            assert time.monotonic() < deadline, f"{name} does not die"
            time.sleep(0.01)
        self.member(name)["pid"] = None

    def start(self, name):
        """Restarts a daemon with the same command line and files, and returns its process."""
        member = self.member(name)
        with open(member["log"], "ab") as log:
            process = subprocess.Popen(member["command"], stdout=log, stderr=log)
        self.started.append(process)
        member["pid"], member["process"] = process.pid, process
        return process

    def switch(self, name, binary):
        """Restarts a daemon with another binary, and waits for the masters to catch up."""
        self.kill(name)
        self.member(name)["command"][0] = binary
        self.start(name)
        wait(f"{name} to start", lambda: urllib.request.urlopen(f"http://{self.member(name)['address']}/version", timeout=TIMEOUT).read())
        self.wait_equal()

    def path(self, name):
        return os.path.join(self.directory, name)

    def log(self, name):
        with open(self.member(name)["log"], encoding="utf-8", errors="replace") as log:
            return log.read()

    def member(self, name):
        return (self.masters | self.agents)[name]

    def has_stored_id(self, agent):
        """Returns whether an agent has logged a registration, which it does after the checkpoint's commit."""
        return "registered with the leader" in self.log(agent)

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


def wait(what, condition, seconds=TIMEOUT):
    """Polls until the condition is true, and returns its value."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException):
            if value := condition():
                return value
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def common_index(status):
    """Returns the last committed index of `quorum show`, if every member has it."""
    committed = status and status["committed_index"]
    return committed if status and all(it["matched_index"] == committed for it in status["members"]) else None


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
