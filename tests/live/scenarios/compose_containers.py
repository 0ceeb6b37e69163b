"""A Compose service keeps its host name, its writable layer and its anonymous volumes for as long as Docker does."""

import json
import random
import signal
import subprocess
import urllib.parse
from pathlib import Path

from cluster import descendants, is_running, kill
from daemons import require, wait
from docker_run.images import build_layer, save
from managed import Hosts, ip

from scenarios.compose import TOOLS, Project

IMAGE = {"Env": ["PATH=/bin"], "Volumes": {"/data": {}}}
FILE = """
x-common: &common
  image: stateful
  restart: always
  environment: [RELEASE]
  x-mesolith: {monitor: 0s, withdrawal: 0s}
  command:
    - sh
    - -c
    - |
      trap 'echo -n hup >>/signals' HUP; trap 'exit 1' USR1
      trap 'echo -n term >>/signals; [ -e /memory ] && cp /memory /data/dump; [ -e /slow ] && sleep 3; exit' TERM
      echo -n x >>/starts
      while :; do sleep 1000 & wait; done
services:
  blog:
    <<: *common
    volumes: ["./site:/home:ro", /home/app]
  cache:
    <<: *common
  web:
    <<: *common
    x-mesolith: {monitor: 0s, withdrawal: 0s, scratch: /data}
"""


def shell(project: Project, service: str, script: str) -> str:
    return project.run("compose", "exec", service, "sh", "-c", script).stdout.strip()


def files(project: Project, service: str) -> list[str]:
    """Returns the host name, a letter for each start of the container, and the names in the image's volume."""
    return shell(project, service, "hostname; cat /starts; echo; ls /data").split()


def owners(project: Project) -> list[str]:
    return sorted(name.rsplit("-", 1)[0] for name in project.volumes())


def replicas(project: Project) -> list[Path]:
    return list(project.hosts.directory.glob("*/agent/replicas/*"))


def wait_for_restart(project: Project, service: str, before: set[str]) -> None:
    wait(f"{service} to restart", lambda: project.instances(service) - before and set(project.ps().values()) == {"healthy"})


def check_restarts(project: Project) -> None:
    project.run("compose", "up", "-d")
    assert project.read("blog", "/home/app/seed") == "seed\n" and not project.volumes()
    names = {it: shell(project, it, "echo 1 >/data/post; hostname") for it in ("blog", "web")}
    wait("the volume", lambda: owners(project) == ["blog-1"])
    before = project.instances("web")
    project.run("compose", "kill", "-s", "HUP", "web")
    project.run("compose", "kill", "-s", "USR1")
    wait_for_restart(project, "web", before)
    assert "must be a signal" in project.run("compose", "kill", "-s", "HOP", status=1).stderr
    project.run("compose", "restart")
    project.run("compose", "stop", "-t", "5")
    assert not project.instances("blog")
    assert "data/post" in project.run("service", "export-volume", "shop", "-").stdout
    project.run("compose", "start")
    project.run("compose", "kill")
    project.run("compose", "up", "-d", "--no-recreate", RELEASE="2")
    for service, name in names.items():
        assert files(project, service) == [name, "xxxxx", "post"], files(project, service)
    assert project.read("web", "/signals") == "huptermterm"


def cut_power(hosts: Hosts) -> None:
    for host in hosts:
        host.stop(signal.SIGKILL)
    # Only the holders of the hosts' network namespaces survive.
    victims = [pid for pid in descendants() if all(host.netns != f"/proc/{pid}/ns/net" for host in hosts)]
    for pid in victims:
        kill(pid)
    wait("the containers to die", lambda: not any(map(is_running, victims)))


def check_power_loss(project: Project) -> None:
    before, (name, starts, _) = project.instances("blog"), files(project, "blog")
    cut_power(project.hosts)
    for host in project.hosts:
        host.start()
    wait_for_restart(project, "blog", before)
    assert files(project, "blog") == [name, f"{starts}x", "post"]


def check_updates(project: Project) -> None:
    name = shell(project, "blog", "echo more >>/home/app/seed; hostname")
    shell(project, "cache", "echo keys >/memory")
    project.run("compose", "up", "-d", RELEASE="2")
    assert [files(project, it)[1:] for it in ("blog", "cache", "web")] == [["x", "post"], ["x", "dump"], ["x"]]
    assert files(project, "blog")[0] != name and project.read("blog", "/home/app/seed") == "seed\nmore\n"
    assert "uses the volume" in project.run("service", "wipe", "shop", min(project.volumes()), status=1).stderr
    project.run("compose", "up", "-d", "-V", "blog", RELEASE="2")
    assert files(project, "blog")[1:] == ["x"] and owners(project) == ["blog-1", "cache-1"]
    wait("the old containers to be deleted", lambda: len(replicas(project)) == 3)


def check_killed_client(project: Project) -> None:
    """The leader destroys the volume although the client is killed while the service stops."""
    shell(project, "blog", "touch /slow")
    plan = project.run("compose", "down", "-v", "--dry-run", "blog").stdout
    assert "/shop/blog stops" in plan and "volume /shop/blog-1" in plan and "cache" not in plan, plan
    with project.start("down", "-v", "blog", stderr=subprocess.PIPE) as client:
        assert b"/shop/blog stops" in client.stderr.readline()
        client.kill()
    latest = json.loads(project.run("operation", "list", "--all", "--json").stdout)[0]
    assert "deleted the volume 'blog-1" in project.run("operation", "follow", latest["id"]).stderr


