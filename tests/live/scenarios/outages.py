"""Planned work sends no notification. A hanging site, a crash loop and a dead host each send one at the begin and one at the end."""

import contextlib
import http.client
import http.server
import json
import random
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Iterator

from builtin import http as request
from builtin import user_of
from daemons import TIMEOUT, require, wait
from managed import GATEWAY, Host, Hosts, ip

from scenarios.compose_pipes import Project

# The page hangs while a file exists.
WEB = """mkdir -p /www/cgi-bin; cd /www
printf '#!/bin/sh\\nwhile [ -e /tmp/hang ]; do sleep 1; done; echo; echo page' >cgi-bin/index.cgi; chmod +x cgi-bin/index.cgi
exec httpd -f -p 8080"""
# It takes longer to start, and to stop, than a problem takes to become an outage.
DATABASE = "sleep 12; touch /tmp/ready; exec sleep 9999"
# How long a notification that must not come is awaited. It exceeds every wait of the leader.
QUIET_SECONDS = 25


class Receiver(http.server.ThreadingHTTPServer):
    def __init__(self, host: str) -> None:
        super().__init__((host, 0), Handler)
        self.url = f"http://{host}:{self.server_port}"
        self.requests: list[tuple[str, dict, str]] = []
        self.is_closing = threading.Event()

    def bodies(self, path: str) -> list[str]:
        return [body for own, _, body in self.requests if own == path]

    def outages(self, path: str = "/json") -> list[dict]:
        """Lists the notifications of outages. One whose leader fails during its delivery can arrive twice."""
        return list({it["id"]: it for it in map(json.loads, self.bodies(path)) if it["kind"] != "test"}.values())


