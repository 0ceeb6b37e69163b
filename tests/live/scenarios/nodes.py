"""A cluster made by `init` and `join`: tokens, identities, renewal, CA rotation, a lost master and removed nodes."""

import contextlib
import hashlib
import http.client
import json
import random
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable

from daemons import TIMEOUT, require, wait
from docker_run.images import save_all
from managed import Host, Hosts

TOOLS = {"busybox": "busybox-static", "faketime": "faketime"}
SERVER = "mkdir -p /www && echo alive > /www/index.html && exec httpd -f -p $PORT0 -h /www"


def require_tools() -> None:
    require(**TOOLS)


def run(mesolith: str, _: random.Random) -> None:
    require_tools()
    with Hosts(mesolith, 4) as hosts:
        first, second, third, agent = hosts
        save_all(hosts.registry)
        for_agents, for_masters = first.init("--certificate-lifetime=16secs")
        check_bad_input(hosts, agent, for_agents)
        # This agent registers while there is only one master.
        agent.join(for_agents)
        service = Service(hosts, agent)
        issued = agent.certificate[0].read_text()
        grow([second, third], for_masters)
        check_reruns(hosts, for_agents)
        check_identities(hosts, agent)
        wait("a renewal", lambda: agent.certificate[0].read_text() != issued)
        check_rotation(hosts, agent)
        service.check()

        assert hosts.leader() is first
        first.stop(signal.SIGKILL)
        wait("the agent to find the next leader", lambda: hosts.nodes()[agent.name]["agent"])
        service.check()
        check_removals(hosts, first, agent, service)


def grow(masters: list[Host], token: str) -> None:
    for host in masters:
        host.join(token, detach=True)
    for host in masters:
        host.wait_ready()


class Service:
    """A web server in an image, which must never be restarted."""

    def __init__(self, hosts: Hosts, host: Host) -> None:
        self.hosts = hosts
        placement = f"--constraint=hostname:IS:{host.name}"
        self.as_user("service", "run", "web", "--image=plain", "--network=host", "--mem=32", placement, "--", SERVER)
        [self.task] = self.tasks()
        [instance] = json.loads(self.as_user("service", "show", "web", "--json"))["instances"]
        self.url = f"http://{host.ip}:{instance['ports'][0]}/"
        wait("the service", self.responds)

    def as_user(self, *words: str) -> str:
        """Runs a command with nothing but the login that `init` has saved."""
        return self.hosts.cli(*words, env=self.hosts.environment)

    def tasks(self) -> list[str]:
        return [it["task_id"] for it in json.loads(self.as_user("task", "list", "--json"))]

    def responds(self) -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(self.url, timeout=TIMEOUT) as response:
            return response.read() == b"alive\n"
        return False

    def check(self) -> None:
        assert self.responds() and self.tasks() == [self.task]


def check_bad_input(hosts: Hosts, host: Host, token: str) -> None:
    expired, revoked = hosts.token("--ttl=1ms"), hosts.token()
    hosts.cli("node", "token", "revoke", revoked.split(".")[2])
    parts = token.split(".")
    foreign = ".".join([*parts[:4], "0" * 64, parts[5]])
    foreign += "." + hashlib.sha256(foreign.encode()).hexdigest()[:6]
    for prefix, words, cause, remedy in (
        ([], [expired], "token expired", "node token create"),
        ([], [revoked], "was revoked", "node token create"),
        ([], [foreign], "does not match the token", "node token create"),
        ([], [token[:-9]], "incomplete or malformed", "copy all of it"),
        (["faketime", "-f", "-2d"], [token], "seconds behind", "synchronize the clocks"),
        ([], [token, "--alt-name=10.77.0.1"], "belongs to node 'host1'", "choose another"),
        ([], [token, "--agent-flag=--no-such-flag"], "invalid --agent-flag", "no-such-flag"),
    ):
        result = host.run(*prefix, *host.command("join", "--foreground", *words), check=False)
        assert result.returncode == 1 and cause in result.stderr and remedy in result.stderr, result
        assert not host.work_dir.exists()
    assert list(hosts.nodes()) == ["host1"]