def check_removal(project: Project) -> None:
    project.write({"more.yaml": FILE + "  orphan: {<<: *common, x-mesolith: {monitor: 0s, withdrawal: 0s, scratch: /data}}\n"})
    project.run("compose", "-f", "more.yaml", "up", "-d", "orphan")
    project.run("compose", "-f", "more.yaml", "exec", "orphan", "touch", "/slow")
    project.run("service", "remove", "shop/orphan", "--detach")
    project.run("compose", "up", "-d", "--remove-orphans", "blog", RELEASE="2")
    assert "shop/orphan" not in project.run("service", "list").stdout
    shell(project, "web", "touch /slow")
    project.run("service", "remove", "shop/web", "--detach")
    assert "waiting for the removal" in project.run("compose", "down", "web").stderr
    assert "shop/web" not in project.run("service", "list").stdout
    check_killed_client(project)
    assert "`down -v` destroys it" in project.run("compose", "down").stderr
    wait("the containers to be deleted", lambda: not replicas(project) and owners(project) == ["cache-1"])
    assert "data/dump" in project.run("service", "export-volume", "shop", "-").stdout
    project.run("compose", "down", "-v")
    wait("the data to be deleted", lambda: not list(project.hosts.directory.glob("*/agent/volumes/roles/*/*")))


def check_in_use(project: Project) -> None:
    """The agent knows that a container uses the only volume, so a backup pauses it, and an export is rejected."""
    hosts = project.hosts

    def export(flags: str = "") -> int:
        [volume] = json.loads(hosts.request("GET", "/api/workloads/volumes")[1])["volumes"]
        query = urllib.parse.urlencode({"role": volume["role"], "id": volume["persistenceId"]})
        return hosts.request("GET", f"/api/volumes/{volume['agentId']}/export?{query}{flags}")[0]

    wait("the agent's volume", lambda: export("&live=true") == 200)
    assert export() == 409


def check_adoption(project: Project) -> None:
    """A running container is kept, without a restart, once its definition requests that."""
    project.run("compose", "up", "-d", "--scale", "cache=0", "cache")
    definition = json.loads(project.hosts.request("GET", "/api/workloads/services/shop/cache")[1])["spec"]
    project.run("compose", "down")
    body = {"services": [definition | {"instances": 1, "lifecycle": {}}]}
    assert project.hosts.request("PUT", "/api/workloads/groups/shop", body)[0] == 200
    wait_for_restart(project, "cache", set())
    name = shell(project, "cache", "echo 1 >/data/old; hostname")
    before = project.instances("cache")
    project.run("compose", "up", "-d", "cache")
    wait("the volume", lambda: owners(project) == ["cache-1"])
    assert project.instances("cache") == before
    check_in_use(project)
    assert "backups lack" not in project.hosts.cli("backup", "status", check=False).stderr
    shell(project, "cache", "echo 1 >/data/young")
    project.run("compose", "restart")
    assert files(project, "cache") == [name, "xx", "old", "young"]
    project.run("compose", "up", "-d", "--force-recreate", "cache")
    assert files(project, "cache")[1:] == ["x", "old", "young"]


def check_partition(project: Project) -> None:
    """The first write happens while the host is cut off. The replica waits, and one with only scratch volumes fails over."""
    first, second = project.hosts
    project.run("compose", "down", "-v")
    agent = next(it["agent_id"] for it in json.loads(project.run("agent", "list", "--json").stdout) if it["hostname"] == first.name)
    project.run("agent", "deactivate", agent)
    project.run("compose", "up", "-d", "cache", "web")
    project.run("agent", "reactivate", agent)
    [volume] = second.work_dir.glob("agent/volumes/roles/*/*/data")
    ip(f"link set {second.name} down")
    (volume / "post").touch()
    wait("the failover", lambda: project.ps("hosts")["web"] == [first.name] and project.ps()["web"] == "healthy")
    assert first.name not in project.ps("hosts")["cache"] and "up -V" in project.run("service", "show", "shop/cache").stdout
    ip(f"link set {second.name} up")
    wait("the return", lambda: project.ps()["cache"] == "healthy" and owners(project))
    assert files(project, "cache")[2:] == ["post"] and owners(project) == ["cache-1"]


def check_shutdown(project: Project) -> None:
    hook = {"command": ["sh", "-c", "sleep 1; echo -n $$A >>/signals"], "environment": ["A=hook"]}
    project.write({"hook.yaml": json.dumps({"services": {"web": {"pre_stop": [hook]}}})})
    project.run("compose", "-f", "compose.yaml", "-f", "hook.yaml", "up", "-d", "web")
    before = project.instances("web")
    # Without the master, nothing fails over.
    for host in project.hosts:
        host.stop()
        project.run("agent", "stop-containers", "--under", str(host.work_dir / "run"))
    for host in project.hosts:
        host.start()
    wait_for_restart(project, "web", before)
    assert project.read("web", "/signals") == "hookterm"


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 2) as hosts:
        hosts.registry.mkdir()
        save(hosts.registry, "stateful", IMAGE, build_layer())
        first, second = hosts
        second.join(first.init("--master-flag=--agent-ping-timeout=3secs", "--master-flag=--max-agent-ping-timeouts=3")[0])
        project = Project(hosts, hosts.directory / "shop")
        project.write({"compose.yaml": FILE})
        for check in (check_restarts, check_power_loss, check_updates, check_removal, check_adoption, check_partition, check_shutdown):
            check(project)
