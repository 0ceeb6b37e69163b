"""Two teams run frameworks beside their services, and neither reaches the other."""

import json
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from daemons import wait
from tenants import framework_slots, framework_views, samples
from tenants.framework import PATH, Framework, Message, scalar, task
from tenants.site import Caller, Site, site_of, template

from scenarios.team_batch import save_python_image

SERVE = "hostname >/tmp/index.html; exec httpd -f -p 80 -h /tmp"
# These schedulers keep their offers, so each must leave resources to the others.
LIMIT = "cpus:2;mem:1024;disk:256"
PASSWORD = {"type": "REFERENCE", "reference": {"name": "zebra/password"}}


def reaches(*hosts: str) -> str:
    return " && ".join(f"wget -q -O- http://{host}/" for host in hosts)


def is_refused(*hosts: str) -> str:
    return " && ".join(f"wget -O- http://{host}/ 2>&1 | grep refused" for host in hosts)


def subscriptions(site: Site) -> None:
    for caller, role in ((site.vic, "zebra"), (site.guest, "*"), (site.bob, "zebra"), (site.ann, "zebra/x"), (site.ann, "other")):
        call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"name": "a", "user": "root", "role": role}}}
        assert caller.send("POST", PATH, call, is_endless=True)[0] == 403, (caller.name, role)


def foreign_calls(site: Site, zebra: Framework, blog: Framework) -> None:
    """Sends every call with the right ids as another team, and with another team's ids as one's own framework."""
    for kind, body in samples.SCHEDULER_CALLS.items():
        for caller in (site.bob, site.vic) if kind != "SUBSCRIBE" else ():
            message = json.loads(body.replace("$framework", zebra.id["value"])) if body else None
            assert zebra.send(kind, message, caller)[0] == 403, (kind, caller.name)
    call = {"type": "SUBSCRIBE", "framework_id": zebra.id, "subscribe": {"framework_info": {"name": "a", "user": "", "id": zebra.id}}}
    assert "has been removed" in site.bob.send("POST", PATH, call)[1]
    assert blog.send("KILL", {"task_id": {"value": "server"}})[0] == 202
    offer = zebra.offer()
    launch = {"type": "LAUNCH", "launch": {"task_infos": [task("thief", "true", agent_id=offer["agent_id"])]}}
    blog.send("ACCEPT", {"offer_ids": [offer["id"]], "operations": [launch]})
    blog.reach("thief", "TASK_LOST")
    zebra.reach("server", "TASK_RUNNING")


def containers(site: Site, zebra: Framework, blog: Framework, services: dict[str, str]) -> None:
    site.ann.workloads("PUT", "secrets/zebra/password", "sesame")
    site.ann.run("image", "push", site.hosts.registry / "plain.tar", "zebra/app:1")
    shared = site.hosts.shareable()
    site.admin.run("namespace", "share", "zebra", shared)
    info = task("server", SERVE, "mesolith.internal/zebra/app:1")
    info["container"]["volumes"] = [{"container_path": "/shared", "host_path": str(shared), "mode": "RW"}]
    zebra.launch(info)
    server = zebra.address("server")
    assert "kill those first" in site.admin.run("namespace", "unshare", "zebra", shared, status=1).stderr
    ready = f"until {reaches(server)} >/tmp/name; do sleep 0.2; done"
    confined = "grep 'Seccomp:.2' /proc/self/status && test $WORD = sesame && grep sesame /run/word"
    client = task("client", f"{ready} && {reaches('web', '$(cat /tmp/name)')} && {is_refused(services['blog'])} && {confined}")
    client["command"]["environment"] = {"variables": [{"name": "WORD", "type": "SECRET", "secret": PASSWORD}]}
    client["container"]["volumes"] = [{"container_path": "/run/word", "mode": "RO", "source": {"type": "SECRET", "secret": PASSWORD}}]
    zebra.launch(client, task("bare", "true", container={"type": "MESOS"}))
    spy = task("spy", "true", "mesolith.internal/zebra/app:1")
    blog.launch(task("stranger", f"{reaches('web')} && {is_refused(server, services['zebra'])}"), spy)
    zebra.reach("client", "TASK_FINISHED")
    blog.reach("stranger", "TASK_FINISHED")
    assert "container.image: it runs on the host filesystem; give it an image" in zebra.reach("bare", "TASK_ERROR")["message"]
    assert "give it an image" in site.vic.run("why", "zebra/batch").stdout
    assert "push it there" in blog.reach("spy", "TASK_ERROR")["message"]
    site.ann.run("service", "exec", "zebra/web", "wget", "-O-", f"http://{server}/")


