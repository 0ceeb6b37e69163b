"""A viewer finds no value of a definition, whatever its format, in any view of it, its tasks, their sandboxes or its history."""

import json
from collections.abc import Callable, Iterator
from random import Random

from daemons import require, wait
from managed import Hosts

from .compose import TOOLS
from .compose_projects import Checkout, start

PRIVATE = "hushhush"
SHARED = {"env_file": ".env", "labels": {"login": "$KEY"}, "annotations": {"login": "$KEY"}}
WEB = SHARED | {
    "command": "httpd -f -p 80 -h /etc -r $KEY",
    "healthcheck": {"test": "test ! -e /sick -a $KEY", "interval": "1s", "retries": 1},
    "post_start": [{"command": "true $KEY", "environment": {"OWN": "$KEY"}}],
    "configs": ["settings"],
    "volumes": ["./.env:/app/.env:ro", "./data:/data"],
}
REPORT = SHARED | {"command": "false $KEY", "x-mesolith": {"schedule": "0 0 1 1 *"}}
# The routes that show an operator a value, and those that show none to any member.
REVEALING = """/api/workloads/services/team/shop/web /api/workloads/jobs/team.shop.report /api/workloads/runs/team.shop.report/1
    /ui/api/workloads/services/team/shop/web /ui/api/workloads/services/team/shop/web?history=true /ui/api/incidents
    /v2/apps /v2/groups /v1/scheduler/jobs /state /tasks /frameworks /v2/pods /v2/pods/::status /v2/apps/team/app
    /api/workloads/services/team/typed /api/workloads/services/team/pod /api/workloads/jobs/team.chronos /api/workloads/runs/team.typed/1"""
OTHERS = """/api/workloads/jobs/team.typed/runs
    /api/workloads/services /api/workloads/jobs /api/workloads/deployments /api/workloads/releases/team/shop
    /api/workloads/compose/team/shop /api/workloads/projects/team/shop /api/conditions /v2/tasks /v2/queue /ui/api/tasks /ui/api/timeline
    /ui/api/state?workloads=true /ui/api/diff?from=1&workloads=true /ui/api/log?limit=10000&workloads=true"""
COMMANDS = ["service show team/shop/web", "service history team/shop/web", "job show team.shop.report", "why team/shop",
            "events --since=1h", "compose -p shop ps", "compose -p shop logs"]


def sandbox(get: Callable[[str], tuple[int, str]], ids: str, directory: str = "") -> Iterator[tuple[str, str]]:
    """Yields the path and the content of each readable file."""
    status, text = get(f"/ui/api/files/browse?{ids}&path={directory}")
    for entry in json.loads(text) if status == 200 else []:
        path = directory + entry["path"].rsplit("/", 1)[-1]
        if entry["mode"].startswith("d"):
            yield from sandbox(get, ids, path + "/")
        else:
            yield path, get(f"/ui/api/files/download?{ids}&path={path}")[1]


def read_all(member: Checkout) -> dict[str, str]:
    hosts, token = member.hosts, member.environment["MESOLITH_TOKEN"]

    def get(path: str) -> tuple[int, str]:
        return hosts.request("GET", path, token=token)

    responses = {path: get(path) for path in f"{REVEALING} {OTHERS}".split()}
    responses["GET_STATE"] = hosts.request("POST", "/api/v1", {"type": "GET_STATE"}, token=token)
    files = {}
    for task in json.loads(responses["/tasks"][1])["tasks"]:
        ids = f"framework_id={task['framework_id']}&task_id={task['id']}"
        responses |= {f"{view} {task['id']}": get(f"/ui/api/{view}?{ids}") for view in ("task", "why")}
        files |= {f"{task['id']}/{path}": text for path, text in sandbox(get, ids)}
    assert not (failed := {path: response for path, response in responses.items() if response[0] != 200}), failed
    assert any(path.endswith("/stderr") for path in files), files
    return {path: text for path, (_, text) in responses.items()} | files | {line: member.run(*line.split()) for line in COMMANDS}


def define_other_formats(operator: Checkout) -> None:
    """Defines a service and a job in the typed API, an app and a pod in Marathon's, and a job in Chronos's."""
    hosts, token = operator.hosts, operator.environment["MESOLITH_TOKEN"]
    values, script, size = {"KEY": PRIVATE}, f"sleep 1000 # {PRIVATE}", {"cpus": 0.1, "mem": 32}
    operator.run("service", "run", "team/typed", "--image", "plain", "-e", f"KEY={PRIVATE}", "--", script)
    operator.run("job", "run", "team.typed", "--image", "plain", "-e", f"KEY={PRIVATE}", "-p", f"P={PRIVATE}", "--", f"true {PRIVATE}")
    docker = {"type": "DOCKER", "docker": {"image": "plain"}}
    app = size | {"id": "/team/app", "cmd": script, "env": values, "labels": values, "container": docker}
    container = {"name": "c", "resources": size, "image": {"kind": "DOCKER", "id": "plain"}, "labels": values}
    pod = {"id": "/team/pod", "labels": values, "environment": values, "containers": [container | {"exec": {"command": {"shell": script}}}]}
    job = size | {"name": "team.chronos", "command": script, "schedule": "R/2099-01-01T00:00:00Z/P1D"}
    job |= {"environmentVariables": [{"name": "KEY", "value": PRIVATE}], "container": {"type": "DOCKER", "image": "plain"}}
    for path, body in [("/v2/apps", app), ("/v2/pods", pod), ("/v1/scheduler/iso8601", job)]:
        assert (response := hosts.request("POST", path, body, token=token))[0] < 300, response
    wait("their tasks", lambda: sum(it["state"] == "TASK_RUNNING" for it in json.loads(hosts.request("GET", "/tasks")[1])["tasks"]) == 4)


def run(mesolith: str, _: Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 1) as hosts:
        operator = Checkout(hosts, start(hosts), "shop")
        hosts.cli("namespace", "grant", "team", "viewer", "vic")
        token = json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": "vic"})[1])["token"]
        viewer = Checkout(hosts, operator.environment | {"MESOLITH_TOKEN": token}, "shop")
        operator.define({"web": WEB, "report": REPORT}, configs={"settings": {"content": "key=$KEY"}})
        for version in (1, 2):
            operator.write(dict.fromkeys([".env", "data/.env"], f"KEY={PRIVATE}{version}"))
            operator.compose("up", "--wait")
        define_other_formats(operator)
        assert (started := hosts.request("POST", "/api/workloads/jobs/team.shop.report/start", {}))[0] < 300, started
        operator.shell("web", "echo >/sick")
        wait("the failed task", lambda: "TASK_FAILED" in hosts.request("GET", "/tasks")[1])
        shown = read_all(operator)
        assert not (masked := [path for path in REVEALING.split() if PRIVATE not in shown[path]]), masked
        leaks = {path: text.split(PRIVATE)[0][-80:] for path, text in read_all(viewer).items() if PRIVATE in text}
        assert not leaks, leaks
        masked = json.loads(hosts.request("GET", "/api/workloads/services/team/typed", token=token)[1])["spec"]
        assert hosts.request("PUT", "/api/workloads/services", {"services": [masked]})[0] == 422
        latest = json.loads(viewer.run("service", "show", "team/shop/web", "--json"))["versions"][0]
        assert {"path": "environment.KEY", "from": "***", "to": "***"} in latest["changes"], latest
        assert json.loads(hosts.request("GET", f"/v2/apps?label=login=={PRIVATE}2", token=token)[1]) == {"apps": []}
