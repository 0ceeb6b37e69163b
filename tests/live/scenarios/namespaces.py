"""A team uses its namespace from the command line, and root in its containers has no power over the host."""

import json
import random
from concurrent.futures import ThreadPoolExecutor

from daemons import wait
from tenants.site import Caller, Site, site_of, template

# Docker's default capabilities without NET_RAW and MKNOD.
CAPABILITIES = "00000000a00405fb"
# Reports its privileges, then prepares a directory and changes the user, as the entrypoints of database images do.
REPORT = """grep -E '^(CapBnd|Seccomp):' /proc/self/status; grep ' /proc/sys ro' /proc/self/mountinfo >/dev/null && echo read-only
for it in pid ipc net mnt; do readlink /proc/self/ns/$it; done; env | grep -i token
mkdir /db && chown app /db && su app -c 'touch /db/rows' && echo changed user as $(id -u); exec sleep 1000"""


def confinement(site: Site) -> None:
    pod = template(REPORT, "mesos", name="main") | {"pod": {"resources": {"cpus": 0.1, "mem": 32, "disk": 10}}}
    templates = {"docker": template(REPORT), "mesos": template(REPORT, "mesos"), "pod": pod}
    site.ann.workloads("PUT", "services", {"services": [{"id": f"zebra/{name}", "template": it} for name, it in templates.items()]})
    of_host = site.host.run("readlink", *(f"/proc/self/ns/{it}" for it in ("pid", "ipc", "net", "mnt"))).stdout.split()
    for name in templates:
        site.healthy(f"zebra/{name}")
        wait("the report", lambda name=name: "changed user as 0" in site.vic.run("service", "logs", f"zebra/{name}").stdout)
        report = site.vic.run("service", "logs", f"zebra/{name}").stdout
        assert all(it in report for it in (f"CapBnd:\t{CAPABILITIES}", "Seccomp:\t2", "read-only")), (name, report)
        assert not any(it in report for it in (*of_host, "TOKEN")), (name, report)
        entered = site.ann.run("service", "exec", f"zebra/{name}", "grep", "-E", "CapBnd|Seccomp:", "/proc/self/status").stdout
        assert entered.split() == ["CapBnd:", CAPABILITIES, "Seccomp:", "2"], (name, entered)
    site.vic.run("service", "exec", "zebra/docker", "true", status=1)


def links(site: Site) -> None:
    """A symlink that a task leaves in its sandbox or volume does not lead to a file of the host."""
    private = site.directory / "private"
    private.mkdir()
    (private / "file").write_text("of the host")

    def define(command: str, source: str) -> None:
        own = template(f"{command}; exec sleep 1000", mounts=[{"path": "/data", "source": {"host": source}}])
        service = {"id": "zebra/db", "template": own | {"volumes": [{"name": "data", "size": 8}]}}
        site.ann.workloads("PUT", "services", {"services": [service]})

    define(f"ln -s {private} /data/link; ln -s {private}/file $MESOS_SANDBOX/link", "data")
    site.healthy("zebra/db")
    task = next(it for it in site.ann.call("GET", "/tasks")["tasks"] if it["id"].startswith("zebra_db"))
    for path in ("link", "data/link/file"):
        query = f"framework_id={task['framework_id']}&task_id={task['id']}&path={path}&offset=0"
        assert site.ann.send("GET", f"/ui/api/files/read?{query}")[0] in (403, 404), path
    define("cat /data/file", "data/link")
    wait("the failed mount", lambda: site.ann.workloads("GET", "services/zebra/db").get("lastFailure"))
    assert "of the host" not in site.ann.run("service", "logs", "zebra/db", "--failed").stdout
    site.ann.run("service", "remove", "zebra/db", "--destroy-volumes")


def quota(site: Site) -> None:
    site.ann.run("service", "run", "zebra/large", "--image", "plain", "--cpus", "3", "--detach", "--", "sleep 1000")
    wait("the quota as the reason", lambda: "quota" in site.ann.run("service", "show", "zebra/large").stdout)
    assert json.loads(site.vic.run("namespace", "show", "zebra", "--json").stdout)["limits"] == {"cpus": 2}
    site.ann.run("role", "set", "zebra", "--no-quota", status=1)