def group(zebra: Framework) -> None:
    container = {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "plain"}}}}
    commands = {"first": "sleep 1000 | nc -l -p 80", "second": f"{reaches('web')} && grep 'Seccomp:.2' /proc/self/status"}
    tasks = [task(name, command, container=container, agent_id=zebra.offer()["agent_id"]) for name, command in commands.items()]
    resources = [scalar("cpus", 0.1), scalar("mem", 32), scalar("disk", 1)]
    executor = {"type": "DEFAULT", "executor_id": {"value": "pod"}, "framework_id": zebra.id, "resources": resources}
    zebra.accept({"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": tasks}}})
    zebra.reach("second", "TASK_FINISHED")


def executor(site: Site, zebra: Framework) -> None:
    """Runs an executor on the host's Python, which reports what its socket answers to an operator call."""
    save_python_image(site.hosts.registry, Path("/usr/bin"))
    command = {"shell": False, "value": "python3", "arguments": ["-c", (Path(__file__).parents[1] / "tenants/executor.py").read_text()]}
    command["environment"] = {"variables": [{"name": "WORD", "type": "SECRET", "secret": PASSWORD}]}
    own = task("custom", "", "python")
    info = {"executor_id": {"value": "own"}, "command": command, "container": own["container"], "resources": own["resources"]}
    for name in ("custom", "again"):
        zebra.launch({"name": name, "task_id": {"value": name}, "resources": own["resources"], "executor": info})
        status = zebra.reach(name, "TASK_FINISHED")
        assert status["message"] == "sesame 403 403", status
        assert zebra.address_in(status).startswith("10."), status


def with_volume(name: str, command: str, volume: Message) -> Message:
    info = task(name, command)
    info["resources"].append(volume)
    info["container"]["volumes"] = [{"container_path": "/data", "host_path": "data", "mode": "RW"}]
    return info


def await_volume(zebra: Framework) -> None:
    wait("the volume's offer", lambda: '"rows"' in json.dumps(zebra.offers))


def volume(site: Site, zebra: Framework) -> Message:
    disk = scalar("disk", 8, role="zebra", reservation={})
    created = disk | {"disk": {"persistence": {"id": "rows"}, "volume": {"container_path": "data", "mode": "RW"}}}
    before = {"type": "RESERVE", "reserve": {"resources": [disk]}}, {"type": "CREATE", "create": {"volumes": [created]}}
    zebra.launch(with_volume("writer", "echo one >/data/rows", created), before=before)
    zebra.reach("writer", "TASK_FINISHED")
    await_volume(zebra)
    offered = [it for offer in zebra.offers for it in offer["resources"]]
    # The service `zebra/web` has reserved the others in the same role, and the quota is 2 CPUs.
    assert [it["disk"]["persistence"]["id"] for it in offered if "reservation" in it] == ["rows"], offered
    assert sum(it["scalar"]["value"] for it in offered if it["name"] == "cpus") <= 2, offered
    assert "zebra:rows" in site.ann.run("backup", "status", "zebra", "--json").stdout
    assert "zebra" not in site.bob.run("backup", "status", "--json").stdout
    return created


def host_user(site: Site, services: dict[str, str]) -> None:
    """Checks that an administrator's framework for an unprivileged user does not reach a team's service from the host network."""
    token = json.loads(site.admin.run("framework", "create", "plain", "--user", "nobody").stdout)["secret"]
    outside = Framework(Caller(site, "plain", token), "plain", role="plain", user="nobody")
    info = task("outside", f"for i in 1 2 3 4 5 6 7 8 9; do busybox {is_refused(services['zebra'])} && exit; sleep 1; done; false")
    del info["container"]
    outside.launch(info)
    outside.reach("outside", "TASK_FINISHED")
    framework_views.check_credential(outside.caller, "outside", "refused")


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, hosts=1) as site:
        site.admin.run("role", "set", "zebra", "--limit", LIMIT)
        site.admin.run("role", "set", "blog", "--limit", LIMIT)
        for caller, name in ((site.ann, "zebra"), (site.bob, "blog")):
            web = template(SERVE) | {"volumes": [{"name": "data", "size": 8}]}
            caller.workloads("PUT", "services", {"services": [{"id": f"{name}/web", "template": web}]})
        services = {}
        for name in ("zebra", "blog"):
            site.healthy(f"{name}/web")
            services[name] = site.admin.run("service", "exec", f"{name}/web", "hostname", "-i").stdout.strip()
        subscriptions(site)
        zebra, blog = Framework(site.ann, "batch"), Framework(site.bob, "batch", role="blog")
        framework_views.start(zebra, blog)
        framework_views.check_members(site, zebra)
        framework_views.check_strangers(site, zebra)
        containers(site, zebra, blog, services)
        foreign_calls(site, zebra, blog)
        group(zebra)
        framework_slots.check(site, zebra)
        volume(site, zebra)
        host_user(site, services)
        framework_views.check_end(site, zebra, blog)
        site.admin.run("namespace", "grant", "zebra", "viewer", "ann")
        wait("the end of the demoted member's stream", lambda: zebra.has_ended)
        assert zebra.send("TEARDOWN")[0] == 403
        site.admin.run("namespace", "grant", "zebra", "operator", "vic")
        successor = Framework(site.vic, "batch", id=zebra.id)
        successor.send("KILL", {"task_id": {"value": "server"}})
        successor.reach("server", "TASK_KILLED")