def check_reruns(hosts: Hosts, token: str) -> None:
    first, *_, agent = hosts

    def state() -> list:
        files = [(host.work_dir / "node" / name).read_text() for host in hosts for name in ("node.key", "node.json", "ca.pem")]
        nodes = [(it["name"], it["agent"], it["quorum"]) for it in hosts.nodes().values()]
        return [files, nodes, hosts.cli("node", "token", "list"), [host.daemon("agent") for host in hosts]]

    before = state()
    assert [it[2] for it in before[1]] == ["leader", "voter", "voter", None], before[1]
    assert first.run(*first.command("init", "--foreground")).stdout == ""
    agent.run(*agent.command("join", "--foreground", token))
    assert state() == before


def check_identities(hosts: Hosts, agent: Host) -> None:
    first, second, *_ = hosts
    forged = {"mesolith-peer": "user admin", "Via": "1.1 mesolith"}
    # The second master is a follower, and forwards this route to the leader with its own certificate.
    for master in (first, second):
        path = "/api/workloads/services"
        assert hosts.request("GET", path, address=master.address)[0] == 200
        assert hosts.request("GET", path, address=master.address, anonymous=True)[0] == 401
        assert hosts.request("GET", path, address=master.address, anonymous=True, headers={"mesolith-peer": "user admin"})[0] == 401
        assert hosts.request("GET", path, address=master.address, certificate=agent.certificate, headers=forged)[0] == 401
    reads = [("GET", path) for path in ("/state", "/nodes", "/backup")]
    for method, path in (*reads, ("POST", "/nodes/tokens"), ("POST", "/api/v1/scheduler")):
        assert hosts.request(method, path, certificate=agent.certificate)[0] == 401, path
    for certificate, status in ((agent.certificate, "16"), (first.administrator, "16"), (None, "16")):
        with contextlib.closing(http.client.HTTPSConnection(first.address, context=hosts.context(certificate))) as connection:
            connection.request("POST", "/mesolith.quorum.Quorum/Ask", bytes(5), {"Content-Type": "application/grpc"})
            assert connection.getresponse().getheader("grpc-status") == status
    for options, status in (
        ({"anonymous": True}, 401),
        ({"certificate": agent.certificate}, 401),
        ({"certificate": second.certificate}, 200),
        ({"certificate": second.administrator}, 200),
    ):
        assert hosts.request("GET", "/state", address=f"{first.ip}:5051", **options)[0] == status, options

    # The agent's certificate cannot register under another node's name or address.
    for name, address, cause in ((first.name, agent.ip, "cannot register the agent of host"), (agent.name, first.ip, "cannot register at")):
        flags = [f"--master={first.address}", f"--node-dir={agent.work_dir}/node", f"--hostname={name}", f"--advertise-ip={address}"]
        flags += [f"--work-dir={hosts.directory}/as-{name}", "--port=5061", "--isolation=posix/cpu,posix/mem"]
        command = [*agent.enter, hosts.mesolith, "agent", *flags]
        with subprocess.Popen(command, env=agent.environment(), stderr=subprocess.DEVNULL) as process:
            try:
                wait("the rejection", lambda cause=cause: cause in first.log())
            finally:
                process.terminate()
    assert len(json.loads(hosts.cli("agent", "list", "--json"))) == 4


def check_rotation(hosts: Hosts, agent: Host) -> None:
    old = hosts.directory / "old-admin.pem"
    shutil.copy(hosts.masters()[0].administrator[0], old)
    assert hosts.request("GET", "/nodes", certificate=(old, old))[0] == 200
    rotate(hosts, agent)
    assert hosts.request("GET", "/nodes", certificate=(old, old))[0] == 401
    assert json.loads(hosts.cli("node", "token", "list", "--json")) == []


def rotate(hosts: Hosts, agent: Host) -> None:
    before = (agent.work_dir / "node/ca.pem").read_text()
    result = hosts.cli("node", "rotate-ca", env=hosts.environment, check=False)
    assert result.returncode == 0 and "no longer trusted" in result.stderr, result
    wait("the old CA to be dropped", lambda: not any(before in (it.work_dir / "node/ca.pem").read_text() for it in hosts))


