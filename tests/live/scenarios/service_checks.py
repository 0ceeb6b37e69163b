"""Marathon's own health checks, several checks per task, and readiness results, through Marathon's API."""

import json
import subprocess
from random import Random

from builtin import User, http, user_of
from daemons import wait

# Arguments: the address, a directory, and optionally a certificate. The status of a path is in the file of that name.
SERVER = """
import http.server, os, pathlib, ssl, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        file = pathlib.Path(sys.argv[2] + self.path)
        with open(f"{file}.requests", "a") as log:
            log.write(self.headers["Host"] + "\\n")
        self.send_response(int(file.exists() and file.read_text() or 401))
        self.send_header("Location", "/login")
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(b"migrating")
    def log_message(self, *_):
        pass
server = http.server.ThreadingHTTPServer((sys.argv[1], int(os.environ["PORT0"])), Handler)
if sys.argv[3:]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[3])
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


class Apps:
    def __init__(self, user: User) -> None:
        self.address, self.directory = user.cluster.addresses()[0], user.directory
        (self.directory / "checked.py").write_text(SERVER)

    def respond(self, path: str, status: int) -> None:
        (self.directory / "status").write_text(str(status))
        (self.directory / "status").rename(self.directory / path)

    def create(self, name: str, certificate: str = "", **fields: list) -> None:
        command = f"exec /usr/bin/python3 -S {self.directory}/checked.py $HOST {self.directory} {certificate}"
        app = {"id": name, "cmd": command, "cpus": 0.1, "mem": 64, "portDefinitions": [{"name": "http"}]}
        status, text = http(f"{self.address}/v2/apps", "POST", app | fields)
        assert status == 201, text

    def get(self, path: str) -> dict | list:
        return json.loads(http(f"{self.address}/v2/{path}")[1])

    def show(self, name: str) -> dict:
        return self.get(f"apps/{name}?embed=app.tasks&embed=app.readiness&embed=app.lastTaskFailure")["app"]

    def results(self, name: str, field: str) -> list:
        return [result.get(field) for task in self.show(name)["tasks"] for result in task["healthCheckResults"]]


def health(path: str, protocol: str = "HTTP", limit: int = 0) -> dict:
    return {"protocol": protocol, "path": f"/{path}", "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": limit}


def run(mesolith: str, rng: Random) -> None:
    with user_of(mesolith, 1, 1) as user:
        apps = Apps(user)
        for path, status in [("moved", 302), ("live", 200), ("lenient", 200), ("first", 200), ("plan", 503)]:
            apps.respond(path, status)
        apps.create("moved", healthChecks=[health("moved"), health("moved", "MESOS_HTTP") | {"gracePeriodSeconds": 0}, health("", "TCP")])
        apps.create("limits", healthChecks=[health("live", limit=2), health("lenient", limit=2**31 - 1)])
        create_with_readiness_checks(apps)
        check_redirects(apps)
        check_limits(apps, user)
        check_readiness(apps)


def check_redirects(apps: Apps) -> None:
    """The redirect leads to a 401, which only Mesos's check follows."""
    wait("three results", lambda: apps.results("moved", "alive") == [True, False, True])
    (task,) = apps.show("moved")["tasks"]
    assert f"{task['host']}:{task['ports'][0]}" in (apps.directory / "moved.requests").read_text().split()
    before = task["healthCheckResults"][0]["lastSuccess"]
    wait("a later success", lambda: apps.results("moved", "lastSuccess")[0] > before)
    assert http(f"{apps.address}/v2/apps/moved", "DELETE")[0] == 200


def check_limits(apps: Apps, user: User) -> None:
    wait("a healthy task", lambda: apps.show("limits")["tasksHealthy"] == 1)
    (first,) = apps.show("limits")["tasks"]
    before = first["healthCheckResults"][0]["lastSuccess"]
    wait("a later success without an update", lambda: apps.results("limits", "lastSuccess")[0] > before)
    apps.respond("lenient", 500)
    wait("a failure", lambda: apps.results("limits", "alive") == [True, False])
    user.cluster.kill("agent-1")
    user.cluster.start("agent-1")
    wait("more failures than the other check's limit", lambda: apps.results("limits", "consecutiveFailures")[1] > 4)
    app = apps.show("limits")
    assert [it["id"] for it in app["tasks"]] == [first["id"]] and app["tasksUnhealthy"] == 1, app
    apps.respond("lenient", 200)
    wait("the recovery", lambda: apps.show("limits")["tasksHealthy"] == 1)
    apps.respond("live", 500)
    failure = wait("the kill", lambda: apps.show("limits").get("lastTaskFailure"))
    assert failure["taskId"] == first["id"] and "GET /live" in failure["message"], failure
    assert int(failure["message"].split()[2]) >= 3, "as in Marathon, the limit is the number of tolerated failures"


def create_with_readiness_checks(apps: Apps) -> None:
    file = str(apps.directory / "certificate.pem")
    request = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=elsewhere.test"]
    pem = subprocess.run(["openssl", "req", *request, "-keyout", "-"], check=True, capture_output=True).stdout
    (apps.directory / "certificate.pem").write_bytes(pem)
    common = {"protocol": "HTTPS", "portName": "http", "intervalSeconds": 1}
    checks = [common | {"name": "first", "path": "/first"}, common | {"name": "plan", "path": "/plan", "preserveLastResponse": True}]
    apps.create("ready", file, readinessChecks=checks)


def check_readiness(apps: Apps) -> None:
    (task,) = apps.show("ready")["tasks"]
    response = {"status": 503, "contentType": "text/plain", "body": "migrating"}
    expected = [
        {"name": "first", "taskId": task["id"], "ready": True},
        {"name": "plan", "taskId": task["id"], "ready": False, "lastResponse": response},
    ]
    wait("both results", lambda: apps.show("ready")["readinessCheckResults"] == expected)
    (deployment,) = [it for it in apps.get("deployments") if it["affectedApps"] == ["/ready"]]
    assert deployment["currentActions"][0]["readinessCheckResults"] == expected, deployment
    assert apps.show("ready")["tasks"][0]["state"] == "TASK_STARTING"
    apps.respond("plan", 200)
    wait("the deployment", lambda: not apps.show("ready")["deployments"])
    app = apps.show("ready")
    assert app["readinessCheckResults"] == [] and app["tasks"][0]["state"] == "TASK_RUNNING", app