def restore(site: Site, zebra: Framework, name: str, created: Message) -> None:
    """A restore kills only the task on its volume, and lets no other take its place."""
    disk = scalar("disk", 4, role="zebra", reservation={})
    other = disk | {"disk": created["disk"] | {"persistence": {"id": "other"}}}
    before = {"type": "RESERVE", "reserve": {"resources": [disk]}}, {"type": "CREATE", "create": {"volumes": [other]}}
    await_volume(zebra)
    user = with_volume("user", "trap '' TERM; sleep 1000", created) | {"kill_policy": {"grace_period": {"nanoseconds": 8 * 10**9}}}
    zebra.launch(user, with_volume("bystander", "exec sleep 1000", other), before=before)
    for running in ("user", "bystander"):
        zebra.reach(running, "TASK_RUNNING")
    restoring = ThreadPoolExecutor(1).submit(site.ann.run, "backup", "restore-volume", name)
    wait("the restore's wait", lambda: '"stopping"' in site.ann.run("backup", "status", "zebra", "--json").stdout)
    zebra.launch(with_volume("successor", "true", created))
    assert "'rows' is being restored" in zebra.reach("successor", "TASK_ERROR")["message"]
    assert f"any task on volume {name} is killed" in restoring.result().stderr
    zebra.reach("user", "TASK_KILLED")
    assert zebra.updates["bystander"]["state"] == "TASK_RUNNING"


def release(site: Site, zebra: Framework) -> None:
    """Only the team's operators release what a removed framework has left, and nothing of a service."""
    agent = zebra.offer()["agent_id"]["value"]
    zebra.send("KILL", {"task_id": {"value": "bystander"}})
    zebra.reach("bystander", "TASK_KILLED")
    site.ann.run("framework", "teardown", "zebra/batch")
    for volume_id in ("rows", "other"):
        for caller in (site.bob, site.vic):
            caller.run("volume", "destroy", agent, volume_id, status=1)
        site.ann.run("volume", "destroy", agent, volume_id)
    site.vic.run("unreserve", agent, "disk:12", "--role=zebra", status=1)
    site.ann.run("unreserve", agent, "disk:12", "--role=zebra")
    assert "namespace:zebra@" not in json.dumps(site.admin.call("GET", "/slaves"))


def run_long(mesolith: str, rng: random.Random) -> None:
    """Runs a custom executor, and restores a framework's volume as a member."""
    with site_of(mesolith, hosts=1) as site:
        site.admin.run("role", "set", "zebra", "--limit", LIMIT)
        site.ann.workloads("PUT", "secrets/zebra/password", "sesame")
        zebra = Framework(site.ann, "batch")
        created = volume(site, zebra)
        site.admin.run("backup", "enable", site.directory / "repository")
        site.ann.run("backup", "now", "zebra")
        await_volume(zebra)
        zebra.launch(with_volume("eraser", "rm /data/rows", created))
        zebra.reach("eraser", "TASK_FINISHED")
        name = f"zebra:rows@{site.host.name}"
        for caller in (site.bob, site.vic):
            caller.run("backup", "restore-volume", name, status=1)
        restore(site, zebra, name, created)
        await_volume(zebra)
        zebra.launch(with_volume("reader", "grep one /data/rows", created))
        zebra.reach("reader", "TASK_FINISHED")
        executor(site, zebra)
        release(site, zebra)
