"""Authenticator and authorizer modules on the scheduler API, the web UI and the extension routes."""

import contextlib
import http.client
import json
import random

from client import Client
from cluster import free_ports
from daemons import TIMEOUT, request, start, wait, workspace
from modules import PROBE, environment, get, status

from scenarios.module_kinds import Testbed


def post(address: str, path: str, body: str, media_type: str = "application/json", **headers: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("POST", path, body, {"Content-Type": media_type, **headers})
        return connection.getresponse().status


def run(mesolith: str, rng: random.Random) -> None:
    for check in (check_operators, check_quorum):
        with environment(module_timeout="60secs", authenticate_http_readwrite="true"), workspace(mesolith) as directory:
            check(Testbed(mesolith, directory))


def check_operators(bed: Testbed) -> None:
    bed.start("master", "--authenticate_http_readonly", "--http_authenticators=master", "--authorizers=master")
    bed.start("agent")
    wait("the agent", lambda: get(bed.master, "/slaves", token="ops")["slaves"])

    def shows_task(path: str, principal: str) -> bool:
        return "private-task" in request(http.client.HTTPConnection(bed.master, timeout=TIMEOUT), path, token=principal)[1]

    with Client([bed.master]) as client:
        client.run("private-task", "sleep 600")
        client.wait_state("private-task", "TASK_RUNNING", TIMEOUT)
        task = f"framework_id={client.framework_id}&task_id=private-task"
        for path in ("/metrics/prometheus", "/ui/api/log", f"/ui/api/why-not?{task}"):
            assert [status(bed.master, path, token=it) for it in ("", "guest", "ops")] == [401, 403, 200], path
        cached = ("/state", "/tasks", "/ui/api/tasks")
        for path in cached:
            wait(path, lambda path=path: shows_task(path, "ops"))
            assert not shows_task(path, "guest"), path
        assert [status(bed.master, f"/ui/api/files/browse?{task}", token=it) for it in ("", "guest", "ops")] == [401, 404, 200]
        with bed.fault("GetPermissions", "error"):
            wait("cached responses to be denied", lambda: not any(shows_task(path, "ops") for path in cached))
        form = f"frameworkId={client.framework_id}&taskId=private-task"
        assert [post(bed.master, f"/ui/api/kill?{task}", "{}", token=it) for it in ("", "guest")] == [401, 403]
        codes = [post(bed.master, "/kill-task", form, "application/x-www-form-urlencoded", token=it) for it in ("", "guest", "admin")]
        assert codes == [401, 403, 202], codes
        client.wait_state("private-task", "TASK_KILLED", TIMEOUT)


def check_quorum(bed: Testbed) -> None:
    """A follower must forward the module's own header to the leader."""
    first = free_ports(3)
    masters = {port: f"127.0.0.1:{port}" for port in range(first, first + 3)}
    probe = {"name": "probe", "parameters": [{"key": "directory", "value": str(bed.directory)}]}
    flags = ["--modules=" + json.dumps({"libraries": [{"file": str(PROBE), "modules": [probe]}]}), "--authenticate-http-frameworks"]
    flags += [f"--{kind}=probe" for kind in ("authorizers", "http_authenticators", "http_framework_authenticators")]
    for port in masters:
        start(bed.directory, port, bed.mesolith, "master", "--ip=127.0.0.1", "--masters=" + ",".join(masters.values()), *flags)

    def codes(path: str, body: dict[str, object], principal: str) -> set[int]:
        return {post(address, path, json.dumps(body), token=principal) for address in masters.values()}

    for principal, code in (("ops", 200), ("guest", 403), ("", 401)):
        wait(f"{code} from the UI", lambda it=principal, code=code: codes("/ui/api/call", {"type": "GET_FLAGS"}, it) == {code})
    subscribe = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "root", "name": "web", "principal": "ops"}}}
    assert codes("/api/v1/scheduler", subscribe, "") == {401}
    wait("a subscription", lambda: 200 in codes("/api/v1/scheduler", subscribe, "ops"))
    assert bed.calls("Authenticate")[-1]["realm"] == "mesos-master-scheduler"
    with bed.fault("Authenticate", "error"):
        assert codes("/api/v1/scheduler", subscribe, "ops") == {401}
