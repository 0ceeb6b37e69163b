"""A three-member etcd forms itself from the stable names, and keeps its keys through an update, a new address and a restore."""

import contextlib
import json
import os
import random
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest

from cluster import free_ports
from daemons import TIMEOUT, cli, get, start, wait, workspace

MEMBERS = range(3)
# The agents add these addresses, which are reserved for documentation, to the loopback interface.
RESOLVERS = [f"192.0.2.{53 + it}" for it in MEMBERS]


class Site:
    """One master, and agents with their own loopback addresses."""

    def __init__(self, mesolith: str, directory: Path) -> None:
        self.mesolith, self.directory = mesolith, directory
        self.port = free_ports(7)
        self.address, self.dns = f"127.0.0.1:{self.port}", self.port + 4
        self.client_port, self.peer_port = self.port + 5, self.port + 6
        self.addresses = [f"127.0.0.{2 + it}" for it in MEMBERS]
        self.master = self.start_master()
        self.agents = [self.start_agent(it) for it in MEMBERS]
        self.keys: dict[str, str] = {}

    def start_master(self) -> subprocess.Popen:
        return start(self.directory, self.port, self.mesolith, "master", "--ip=127.0.0.1", f"--dns-port={self.dns}", "--dns-ttl=1secs")

    def start_agent(self, number: int) -> subprocess.Popen:
        flags = [f"--master={self.address}", f"--ip={self.addresses[number]}", f"--hostname=node-{number}"]
        flags += [f"--cluster-dns=127.0.0.1:{self.dns}", f"--cluster-dns-address={RESOLVERS[number]}"]
        flags += [f"--resources=cpus:2;mem:1024;disk:1024;ports:[{self.client_port}-{self.peer_port}]"]
        return start(self.directory, self.port + 1 + number, self.mesolith, "agent", *flags)

    def run(self, noun: str, verb: str, *words: str | Path, **options: str) -> str:
        return cli(self.mesolith, noun, verb, "--master", self.address, *words, **options).stdout

    def apply(self, mem: int, size: int) -> None:
        peers = ",".join(f"m{it}=http://{it}.etcd.marathon.mesos:{self.peer_port}" for it in MEMBERS)
        name, own = "$MESOLITH_INSTANCE_INDEX.etcd.marathon.mesos", "${MESOS_AGENT_ENDPOINT%:*}"
        command = f"""exec etcd --name m$MESOLITH_INSTANCE_INDEX --data-dir data/etcd --initial-cluster {peers} \
            --listen-client-urls http://{own}:$PORT0 --advertise-client-urls http://{name}:$PORT0 \
            --listen-peer-urls http://{own}:$PORT1 --initial-advertise-peer-urls http://{name}:$PORT1"""
        # The check needs a quorum, so no member is healthy before the names of its peers resolve.
        check = {"value": f"etcdctl --endpoints {name}:{self.client_port} endpoint health"}
        definition = {
            "id": "etcd",
            "instances": len(MEMBERS),
            "cmd": command,
            "cpus": 1,
            "mem": mem,
            "portDefinitions": [{"port": self.client_port}, {"port": self.peer_port}],
            "requirePorts": True,
            "container": {"volumes": [{"containerPath": "data", "persistent": {"size": size}}]},
            "healthChecks": [
                {"protocol": "COMMAND", "command": check, "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 0}
            ],
            "mesolith": {"withdrawalSeconds": 0},
        }
        self.run("service", "apply", "-", input=json.dumps(definition))

    def instances(self) -> list[dict]:
        return sorted(json.loads(self.run("service", "show", "etcd", "--json"))["instances"], key=lambda it: it["index"])

    def tasks(self) -> list[str]:
        return [task["id"] for it in self.instances() if it["state"] == "serving" for task in it["tasks"]]

    def volumes(self) -> list[dict]:
        return json.loads(self.run("service", "volumes", "--json"))

    def etcdctl(self, address: str, *words: str) -> str:
        command = ["etcdctl", f"--endpoints={address}:{self.client_port}", *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False).stdout

    def check(self, stage: str, volumes: list[dict]) -> None:
        """Writes a key, and reads all keys from every member. The members must be on their first volumes."""
        wait(f"a write after {stage}", lambda: self.etcdctl(self.addresses[0], "put", stage, f"{len(self.keys)}") == "OK\n")
        self.keys[stage] = f"{len(self.keys)}"
        expected = [word for pair in sorted(self.keys.items()) for word in pair]
        for address in self.addresses:
            wait(f"the keys on {address} after {stage}", lambda at=address: self.etcdctl(at, "get", "--prefix", "").split() == expected)
        wait("three serving members", lambda: len(self.tasks()) == len(MEMBERS))
        now = [(it["index"], it["persistenceId"], it["state"]) for it in self.volumes()]
        assert now == [(index, it["persistenceId"], "in-use") for index, it in enumerate(volumes)], now


def run(mesolith: str, rng: random.Random) -> None:
    if not (shutil.which("etcd") and shutil.which("etcdctl")):
        raise SkipTest("etcd is not installed")
    if os.geteuid() != 0:
        raise SkipTest("--cluster-dns requires root")
    with contextlib.ExitStack() as cleanup, workspace(mesolith) as directory:
        for address in RESOLVERS:
            cleanup.callback(subprocess.run, ["ip", "address", "delete", f"{address}/32", "dev", "lo"], capture_output=True, check=False)
        site = Site(mesolith, directory)
        wait("the agents", lambda: len(json.loads(get(site.port, "/slaves"))["slaves"]) == len(MEMBERS))
        site.apply(mem=256, size=200)
        volumes = site.volumes()
        site.check("formation", volumes)
        site.run("backup", "create", directory / "backup")

        site.apply(mem=384, size=300)
        site.check("update", volumes)
        assert [it["size"] for it in site.volumes()] == [300] * len(MEMBERS)

        change_address(site, rng.choice(MEMBERS))
        site.check("address", volumes)

        tasks = site.tasks()
        restore(site, directory / "backup")
        wait("the adoption of the members", lambda: site.tasks() == tasks)
        site.check("restore", volumes)

        site.run("service", "remove", "etcd")
        assert "/etcd" in site.run("service", "list") and [it["state"] for it in site.volumes()] == ["retained"] * len(MEMBERS)
        site.apply(mem=256, size=300)
        site.check("removal", volumes)


def change_address(site: Site, number: int) -> None:
    """The master dismisses the agent, which kills its tasks and exits. It then registers under a new id."""
    site.agents[number].kill()
    site.agents[number].wait()
    # Without a reboot, an agent accepts another address only once this file is removed.
    (site.directory / f"{site.port + 1 + number}/meta/address").unlink()
    site.addresses[number] = "127.0.0.9"
    site.start_agent(number).wait(TIMEOUT)
    site.agents[number] = site.start_agent(number)


def restore(site: Site, backup: Path) -> None:
    site.master.kill()
    site.master.wait()
    work_dir = site.directory / str(site.port)
    shutil.rmtree(work_dir)
    cli(site.mesolith, "backup", "restore", backup, "--work-dir", work_dir, "--address", site.address)
    site.master = site.start_master()
    wait("the restored master", lambda: get(site.port, "/slaves"))
