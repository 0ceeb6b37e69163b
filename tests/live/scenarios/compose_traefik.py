"""A real Traefik follows the labels of a Compose project, without Docker's socket. `TRAEFIK` names its static binary."""

import contextlib
import http.client
import io
import os
import random
import ssl
import tarfile
from pathlib import Path
from unittest import SkipTest

from daemons import TIMEOUT, require, wait
from docker_run.images import add, save, save_all
from managed import Hosts

from .compose import TOOLS
from .compose_mounts import Checkout

PROXY = {
    "image": "traefik",
    "command": ["--providers.docker", "--providers.docker.exposedbydefault=false", "--global.checknewversion=false",
                "--entrypoints.web.address=:80", "--entrypoints.secure.address=:443", "--entrypoints.raw.address=:81"],
    "ports": ["8080:80", "8443:443", "8081:81"],
    "volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro"],
}
LABELS = {
    "enable": "true",
    "http.routers.plain.rule": "Host(`shop.test`)",
    "http.routers.plain.entrypoints": "web,secure",
    "http.routers.plain.middlewares": "strip@docker, mark",
    "http.routers.secure.rule": "Host(`shop.test`)",
    "http.routers.secure.tls": "true",
    "http.routers.named.rule": "Host(`named.test`)",
    "http.routers.named.tls": "true",
    "http.routers.named.tls.domains[0].main": "named.test",
    "http.routers.named.tls.domains[0].sans": "a.test,b.test",
    "http.middlewares.strip.stripprefix.prefixes": "/one,/two",
    "http.middlewares.mark.headers.customResponseHeaders.X-Mark": "{{a}},b",
    "http.middlewares.mark.headers.STSSeconds": "60",
    "http.services.app.loadbalancer.server.port": "8000",
    "tcp.routers.raw.rule": "HostSNI(`*`)",
    "tcp.routers.raw.entrypoints": "raw",
}


def save_traefik(registry: Path, binary: str) -> None:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        add(tar, "traefik", Path(binary).read_bytes())
        # A position-independent build needs the loader, but no library.
        for loader in Path("/").glob("lib*/ld-linux*"):
            add(tar, str(loader.relative_to("/")), loader.read_bytes())
    save(registry, "traefik", {"Entrypoint": ["/traefik"]}, output.getvalue())


def get(address: str, port: int, host: str, path: str) -> tuple[int, str | None]:
    connection = http.client.HTTPConnection(address, port, timeout=TIMEOUT)
    if port == 8443:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(address, port, timeout=TIMEOUT, context=context)
    with contextlib.closing(connection):
        connection.request("GET", path, headers={"Host": host})
        response = connection.getresponse()
        return response.status, response.getheader("X-Mark")


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    if "TRAEFIK" not in os.environ:
        raise SkipTest("needs TRAEFIK")
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry)
        save_traefik(hosts.registry, os.environ["TRAEFIK"])
        [host], project = hosts, Checkout(hosts, "shop")
        host.init()

        def deploy(labels: dict[str, str]) -> None:
            labels = {f"traefik.{key}": value for key, value in labels.items()}
            project.define(command="busybox httpd -f -p 8000 -h /etc", expose=[8000], labels=labels, others={"proxy": PROXY})
            project.up()

        deploy(LABELS)
        wait("the route", lambda: get(host.ip, 8080, "shop.test", "/two/group") == (200, "{{a}},b"))
        for port, name, status in [(8443, "shop.test", 200), (8443, "named.test", 200), (8081, "any", 200), (8080, "proxy-shop", 404)]:
            assert get(host.ip, port, name, "/group") == (status, None), (port, name)
        assert "no changes" in project.up()
        assert "'proxy' is deployed too" in project.compose("up", "-d", "app")
        deploy(LABELS | {"http.routers.plain.middlewares": "deny", "http.middlewares.deny.basicauth.users": "a:b,c:d"})
        wait("the new route", lambda: get(host.ip, 8080, "shop.test", "/group") == (401, None))
