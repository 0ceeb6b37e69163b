"""The ingress of one host: a port in use, host names, certificates, canaries, withdrawal, upgrades of the proxy, and h2spec."""

import base64
import contextlib
import http.client
import json
import os
import random
import re
import shutil
import socket
import subprocess
from pathlib import Path
from unittest import SkipTest, mock

from cluster import Cluster, descendants, free_ports, is_running, kill
from daemons import cli, get, wait
from web.clients import Load, Site, WebSocket, application, exchange
from web.pebble import self_signed

from scenarios.monitoring import ALERTS


class Local:
    """A local cluster whose ingress has free ports."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.directory, self.http = cluster, Path(cluster.directory), free_ports(2)
        self.command, self.https = f"{application(self.directory)} $PORT", self.http + 1
        self.run("ingress", "configure", f"--http-port={self.http}", f"--https-port={self.https}")

    def run(self, *words: str | Path, status: int = 0, stdin: str | None = None) -> str:
        variables = os.environ | {"MESOLITH_MASTER": self.cluster.addresses()[0]}
        result = cli(self.cluster.mesolith, *words, status=status, env=variables, input=stdin)
        return result.stdout + result.stderr

    def deploy(self, service: str, *flags: str, status: int = 0) -> str:
        return self.run("service", "run", service, *flags, "--", self.command, status=status)

    def site(self, name: str, ca: str | None = None) -> Site:
        return Site(name, "127.0.0.1", self.https, ca)

    def instances(self, service: str) -> dict[str, str]:
        return {it["id"]: it["state"] for it in json.loads(self.run("service", "show", service, "--json"))["instances"]}


def proxies() -> list[int]:
    def is_proxy(pid: int) -> bool:
        with contextlib.suppress(OSError):
            return b"\0ingress-proxy\0" in Path(f"/proc/{pid}/cmdline").read_bytes()
        return False

    return list(filter(is_proxy, descendants()))


def run(mesolith: str, rng: random.Random) -> None:
    with Cluster(mesolith, masters=1, agents=1) as cluster:
        local = Local(cluster)
        assert not proxies()
        with socket.create_server(("127.0.0.1", local.https)):
            assert f"cannot listen on port {local.https}: another program" in local.deploy("shop/web", "--host=shop.test", "-eVERSION=1")
            marker = wait("the lasting conflict", lambda: re.search(r"delete (\S+/foreign-port-\d+)", local.run("ingress", "show")))[1]
        site = local.site("shop.test", local.run("ingress", "ca"))
        Path(marker).unlink()
        wait("the free port", lambda: site.get() == (200, "1 127.0.0.1 /"))
        assert local.site("unknown.example.org").get()[0] == 404
        check_names(local)
        check_certificates(local, site)
        check_update(local, site)
        check_statistics(local)
        check_site_settings(local)
        check_proxy_processes(local, site)


def check_names(local: Local) -> None:
    local.run("namespace", "create", "blog")
    assert "belongs to another namespace" in local.deploy("blog/web", "--host=shop.test/blog", status=1)
    assert "/shop/web already serves shop.test" in local.deploy("shop/api", "--host=shop.test", status=1)
    assert "/shop/web routes shop.test" in local.run("ingress", "host", "release", "shop.test", status=1)
    local.run("ingress", "host", "assign", "*.blog.test", "blog")
    assert "belongs to another namespace" in local.deploy("shop/api", "--host=a.blog.test", status=1)
    assert "--accept-terms" in local.run("ingress", "acme", "enable", status=1)
    assert "no agent satisfies" in local.run("ingress", "configure", "--constraint=edge:IS:true", status=1)
    before = local.instances("shop/web")
    local.deploy("shop/web", "--host=shop.test", "--host=www.shop.test/app", "--strip-prefix", "-eVERSION=1")
    wait("the new route", lambda: local.site("www.shop.test").get("/app/x") == (200, "1 127.0.0.1 /x"))
    assert local.instances("shop/web") == before


def check_certificates(local: Local, site: Site) -> None:
    (chain, key), (_, other_key) = (self_signed(local.directory / it, "DNS:shop.test") for it in ("own", "other"))
    upload = ["ingress", "certificate", "upload", f"--chain={chain}"]
    assert "does not belong" in local.run(*upload, f"--key={other_key}", "shop.test", status=1)
    assert "not valid for www.shop.test" in local.run(*upload, f"--key={key}", "www.shop.test", status=1)
    local.run(*upload, f"--key={key}", "shop.test")
    wait("the uploaded certificate", local.site("shop.test", chain.read_text()).certificate)
    stored = [it.read_bytes() for it in Path(local.cluster.masters["master-1"]["work_dir"]).rglob("*") if it.is_file()]
    assert any(b"CERTIFICATE" in it for it in stored) and not any(b"PRIVATE KEY" in it for it in stored)
    local.run("ingress", "certificate", "remove", "shop.test")
    wait("the cluster's certificate", site.certificate)
    wait("an automatic certificate", local.site("www.shop.test", site.ca).certificate)
    chain, key = self_signed(local.directory / "wildcard", "DNS:*.shop.test")
    local.run("ingress", "certificate", "upload", f"--chain={chain}", f"--key={key}", "*.shop.test")
    wait("the wildcard to replace it", local.site("www.shop.test", chain.read_text()).certificate)


def check_update(local: Local, site: Site) -> None:
    """A canary gets its share, and the old instance lives exactly as long as it is in use."""
    websocket, (old,) = WebSocket(site), local.instances("shop/web")
    local.deploy("shop/web", "--host=shop.test", "-eVERSION=2", "--canaries=1", "--canary-percent=20", "--detach")
    with contextlib.closing(site.connect()) as connection:
        wait("the canary", lambda: exchange(connection)[1].startswith("2"))
        assert [exchange(connection)[1][0] for _ in range(20)].count("2") == 4
    local.run("service", "promote", "shop/web", "--detach")
    wait("the withdrawal", lambda: {site.get()[1][0] for _ in range(20)} == {"2"} and local.instances("shop/web")[old] == "withdrawn")
    websocket.check()
    assert "ReleaseInstances" not in json.dumps(local.cluster.journal("master-1"))
    websocket.close()
    wait("the old instance to stop", lambda: old not in local.instances("shop/web"))
    assert "ReleaseInstances" in json.dumps(local.cluster.journal("master-1"))


def check_statistics(local: Local) -> None:
    port = int(local.cluster.addresses()[0].rsplit(":", 1)[1])
    wait("the counts", lambda: json.loads(get(port, "/metrics/snapshot"))["ingress/shop/web/2xx/requests"] >= 40)
    shown = local.run("service", "show", "shop/web")
    assert all(it in shown for it in (f"https://shop.test:{local.https}", " 0 errors, p50 ", "signed by the cluster's CA")), shown
    metrics = get(port, "/metrics/prometheus")
    for name in *re.findall(r"mesolith_ingress_\w+", ALERTS.read_text()), "mesolith_ingress_requests_within_total":
        assert f"\n{name}{{" in metrics, name
    assert [it["name"] for it in json.loads(get(port, "/ui/api/ingress?service=/shop/web"))["hosts"]] == ["shop.test"]


def check_site_settings(local: Local) -> None:
    """Each setting of a route and of the ingress reaches the proxy."""

    def send(host: str, path: str = "/", login: str = "ann:first-password", **headers: str) -> http.client.HTTPResponse:
        with contextlib.closing(local.site(host).connect()) as connection:
            connection.request("GET", path, headers={"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}", **headers})
            response = connection.getresponse()
            response.read()
            return response

    def status(client: str, path: str) -> bytes:
        with socket.create_connection(("127.0.0.1", local.http), source_address=("127.0.0.2", 0)) as connection:
            connection.sendall(f"PROXY TCP4 {client} 127.0.0.1 1 80\r\nGET {path} HTTP/1.0\r\nHost: staff.test\r\n\r\n".encode())
            return connection.recv(12)[9:]

    local.run("secret", "set", "shop/staff", stdin="ann:first-password\n")
    guards = "--password-secret=shop/staff", "--allow-from=127.0.0.1", "--allow-from=192.0.2.0/24", "--deny-from=192.0.2.6"
    others = "--sticky=cookie", "--hsts=1h", "--compress", "--response-timeout=5s", "--redirect=old.test=staff.test/new"
    if os.geteuid() == 0:
        # Root's cluster has a network, whose containers reach host ports.
        assert "would bypass the password" in local.deploy("shop/staff", "--host=staff.test", *guards, status=1)
        others += "--network=cluster", "--port=http:8080", "-ePORT=8080"
    local.deploy("shop/staff", "--host=staff.test", *guards, *others, "--health-http=/only/staff.test", "--health-host=staff.test")
    wait("the route", lambda: send("staff.test").status == 200)
    headers = send("staff.test", "/" + "a" * 2000, **{"Accept-Encoding": "gzip"}).headers
    assert (headers["Content-Encoding"], headers["Strict-Transport-Security"]) == ("gzip", "max-age=3600"), headers
    assert headers["Set-Cookie"].startswith("mesolith-instance=")
    assert send("old.test", "/a?b").headers["Location"] == f"https://staff.test:{local.https}/new/a?b"
    assert (send("staff.test", login="ann:other").status, send("staff.test", Delay="60").status) == (401, 504)
    before = local.instances("shop/staff")
    local.run("secret", "set", "shop/staff", stdin="ann:second-password")
    wait("the new password", lambda: send("staff.test", login="ann:second-password").status == 200)
    assert send("staff.test").status == 401 and local.instances("shop/staff") == before
    # The file of a network namespace is empty, and cannot be read.
    assert not [it for it in local.directory.rglob("*") if it.is_file() and it.stat().st_size and b"second-password" in it.read_bytes()]

    assert "unknown timeout" in local.run("ingress", "configure", "--timeout=other=1s", status=1)
    assert "health path" in local.run("ingress", "configure", "--health-path=up", status=1)
    local.run("ingress", "configure", "--proxy-protocol=127.0.0.2/32", "--health-path=/up", "--timeout=response=1s")
    wait("the health path", lambda: send("unknown.test", "/up").status == 200)
    assert [status(it, "/") for it in ("192.0.2.1", "192.0.2.6", "203.0.113.5")] == [b"308", b"403", b"403"]
    assert send("shop.test", Delay="60").status == 504 and "response=1s" in local.run("ingress", "show")
    local.run("ingress", "configure", "--proxy-protocol", "--health-path", "--timeout=response=0s")
    wait("the defaults", lambda: send("unknown.test", "/up").status == 404)
    local.run("service", "remove", "shop/staff")


def check_proxy_processes(local: Local, site: Site) -> None:
    """An agent with other settings replaces the proxy as it would after an upgrade, and a crashed proxy is restarted."""
    (old,), websocket, idle = proxies(), WebSocket(site), site.connect()
    assert exchange(idle)[0] == 200
    with Load([site]) as load, mock.patch.dict(os.environ, MESOLITH_INGRESS_THREADS="9"):
        local.cluster.kill("agent-1")
        load.check("the agent's absence")
        local.cluster.start("agent-1")
        (new,) = wait("a second proxy", lambda: set(proxies()) - {old})
        wait("the old proxy to retire", lambda: exchange(idle)[0] == 200 and idle.sock is None)
        load.check("the handover")
    websocket.check()
    websocket.close()
    wait("the old proxy to exit", lambda: not is_running(old))
    assert "\nUid:\t0\t" not in Path(f"/proc/{new}/status").read_text()
    assert "exited unexpectedly" not in local.run("ingress", "show")
    kill(new)
    wait("the proxy to die", lambda: not is_running(new))
    assert site.get()[0] == 200
    wait("the warning", lambda: "exited unexpectedly" in local.run("ingress", "show"))
    local.run("service", "remove", "shop/web")
    wait("the last proxy to exit", lambda: not proxies())


def run_h2spec(mesolith: str, rng: random.Random) -> None:
    if not shutil.which("h2spec"):
        raise SkipTest("h2spec is not installed")
    with Cluster(mesolith, masters=1, agents=1) as cluster:
        local = Local(cluster)
        local.deploy("web", "--host=localhost", "--allow-http")
        wait("the route", lambda: local.site("localhost").get()[0] == 200)
        for flags in ([f"--port={local.https}", "--tls", "--insecure"], [f"--port={local.http}"]):
            result = subprocess.run(["h2spec", "--host=localhost", "--timeout=10", *flags], capture_output=True, text=True, check=False)
            assert result.returncode == 0 and " 0 failed" in result.stdout, result.stdout[-5000:]
            print(f"  {result.stdout.strip().splitlines()[-1]}", flush=True)
