"""Hosts in network namespaces on one bridge, which `mesolith init` and `mesolith join` make a managed cluster.

    with Hosts(mesolith, 3) as hosts:
        a, b, c = hosts
        a.init()
        b.join(hosts.token())
        c.join(hosts.token(master=True))
        hosts.cli("service", "list")

Inside the block, this thread is in a namespace of its own, at 10.77.0.254, which is the hosts' default gateway. The hosts
share the filesystem. They take images from the archives `NAME.tar` in `hosts.registry`.
"""

import contextlib
import ctypes
import http.client
import json
import os
import shutil
import signal
import ssl
import subprocess
import threading
import urllib.parse
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self
from unittest import SkipTest

from cluster import descendants, is_running, kill, reap, remove_cgroups, unmount_secrets
from daemons import TIMEOUT, wait, workspace

CLONE_NEWNET = 0x40000000
GATEWAY = "10.77.0.254"
TOOLS = {"ip": "iproute2", "unshare": "util-linux", "nsenter": "util-linux", "wg": "wireguard-tools"}


def ip(line: str, *prefix: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input=line.replace("; ", "\n"), text=True, check=True)


class Host:
    """A network namespace with a work directory."""

    def __init__(self, hosts: Hosts, number: int) -> None:
        self.hosts, self.name, self.ip = hosts, f"host{number}", f"10.77.0.{number}"
        self.work_dir, self.address = hosts.directory / self.name, f"{self.ip}:5050"
        # The certificate and key of the node, and of the administrator if it is a master.
        self.certificate = (self.work_dir / "node/node.pem", self.work_dir / "node/node.key")
        self.administrator = (self.work_dir / "node/admin.pem",) * 2
        self.process: subprocess.Popen | None = None
        self.verb, self.mac = "join", f"02:00:00:00:01:{number:02x}"
        self.connect()

    def connect(self) -> None:
        """Creates its network namespace."""
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        holder.stdout.readline()
        self.netns = f"/proc/{holder.pid}/ns/net"
        # The prefix of a command that runs on this host.
        self.enter = ["nsenter", f"--net={self.netns}"]
        ip(f"link add {self.name} type veth peer name eth0 address {self.mac} netns {holder.pid}")
        ip(f"link set {self.name} master lan up")
        ip(f"link set lo up; address add {self.ip}/24 dev eth0; link set eth0 up; route add default via {GATEWAY}", *self.enter)

    def assign_boot_id(self) -> None:
        """Gives its later commands a new boot id, each in a mount namespace of its own."""
        file = self.work_dir.with_suffix(".boot")
        file.write_text(f"{uuid.uuid4()}\n")
        self.enter += ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"', file]

    def environment(self) -> dict[str, str]:
        cgroups = f"{self.hosts.directory.name}-{self.name}"
        return self.hosts.environment | {"MESOLITH_CGROUPS_ROOT": cgroups, "MESOLITH_DOCKER_REGISTRY": str(self.hosts.registry)}

    def run(self, *command: Any, check: bool = True, **options: Any) -> subprocess.CompletedProcess:
        """Runs a command on this host."""
        options = {"capture_output": True, "text": True, "timeout": 2 * TIMEOUT, "env": self.environment()} | options
        result = subprocess.run([*self.enter, *command], check=False, **options)
        assert result.returncode == 0 or not check, result
        return result

    def command(self, verb: str, *flags: str) -> list[str]:
        """Returns the words of `mesolith init` or `mesolith join` for this host."""
        return [self.hosts.mesolith, verb, f"--name={self.name}", f"--work-dir={self.work_dir}", *flags]

    def init(self, *flags: str) -> list[str]:
        """Creates the cluster, and returns the tokens for agents and for masters."""
        self.verb = "init"
        self.start(*flags)
        return wait("the join commands", lambda: self.check_alive() and self.printed_tokens())

    def printed_tokens(self) -> list[str]:
        lines = self.work_dir.with_suffix(".out").read_text().splitlines()
        return [line.split()[2] for line in lines if line.startswith("mesolith join ")]

    def join(self, token: str, *flags: str, detach: bool = False) -> None:
        self.start(token, *flags, detach=detach)

    def start(self, *flags: str, detach: bool = False) -> None:
        """Starts the daemons, for the first time or again. Unless `detach`, waits until the node is ready."""
        self.starts = self.log().count("' is ready at ")
        with open(self.work_dir.with_suffix(".log"), "ab") as log, open(self.work_dir.with_suffix(".out"), "ab") as output:
            command = [*self.enter, *self.command(self.verb, "--foreground", *flags)]
            self.process = subprocess.Popen(command, stdout=output, stderr=log, env=self.environment(), cwd=self.hosts.directory)
        if not detach:
            self.wait_ready()

    def wait_ready(self) -> None:
        wait(f"{self.name} to be ready", lambda: self.check_alive() and self.log().count("' is ready at ") > self.starts)

    def check_alive(self) -> bool:
        assert self.process.poll() is None, self.log()[-3000:]
        return True

    def log(self) -> str:
        """Returns the log of both daemons."""
        path = self.work_dir.with_suffix(".log")
        return path.read_text(errors="replace") if path.exists() else ""

    def daemon(self, name: str) -> int | None:
        """Returns the pid of the running "master" or "agent"."""
        for pid in descendants(self.process.pid) if self.process else []:
            with contextlib.suppress(OSError, IndexError):
                words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                if words[1] == name and str(self.process.pid) in words:
                    return pid
        return None

    def crash(self, name: str) -> None:
        """Kills the "master" or the "agent" with SIGKILL, and returns at once. It stays down for five seconds."""
        supervisor = self.process
        kill(self.daemon(name))
        # By the first signal, the supervisor has scheduled the restart. So its own delay does not add to this one.
        for seconds, number in ((0.2, signal.SIGSTOP), (5, signal.SIGCONT)):
            threading.Timer(seconds, supervisor.send_signal, [number]).start()

    def kill_master(self) -> None:
        self.crash("master")

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Stops the daemons, or kills them with SIGKILL. Tasks keep running."""
        pids = [pid for name in ("master", "agent") if (pid := self.daemon(name))]
        self.process.send_signal(number)
        self.process.wait(TIMEOUT)
        self.process = None
        wait("the daemons to exit", lambda: not any(map(is_running, pids)))


class Hosts:
    """A context manager that terminates all processes on exit, tasks included. It keeps the files after an error."""

    def __init__(self, mesolith: str, count: int) -> None:
        self.mesolith, self.count = mesolith, count

    def __enter__(self) -> Self:
        missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)]
        if missing or os.geteuid() != 0:
            raise SkipTest(f"needs {', '.join(missing) or 'root'}")
        libc = ctypes.CDLL(None, use_errno=True)
        with contextlib.ExitStack() as stack:
            original = stack.enter_context(open("/proc/thread-self/ns/net"))
            assert libc.unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
            stack.callback(libc.setns, original.fileno(), CLONE_NEWNET)
            self.all: list[Host] = []
            self.runtime_dirs: list[Path] = []
            stack.callback(self.remove_leftovers)
            self.directory = stack.enter_context(workspace(self.mesolith))
            stack.callback(self.kill_all)
            # Tasks of other users must reach their sandboxes.
            self.directory.chmod(0o755)
            self.registry = self.directory / "registry"
            inherited = {k: v for k, v in os.environ.items() if not k.startswith(("MESOLITH_", "LIBPROCESS_", "SUDO_"))}
            # Many test programs ignore SIGTERM, and each stop would take the default of ten seconds.
            inherited["MESOLITH_DOCKER_STOP_TIMEOUT"] = "3secs"
            # With this environment, commands use the context that `init` has saved.
            self.environment = inherited | {"HOME": str(self.directory), "XDG_CONFIG_HOME": str(self.directory / "config")}
            ip(f"link set lo up; link add lan address 02:00:00:00:00:fe type bridge; address add {GATEWAY}/24 dev lan; link set lan up")
            self.all += [Host(self, number + 1) for number in range(self.count)]
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *error: object) -> None:
        self.stack.__exit__(*error)

    def kill_all(self) -> None:
        """Kills all processes. A shim that dies while it kills its container leaves that frozen, and then unkillable."""
        self.runtime_dirs += [it.resolve() for it in self.directory.glob("*/run") if it.is_symlink()]

        def is_done() -> bool:
            running = [pid for pid in descendants() if is_running(pid)]
            for pid in running:
                kill(pid)
            for state in Path("/sys/fs/cgroup/freezer").glob(f"{self.directory.name}-*/**/freezer.state"):
                state.write_text("THAWED")
            # The init of a PID namespace exits only after the orphaned processes of its sessions are reaped.
            reap()
            return not running

        wait("all processes to die", is_done)

    def remove_leftovers(self) -> None:
        for host in self.all:
            remove_cgroups(host.environment()["MESOLITH_CGROUPS_ROOT"])
        for directory in self.runtime_dirs:
            unmount_secrets(directory)
            shutil.rmtree(directory, ignore_errors=True)

    def __iter__(self) -> Iterator[Host]:
        return iter(self.all)

    def shareable(self) -> Path:
        """Returns a directory that `namespace share` can grant for writing, because only root can enter its parent."""
        (self.directory / "closed").mkdir(mode=0o700, exist_ok=True)
        (path := self.directory / "closed/shared").mkdir(exist_ok=True)
        return path

    def masters(self) -> list[Host]:
        """Returns the masters' hosts that were not stopped."""
        return [it for it in self.all if it.process and it.administrator[0].exists()]

    def administrator(self) -> dict[str, str]:
        """Returns the environment in which commands use the administrator's certificate."""
        masters = self.masters()
        certificate, ca = str(masters[0].administrator[0]), str(masters[0].work_dir / "node/ca.pem")
        tls = {"LIBPROCESS_SSL_CA_FILE": ca, "LIBPROCESS_SSL_CERT_FILE": certificate, "LIBPROCESS_SSL_KEY_FILE": certificate}
        addresses = ",".join(it.address for it in masters)
        return self.environment | tls | {"MESOLITH_MASTER": addresses, "XDG_CONFIG_HOME": str(self.directory / "no-config")}

    def cli(self, *words: Any, check: bool = True, **options: Any) -> Any:
        """Runs `mesolith` as the administrator, unless `env` is given. Returns its stdout, or without `check` its result."""
        options = {"capture_output": True, "text": True, "timeout": 2 * TIMEOUT} | options
        result = subprocess.run([self.mesolith, *words], check=False, env=options.pop("env", None) or self.administrator(), **options)
        assert result.returncode == 0 or not check, result
        return result.stdout if check else result

    def token(self, *flags: str, master: bool = False) -> str:
        """Creates a join token."""
        return self.cli("node", "token", "create", f"--role={'master' if master else 'agent'}", *flags).split()[2]

    def nodes(self) -> dict[str, dict]:
        return {it["name"]: it for it in json.loads(self.cli("node", "list", "--json"))["nodes"]}

    def leader(self) -> Host:
        nodes = self.nodes()
        return next(it for it in self.all if nodes.get(it.name, {}).get("quorum") == "leader")

    def quorum(self) -> dict:
        shown = self.cli("quorum", "show", "--json", check=False)
        return {} if shown.returncode else json.loads(shown.stdout)

    def lead(self, host: Host) -> None:
        if self.leader() is not host:
            members = wait("the quorum", self.quorum)["members"]
            self.cli("quorum", "transfer", next(str(member["node"]) for member in members if member["address"] == host.address))
        wait(f"{host.name} to lead", lambda: self.leader() is host)

    def context(self, certificate: tuple[Path, Path] | None = None) -> ssl.SSLContext:
        """Returns a TLS client configuration that trusts the cluster."""
        context = ssl.create_default_context(cafile=self.masters()[0].work_dir / "node/ca.pem")
        if certificate:
            context.load_cert_chain(*certificate)
        return context

    def request(self, method: str, path: str, body: Any = None, *, address: str | None = None, token: str | None = None,
                certificate: tuple[Path, Path] | None = None, anonymous: bool = False, headers: dict | None = None) -> tuple[int, str]:
        """Sends a request, by default to a master as the administrator, and follows a redirect. Returns status and body."""
        if not (token or certificate or anonymous):
            certificate = self.masters()[0].administrator
        defaults = {"Content-Type": "application/json", "User-Agent": "mesolith-tests"}
        headers = defaults | ({"Authorization": f"Bearer {token}"} if token else {}) | (headers or {})
        body = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        address = address or self.masters()[0].address
        for _ in range(2):
            with contextlib.closing(http.client.HTTPSConnection(address, timeout=TIMEOUT, context=self.context(certificate))) as connection:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                text = response.read().decode(errors="replace")
            if response.status != 307:
                break
            address = urllib.parse.urlsplit(response.getheader("Location")).netloc
        return response.status, text
