"""Members of a namespace log in, and use logs, exec, port-forward and volumes without a route to the agents."""

import contextlib
import json
import random
import re
import signal
import socket
import subprocess
import threading
from typing import Any

from daemons import TIMEOUT, wait
from docker_run.images import save_all
from managed import Host, Hosts, ip

# Echoes on port 7000, which is neither declared nor published.
SERVER = "echo started; echo own >/data/file; exec nc -ll -p 7000 -e cat"


class Person:
    """A user with a configuration directory of its own."""

    def __init__(self, hosts: Hosts, name: str) -> None:
        self.hosts = hosts
        self.environment = hosts.environment | {"XDG_CONFIG_HOME": str(hosts.directory / name)}
        created = hosts.cli("token", "create", name, check=False)
        self.token = created.stdout.strip()
        self.run(*re.search(r"logs in with: mesolith (.*)", created.stderr)[1].split(), input=self.token)

    def run(self, *words: Any, **options: Any) -> str:
        return self.hosts.cli(*words, env=self.environment, **options)

    def rejected(self, *words: Any) -> str:
        result = self.hosts.cli(*words, env=self.environment, check=False)
        assert result.returncode == 1, result
        return result.stderr

    def start(self, *words: str) -> subprocess.Popen:
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        return subprocess.Popen([self.hosts.mesolith, *words], env=self.environment, text=True, **pipes)


def echo(port: int, data: bytes) -> bytes:
    """Sends data and closes that direction, while it reads the response."""
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:

        def send() -> None:
            with contextlib.suppress(OSError):
                connection.sendall(data)
                connection.shutdown(socket.SHUT_WR)

        threading.Thread(target=send, daemon=True).start()
        return connection.makefile("rb").read()


def check_confinement(hosts: Hosts, ann: Person, viewer: Person, task: dict) -> None:
    """Neither a request nor a symlink reaches another team's task."""
    path = f"/api/tasks/{task['framework_id']}/{task['task_id']}"

    def read(person: Person, name: str, address: str | None = None) -> int:
        call = {"type": "READ_FILE", "read_file": {"path": name, "offset": 0}}
        return hosts.request("POST", f"{path}/agent", call, token=person.token, address=address)[0]

    assert [read(viewer, "stdout", it.address) for it in hosts] == [200] * 3
    assert read(ann, "../latest/stdout") == 400
    foreign = next(hosts.directory.glob("host*/agent/slaves/*/frameworks/*/executors/bank*/runs/latest/stdout"))
    ann.run("service", "exec", "shop/db", f"ln -s {foreign.resolve()} $MESOS_SANDBOX/link; ln -s stdout $MESOS_SANDBOX/own")
    assert [read(ann, "link"), read(ann, "own")] == [404, 200]
    launch = {"type": "LAUNCH_CONTAINER", "launch_container": {"container_id": {"value": "x"}, "command": {"value": "true"}}}
    assert hosts.request("POST", f"{path}/agent", launch, token=ann.token)[0] == 400
    other = next(it for it in json.loads(hosts.cli("task", "list", "--json")) if it["task_id"].startswith("bank"))
    assert hosts.request("GET", f"/api/tasks/{other['framework_id']}/{other['task_id']}", token=ann.token)[0] == 404
    for words in (["service", "exec", "shop/db", "true"], ["port-forward", "shop/db", ":7000"]):
        assert "viewer" in viewer.rejected(*words)
    assert "Only an operator" in viewer.rejected("service", "export-volume", "shop/db", hosts.directory / "no.tar", "--live")


def check_volume(hosts: Hosts, ann: Person) -> None:
    archive = hosts.directory / "db.tar"
    ann.run("service", "export-volume", "shop/db", archive, "--live")
    assert subprocess.check_output(["tar", "-xOf", archive, "file"], text=True) == "own\n"
    ann.run("service", "exec", "shop/db", "touch /data/later")
    ann.run("service", "scale", "shop/db", "0")
    wait("an idle volume", lambda: "idle" in ann.run("service", "volumes", "shop/db"))
    ann.run("service", "import-volume", "shop/db", archive, "--replace")
    ann.run("service", "scale", "shop/db", "1")
    assert ann.run("service", "exec", "shop/db", "test ! -e /data/later && echo restored") == "restored\n"


def check_revocation(hosts: Hosts, ann: Person, forward: subprocess.Popen, port: int) -> None:
    shell = ann.start("service", "exec", "-i", "shop/db", "echo ready; cat")
    follow = ann.start("service", "logs", "--follow", "shop/db")
    assert (shell.stdout.readline(), follow.stdout.readline()) == ("ready\n", "started\n")
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
        connection.sendall(b"a")
        assert connection.recv(1) == b"a"
        hosts.cli("token", "revoke", "--principal=ann")
        with contextlib.suppress(ConnectionResetError):
            assert connection.recv(1) == b""
    for process in (shell, follow, forward):
        assert process.wait(TIMEOUT) != 0
        assert "was revoked at" in (text := process.stderr.read()), text


def start_services(hosts: Hosts, ann: Person, host: Host) -> dict:
    flags = ["--image=plain", "--cpus=0.1", "--mem=64", f"--constraint=hostname:IS:{host.name}"]
    ann.run("service", "run", "shop/db", *flags, "--volume=data=16", "--", SERVER)
    hosts.cli("service", "run", "bank/vault", *flags, "--", "echo secret; exec sleep 1000")
    return json.loads(ann.run("task", "list", "--json"))[0]


def run(mesolith: str, rng: random.Random) -> None:
    with Hosts(mesolith, 3) as hosts:
        first, second, third = hosts
        save_all(hosts.registry)
        _, for_masters = first.init()
        ip("rule add ipproto tcp dport 5051 prohibit")
        assert socket.socket().connect_ex((first.ip, 5051)) != 0
        hosts.cli("namespace", "create", "shop", "--operator=ann", "--viewer=bob")
        ann, viewer = Person(hosts, "ann"), Person(hosts, "bob")
        assert "does not match" in viewer.rejected("login", first.ip, f"--ca-hash={'0' * 64}")
        ci = hosts.environment | {"XDG_CONFIG_HOME": "/nonexistent", "MESOLITH_MASTER": first.ip, "MESOLITH_TOKEN": ann.token}
        assert "set MESOLITH_CA" in hosts.cli("service", "list", env=ci, check=False).stderr
        hosts.cli("service", "list", env=ci | {"MESOLITH_CA": ann.run("context", "ca")})
        second.join(for_masters)
        third.join(for_masters)
        task = start_services(hosts, ann, third)

        wait("the output", lambda: viewer.run("service", "logs", "shop/db") == "started\n")
        assert ann.run("task", "exec", "-i", task["task_id"], "tr a-z A-Z", input="relayed") == "RELAYED"
        forward = ann.start("port-forward", "shop/db", ":7000")
        port, data = int(re.match(r"127.0.0.1:(\d+) -> 7000", forward.stdout.readline())[1]), rng.randbytes(2 << 20)
        assert echo(port, data) == data
        check_confinement(hosts, ann, viewer, task)
        check_volume(hosts, ann)

        # The contexts have learned of the later masters, and the forward finds another master and the new instance.
        first.stop(signal.SIGKILL)
        assert viewer.run("service", "logs", "shop/db") == "started\n"
        wait("a forwarded connection", lambda: echo(port, b"again") == b"again")
        check_revocation(hosts, ann, forward, port)
