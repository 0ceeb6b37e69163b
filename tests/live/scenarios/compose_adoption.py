"""An agent keeps the anonymous volume of a running container whose service begins to keep its containers."""

import contextlib
import io
import json
import os
import random
import subprocess
import tarfile
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

from daemons import require, wait
from docker_run.images import add, build_layer, save
from managed import Host, Hosts

from scenarios.compose import TOOLS, Project
from scenarios.compose_containers import IMAGE, cut_power, owners, shell

COMMAND = ["sh", "-c", "trap 'exit 1' USR1 TERM; while :; do sleep 1000 & wait; done"]
# Each service is named after the way in which its first container ends.
SERVICES = ["crash", "update", "power"]
WRITE = "cd /data; rm stale; head -c 300000 /dev/urandom >rows; ln rows link; mkfifo pipe; touch .wh.seed; ln -s /etc/passwd away"
WRITE += "; touch /layer/mark"
READ = "cd /data; stat -c '%N %F %a %u %h %Y' * .wh.seed; md5sum rows seed"


def layer() -> bytes:
    output = io.BytesIO(build_layer())
    with tarfile.open(fileobj=output, mode="a") as tar:
        add(tar, "data", type=tarfile.DIRTYPE, mode=0o777)
        add(tar, "layer", type=tarfile.DIRTYPE, mode=0o777)
        add(tar, "data/seed", b"seed\n")
        add(tar, "data/stale", b"stale\n")
    return output.getvalue()


@contextlib.contextmanager
def own_filesystem(directory: Path) -> Iterator[None]:
    directory.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def deploy(project: Project, definitions: dict[str, dict]) -> None:
    status, body = project.hosts.request("PUT", "/api/workloads/groups/shop", {"services": list(definitions.values())})
    assert status == 200, body


def wait_for_successor(project: Project, service: str, before: set[str]) -> None:
    wait(f"{service} to start", lambda: (now := project.instances(service)) and not now & before and project.ps()[service] == "healthy")


def exports(hosts: Hosts) -> list[tuple[int, str]]:
    def export(volume: dict) -> tuple[int, str]:
        query = urllib.parse.urlencode({"role": volume["role"], "id": volume["persistenceId"], "live": "true"})
        return hosts.request("GET", f"/api/volumes/{volume['agentId']}/export?{query}")

    return [export(it) for it in json.loads(hosts.request("GET", "/api/workloads/volumes")[1])["volumes"]]


def adopt(project: Project, user: str) -> dict[str, dict]:
    """Starts apps of Marathon's API, whose containers are not kept, and then requests that they are. Returns the definitions."""
    project.write({"compose.yaml": json.dumps({"services": {name: {"image": "stateful"} for name in SERVICES}})})
    app = {"args": COMMAND, "user": user, "cpus": 0.01, "mem": 32, "portDefinitions": [], "mesolith": {"withdrawalSeconds": 0}}
    app |= {"container": {"type": "DOCKER", "docker": {"image": "stateful"}}}
    status, body = project.hosts.request("PUT", "/v2/groups/shop", {"apps": [app | {"id": name} for name in SERVICES]})
    assert status < 300, body
    specs = {it: json.loads(project.hosts.request("GET", f"/api/workloads/services/shop/{it}")[1])["spec"] for it in SERVICES}
    for name in SERVICES:
        wait_for_successor(project, name, set())
    before = list(map(project.instances, SERVICES))
    shell(project, "crash", WRITE)
    specs = {name: it | {"lifecycle": {"keepsContainers": True}} for name, it in specs.items()}
    deploy(project, specs)
    wait("the adoption", lambda: owners(project) == ["crash-1"] and len(list(project.hosts.directory.glob("*/agent/replicas/*"))) == 3)
    for name in SERVICES[1:]:
        shell(project, name, WRITE)
    wait("the later writes", lambda: len(owners(project)) == 3)
    assert before == list(map(project.instances, SERVICES))
    return specs


def lose_power(host: Host) -> None:
    cut_power(host.hosts)
    host.assign_boot_id()
    host.start()


def crash_without_space(project: Project, volumes: Path) -> None:
    disk = os.statvfs(volumes)
    subprocess.run(["mount", "-o", "remount,size=100k", volumes], check=True)
    project.run("compose", "kill", "-s", "USR1", "crash")
    wait("the error", lambda: "cannot copy the earlier container's volumes" in project.run("service", "show", "shop/crash").stdout)
    subprocess.run(["mount", "-o", f"remount,size={disk.f_blocks * disk.f_frsize}", volumes], check=True)


def check(mesolith: str, *flags: str, user: str = "root", mounted: str = "") -> None:
    with Hosts(mesolith, 1) as hosts, contextlib.ExitStack() as stack:
        hosts.registry.mkdir()
        save(hosts.registry, "stateful", IMAGE, layer())
        [host] = hosts
        host.init(*(f"--agent-flag={it}" for it in flags))
        if mounted:
            stack.enter_context(own_filesystem(host.work_dir / "agent" / mounted))
        project = Project(hosts, hosts.directory / "shop")
        specs = adopt(project, user)
        expected, before = {it: shell(project, it, READ) for it in SERVICES}, {it: project.instances(it) for it in SERVICES}
        if flags or mounted:
            wait("the rejections", lambda: all(status != 200 and "restart its service" in text for status, text in exports(hosts)))
        if mounted == "volumes":
            crash_without_space(project, host.work_dir / "agent/volumes")
        else:
            project.run("compose", "kill", "-s", "USR1", "crash")
        specs["update"]["template"]["containers"][0]["environment"] = {"RELEASE": "2"}
        deploy(project, specs)
        for name in SERVICES:
            if name == "power":
                lose_power(host)
            wait_for_successor(project, name, before[name])
            assert (found := shell(project, name, READ)) == expected[name], (name, found, expected[name])
            assert shell(project, name, "ls /layer") == ("" if name == "update" else "mark")
        assert [status == 200 and "data/rows" in text for status, text in exports(hosts)] == [True] * 3
        project.run("compose", "down")
        wait("the containers to be deleted", lambda: not list(host.work_dir.glob("agent/replicas/*")))
        assert not list(host.work_dir.glob("agent/run/replica-*"))


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    check(mesolith, "--docker-user=task", user="nobody")
    check(mesolith, "--image-provisioner-backend=copy")
    check(mesolith, mounted="run")
    check(mesolith, mounted="volumes")
    check(mesolith)