class Handler(http.server.BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        if self.path == "/stuck":
            self.server.is_closing.wait()
            return
        self.server.requests.append((self.path, dict(self.headers), body))
        self.send_response(200)
        self.end_headers()

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def receiver(host: str) -> Iterator[Receiver]:
    with Receiver(host) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.is_closing.set()
            server.shutdown()


class Site:
    """An application of a team, with a visitor who gives up after three seconds."""

    def __init__(self, hosts: Hosts, server: Receiver) -> None:
        self.hosts, self.server, self.project, self.seen = hosts, server, Project(hosts, are_masters=True), 0
        self.entry: Host | None = hosts.all[0]

    def release(self, version: int) -> None:
        common = {"image": "plain", "environment": {"V": version}, "restart": "always"}
        check = {"test": "test -e /tmp/ready", "interval": "1s", "start_period": "60s", "start_interval": "1s"}
        route = {"host": "shop.test", "allow_http": True}
        web = {"command": ["sh", "-c", WEB], "expose": [8080], "depends_on": ["db"], "stop_grace_period": "1s"}
        db = {"command": ["sh", "-c", DATABASE], "healthcheck": check, "volumes": ["/data"], "stop_grace_period": "12s"}
        self.project.up({"db": common | db, "web": common | web | {"x-mesolith": {"monitor": "0s", "ingress": route}}})

    def visit(self) -> None:
        while entry := self.entry:
            connection = http.client.HTTPConnection(entry.ip, timeout=3)
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
                connection.request("GET", "/", headers={"Host": "shop.test"})
                connection.getresponse().read()
            time.sleep(0.2)

    def service(self, name: str) -> dict:
        (found,) = [it for it in json.loads(self.hosts.cli("service", "list", "--json")) if it["id"].endswith(f"/{name}")]
        return json.loads(self.hosts.cli("service", "show", found["id"], "--json"))

    def host_of(self, name: str) -> Host:
        return next(it for it in self.hosts if it.name == self.service(name)["instances"][0]["host"])

    def settle(self) -> None:
        wait("healthy services", lambda: all(self.service(it)["state"] == "healthy" for it in ("db", "web")))

    def expect_nothing(self, after: str) -> None:
        time.sleep(QUIET_SECONDS)
        assert not self.server.outages()[self.seen :], (after, self.server.outages()[self.seen :])
        print(f"  {after}: no notification", flush=True)

    def expect(self, kind: str) -> dict:
        started = time.monotonic()
        (body,) = wait(kind, lambda: self.server.outages()[self.seen :], 3 * TIMEOUT)
        assert body["kind"] == kind, body
        self.seen += 1
        print(f"  after {time.monotonic() - started:.0f} s: {body['text']}", flush=True)
        return body


def run(mesolith: str, _: random.Random) -> None:
    require(busybox="busybox-static", nft="nftables")
    with Hosts(mesolith, 3) as hosts, receiver(GATEWAY) as server:
        site = Site(hosts, server)
        set_up(site)
        site.release(1)
        threading.Thread(target=site.visit, daemon=True).start()
        try:
            for check in (check_planned_work, check_hanging_site, check_dead_host):
                check(site)
        finally:
            site.entry = None
        check_formats(site)


def set_up(site: Site) -> None:
    cli, url = site.hosts.cli, site.server.url
    cli("webhook", "setup", "ops", f"{url}/json", "--format=json", f"--heartbeat={url}/ping")
    cli("webhook", "setup", "chat", f"{url}/slack", "--format=slack", "--link=https://ui.test")
    cli("webhook", "set", "released", f"{url}/released")
    cli("namespace", "create", "blog")
    cli("webhook", "setup", "blog.ops", f"{url}/blog", "--format=json")
    site.project.run("setup", "team.phone", f"{url.replace('//', '//:token@')}/ntfy", "--format=ntfy", noun="webhook")
    site.project.run("setup", "team.other", f"http://{GATEWAY}:9/", "--format=ntfy", noun="webhook", status=1, error="is not allowed")


def check_planned_work(site: Site) -> None:
    hosts = site.hosts
    site.release(2)
    for instances in ("2", "1"):
        hosts.cli("service", "scale", site.service("web")["id"], instances)
    site.project.run("restart")
    site.project.run("stop")
    site.expect_nothing("a release, scaling, a restart and a stop")
    site.project.run("start")
    site.settle()

    host = site.host_of("db")
    hosts.cli("agent", "drain", host.name, "--stop-services", "--wait")
    host.stop()
    site.expect_nothing("the drain and shutdown of the database's host")
    host.start()
    hosts.cli("agent", "reactivate", host.name)
    site.settle()

    host = site.host_of("db")
    machine = f"{host.name}/{host.ip}"
    hosts.cli("maintenance", "schedule", machine)
    hosts.cli("maintenance", "start", machine)
    site.expect_nothing("maintenance")
    hosts.cli("maintenance", "stop", machine)
    site.settle()

    for host in hosts:
        host.stop()
        host.start()
        site.settle()
    site.expect_nothing("a restart of all daemons, as in an upgrade")


def check_hanging_site(site: Site) -> None:
    site.project.run("exec", "web", "touch", "/tmp/hang")
    began = site.expect("outage-began")
    assert [it["code"] for it in began["outage"]["problems"]] == ["requests-failing"], began
    assert began["link"].endswith(f"/#/services{began['service']}") and began["service"].endswith("/web"), began
    (row,) = [it for it in site.project.run("ps").decode().splitlines() if it.startswith("web")]
    assert "healthy" not in row, row
    assert b"gave up waiting" in site.project.run(began["service"], "--failed-requests", noun="logs")
    site.project.run("exec", "web", "rm", "/tmp/hang")
    assert site.expect("outage-ended")["outage"]["id"] == began["outage"]["id"]


def check_dead_host(site: Site) -> None:
    """The host has the database and a master. A failover follows its notification."""
    hosts, dead = site.hosts, site.host_of("db")
    site.entry = next(it for it in hosts if it is not dead)
    db = site.service("db")["id"]
    ip(f"link set {dead.name} nomaster")
    dead.stop()
    began = site.expect("outage-began")
    assert (began["outage"]["object"], began["outage"]["severity"]) == (dead.name, "critical") and db in began["text"], began
    assert {"agent-disconnected", "service-down", "master-unreachable"} <= {it["code"] for it in began["outage"]["problems"]}, began
    hosts.leader().kill_master()
    wait("the next leader", lambda: "agent-disconnected" in hosts.cli("conditions", "--json", check=False).stdout)
    time.sleep(TIMEOUT)
    site.expect_nothing("a failover, and the replacement of the host's instances")
    ip(f"link set {dead.name} master lan")
    dead.start()
    assert site.expect("outage-ended")["outage"]["id"] == began["outage"]["id"]
    site.expect_nothing("the end")


def check_formats(site: Site) -> None:
    server = site.server
    assert not server.outages("/blog") and not server.bodies("/released") and len(server.bodies("/ping")) > 3
    texts = [json.loads(it)["text"] for it in dict.fromkeys(server.bodies("/slack"))]
    assert len(texts) == 5 and all("<https://ui.test/#/" in it for it in texts), texts
    pushes = {body: headers for path, headers, body in server.requests if path == "/ntfy"}
    assert [it["x-priority"] for it in pushes.values()] == ["3", "4", "3", "4", "3"], pushes
    assert all(it["authorization"] == "Basic OnRva2Vu" for it in pushes.values()) and "master-unreachable" not in "".join(pushes), pushes


def run_alertmanager(mesolith: str, _: random.Random) -> None:
    """Alertmanager reports a crash loop once as firing and once as resolved, although it restarts, and another receiver hangs."""
    require(**{"prometheus-alertmanager": "prometheus-alertmanager"})
    with user_of(mesolith, 1, 1) as user, receiver("127.0.0.1") as server, socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
        free.close()
        route = {"receiver": "test", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s"}
        config = {"route": route, "receivers": [{"name": "test", "webhook_configs": [{"url": f"{server.url}/alerts"}]}]}
        (user.directory / "alertmanager.yml").write_text(json.dumps(config))

        def alerts(name: str) -> list[dict] | None:
            with contextlib.suppress(OSError):
                return [it for it in json.loads(request(f"{address}/api/v2/alerts")[1]) if it["labels"]["alertname"] == name]
            return None

        @contextlib.contextmanager
        def alertmanager() -> Iterator[None]:
            flags = [f"--config.file={user.directory}/alertmanager.yml", f"--storage.path={user.directory}/alerts"]
            flags += [f"--web.listen-address={address}", "--cluster.listen-address=", "--log.level=warn"]
            with subprocess.Popen([shutil.which("prometheus-alertmanager"), *flags]) as process:
                try:
                    wait("Alertmanager", lambda: alerts("") is not None)
                    yield
                finally:
                    # Only a clean shutdown saves which notifications it has sent.
                    process.terminate()

        def statuses() -> list[str]:
            sent = map(json.loads, server.bodies("/alerts"))
            return [it["status"] for it in sent if it["commonLabels"].get("kind") == "service"]

        def of_service() -> list[dict]:
            return [it for it in alerts("MesolithOutage") if it["labels"]["kind"] == "service"]

        with alertmanager():
            user.run("webhook", "setup", "pager", f"http://{address}", "--format=alertmanager")
            assert [it["labels"]["event"] for it in alerts("MesolithEvent")] == ["test"]
            user.run("webhook", "setup", "chat", f"{server.url}/slack", "--format=slack")
            user.run("webhook", "set", "stuck", f"{server.url}/stuck", "--format=ntfy")
            user.apply({"id": "web", "cmd": "sleep 35; exit 1", "cpus": 0.1})
            (alert,) = wait("the alert", of_service, 3 * TIMEOUT)
            assert alert["annotations"]["summary"] == "Service /web keeps crashing.", alert
            assert alert["generatorURL"].endswith("/#/services/web") and user.show("service", "web")["state"] != "healthy", alert
            wait("its notification", statuses)
        with alertmanager():
            assert [it["fingerprint"] for it in wait("the repeated alert", of_service)] == [alert["fingerprint"]]
            user.apply({"id": "web", "cmd": "exec sleep 9999", "cpus": 0.1})
            wait("the end", lambda: "resolved" in statuses(), 3 * TIMEOUT)
            assert not of_service() and statuses() == ["firing", "resolved"], statuses()
        assert sum("/web" in it for it in server.bodies("/slack")) == 2, server.bodies("/slack")