def existing_group(site: Site) -> None:
    """A new namespace takes over a running service, and confines it once its definition is applied again."""
    command = ["service", "run", "wiki/web", "--image", "plain", "--", "exec sleep 1000"]
    site.admin.run(*command)
    assert "/wiki/web" in site.admin.run("namespace", "create", "wiki", "--operator", "bob").stderr
    assert "wiki/web" in site.bob.run("service", "list").stdout
    assert "not confined" in site.bob.run("service", "exec", "wiki/web", "true", status=1).stderr
    site.bob.run(*command)
    assert site.bob.workloads("GET", "services/wiki/web")["role"] == "wiki"
    site.bob.run("service", "exec", "wiki/web", "true")
    assert "/wiki/web" in site.admin.run("namespace", "remove", "wiki", status=1).stderr
    site.bob.run("service", "remove", "wiki")
    site.admin.run("namespace", "remove", "wiki")


def former_team(site: Site) -> None:
    """A namespace that is created again shows no task, log, definition or deployment of its predecessor, also in past states."""
    site.admin.run("namespace", "create", "lab", "--operator", "bob")
    site.bob.run("service", "run", "lab/web", "--image", "plain", "--", "echo confidential; exec sleep 1000")
    wait("the log", lambda: "confidential" in site.bob.run("service", "logs", "lab/web").stdout)
    task = next(it for it in site.bob.call("GET", "/tasks")["tasks"] if it["id"].startswith("lab_web"))
    read = f"/ui/api/files/read?framework_id={task['framework_id']}&task_id={task['id']}&path=stdout&offset=0"
    index = site.admin.call("GET", "/ui/api/summary")["index"]
    site.bob.run("service", "remove", "lab")
    paths = [read, f"{read}&at={index}", f"/api/tasks/{task['framework_id']}/{task['id']}"]
    deployment = site.bob.call("GET", "/api/workloads/deployments")["deployments"][0]["id"]
    paths += [f"/ui/api/workloads/services/lab/web?at={index}", f"/api/workloads/deployments/{deployment}"]
    assert [site.bob.send("GET", it)[0] for it in paths] == [200] * 5
    site.admin.run("namespace", "remove", "lab")
    site.admin.run("namespace", "create", "lab", "--operator", "bob", "--viewer", "vic")
    # Its author may still view a deployment.
    assert (found := [site.bob.send("GET", it)[0] for it in paths]) == [404] * 4 + [200], found
    assert (found := [site.vic.send("GET", it)[0] for it in paths]) == [404] * 5, found
    assert task["id"] not in site.bob.send("GET", "/state")[1] and site.admin.send("GET", read)[0] == 200


def administrators(site: Site) -> None:
    assert "namespace grant" in site.guest.run("service", "list", status=1).stderr
    site.admin.run("admin", "add", "guest")
    assert json.loads(site.guest.run("admin", "list", "--json").stdout) == ["admin", "guest"]
    site.guest.run("admin", "remove", "admin", status=1)
    site.admin.run("admin", "remove", "guest")
    site.guest.run("namespace", "list", status=1)


def waiting_reads(site: Site) -> None:
    """A read waits for a change of its own response, and the loss of a membership is one."""

    def read(limit: str, tag: str = "", path: str = "/api/workloads/jobs?prefix=blog.hello") -> tuple[int, str, str]:
        headers = {"Mesolith-Wait": limit, "If-None-Match": tag}
        with Caller(site, "bob", site.bob.token).open("GET", path, **headers) as response:
            return response.status, response.getheader("ETag"), response.read().decode()

    status, tag, text = read("10secs")
    assert status == 200 and "blog.hello" in text, text
    assert read("1ms", tag) == (304, tag, "")
    for path in ("/api/backups", "/api/backups/copies", "/api/network", "/api/ingress"):
        wait(f"an unchanged {path}", lambda path=path: read("50ms", read("1ms", path=path)[1], path)[0] == 304)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(wait, "another response", lambda: (it := read("10secs", tag))[0] != 304 and it)
        site.admin.run("namespace", "create", "unrelated")
        assert not waiting.done()
        site.admin.run("namespace", "revoke", "blog", "bob")
        assert "blog.hello" not in waiting.result()[2]


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, hosts=1) as site:
        assert site.bob.run("job", "run", "blog.hello", "--image", "plain", "--", "echo hello").stdout.strip() == "hello"
        assert "blog.backup" in site.bob.run("job", "run", "hello", "--image", "plain", "--", "true", status=1).stderr
        assert "blog" not in site.vic.run("status").stdout + site.vic.run("task", "list").stdout
        confinement(site)
        links(site)
        quota(site)
        existing_group(site)
        former_team(site)
        administrators(site)
        waiting_reads(site)