def check_removals(hosts: Hosts, master: Host, agent: Host, service: Service) -> None:
    result = hosts.cli("node", "remove", agent.name, check=False)
    assert result.returncode == 1 and "has 1 tasks" in result.stderr, result
    service.as_user("node", "remove", master.name)
    assert len(json.loads(hosts.cli("quorum", "show", "--json"))["members"]) == 2
    # The removed master's copy of the CA is worthless.
    assert hosts.request("GET", "/nodes", certificate=master.administrator)[0] == 401
    service.check()
    service.as_user("node", "remove", agent.name, "--force")
    wait("the task to be killed", lambda: not service.responds())
    for host in (master, agent):
        status, text = hosts.request("POST", "/enroll/renew", {}, certificate=host.certificate)
        assert status == 403 and "it was removed" in text, text
    assert list(hosts.nodes()) == ["host2", "host3"]
    agent.stop()
    # Not even a new agent id gets it back in.
    shutil.rmtree(agent.work_dir / "agent")
    for mode in ("--foreground", "--no-start"):
        result = agent.run(*agent.command("join", mode), check=False)
        assert result.returncode == 1 and "it was removed" in result.stderr, result


def run_recovery(mesolith: str, _: random.Random) -> None:
    """A cluster returns after all certificates have expired, and after its only master is restored from an older backup."""
    require_tools()
    with Hosts(mesolith, 2) as hosts:
        master, agent = hosts
        backup, keys, journal = hosts.directory / "backup", hosts.directory / "keys", master.work_dir / "master"
        save_all(hosts.registry)
        master.init("--certificate-lifetime=10secs")
        hosts.cli("backup", "create", backup)
        hosts.cli("secret", "key", "export", keys, f"--work-dir={master.work_dir}")
        agent.join(hosts.token())
        service = Service(hosts, agent)
        for host in hosts:
            host.stop()
        time.sleep(11)
        for host in hosts:
            host.start()
        service.check()

        hosts.cli("node", "rotate-ca", "--certificate-lifetime=1hrs", env=hosts.environment)
        wait("the new CA", lambda: all(it["ca_generation"] == 2 for it in hosts.nodes().values()))
        master.stop()
        shutil.rmtree(journal)
        result = master.run(*master.command("init", "--foreground"), check=False)
        assert result.returncode == 1 and "journal is missing" in result.stderr, result
        restore = ["backup", "restore", backup, f"--work-dir={journal}", f"--address={master.address}", f"--keys={keys}"]
        master.run(mesolith, *restore)
        master.start()
        # The backup has neither this node nor this CA.
        wait("the agent", lambda: hosts.nodes().get(agent.name, {}).get("agent"))
        assert {it["ca_generation"] for it in hosts.nodes().values()} == {2} and service.responds()


def run_hour(mesolith: str, _: random.Random) -> None:
    """With ten-minute certificates, a service and a login work for an hour that has a leader kill and a CA rotation."""
    require_tools()
    with Hosts(mesolith, 4) as hosts:
        first, second, third, agent = hosts
        save_all(hosts.registry)
        for_agents, for_masters = first.init("--certificate-lifetime=10mins")
        agent.join(for_agents)
        grow([second, third], for_masters)
        service, began, checks = Service(hosts, agent), time.monotonic(), 0
        certificates = {host.name: set() for host in hosts}
        events: list[tuple[int, str, Callable[[], None]]] = [
            (17, "killed the leader", lambda: hosts.leader().kill_master()),
            (33, "rotated the CA", lambda: rotate(hosts, agent)),
        ]
        while (minutes := (time.monotonic() - began) / 60) < 60:
            if events and minutes >= events[0][0]:
                _, text, act = events.pop(0)
                act()
                print(f"  {minutes:.1f} min: {text}", flush=True)
            service.check()
            # This also goes through the leader to the agent.
            service.as_user("service", "exec", "web", "--", "true")
            for host in hosts:
                certificates[host.name].add(host.certificate[0].read_text())
            checks += 1
            if checks % 30 == 0:
                print(f"  {minutes:.1f} min: {checks} checks passed", flush=True)
            time.sleep(10)
        counts = {name: len(it) for name, it in certificates.items()}
        print(f"  {checks} checks passed; certificates of each node: {counts}", flush=True)
        assert min(counts.values()) >= 10 and all(it["agent"] for it in hosts.nodes().values())
