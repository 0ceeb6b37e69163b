"""A managed cluster with the namespaces `zebra` and `blog`, and its clients."""

import contextlib
import http.client
import json
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import SkipTest

from daemons import TIMEOUT, cli, wait
from docker_run.images import save_all
from managed import Hosts

MASTER_PORT, AGENT_PORT = 5050, 5051


class Caller:
    """A client with a token, a certificate, or neither."""

    def __init__(self, site: Site, name: str, token: str | None = None, certificate: tuple[Path, Path] | None = None) -> None:
        self.site, self.name, self.token, self.certificate = site, name, token, certificate
        self.context = site.hosts.context(certificate)
        self.connections: dict[int, http.client.HTTPSConnection] = {}

    def open(self, method: str, path: str, body: Any = None, port: int = MASTER_PORT, **extra: str) -> http.client.HTTPResponse:
        """Sends a request. A text or bytes are sent as they are, and any other body as JSON."""
        kept = self.connections.pop(port, None)
        connection = kept or http.client.HTTPSConnection(self.site.host.ip, port, timeout=TIMEOUT, context=self.context)
        headers = {"Content-Type": "application/json", "Accept": "application/json"} | extra
        headers |= {"Authorization": f"Bearer {self.token}"} if self.token else {}
        try:
            connection.request(method, path, body if isinstance(body, str | bytes | None) else json.dumps(body), headers)
            response = connection.getresponse()
        except (ConnectionError, ssl.SSLError):
            # A daemon may close the connection after it has rejected a request without reading its body.
            if kept:
                return self.open(method, path, body, port, **extra)
            raise
        if response.length is not None and not response.will_close:
            self.connections[port] = connection
        return response

    def send(self, method: str, path: str, body: Any = None, port: int = MASTER_PORT, is_endless: bool = False) -> tuple[int, str]:
        """Returns the status and the body. Of an endless body it returns only the start."""
        with self.open(method, path, body, port) as response:
            content = response.read1() if is_endless and response.length is None else response.read()
            return response.status, content.decode(errors="replace")

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Returns the JSON body of a request that must succeed."""
        status, text = self.send(method, path, body)
        assert status < 300, (self.name, method, path, status, text)
        return json.loads(text or "null")

    def workloads(self, method: str, path: str, body: Any = None) -> Any:
        return self.call(method, f"/api/workloads/{path}", body)

    def run(self, *words: str | Path, status: int = 0, **options: Any) -> subprocess.CompletedProcess:
        site = self.site
        variables = {"MESOLITH_MASTER": f"{site.host.ip}:{MASTER_PORT}", "LIBPROCESS_SSL_CA_FILE": str(site.ca)}
        variables |= {"MESOLITH_TOKEN": self.token, "XDG_CONFIG_HOME": str(site.directory / self.name)}
        return cli(site.mesolith, *words, status=status, env=site.hosts.environment | variables, **options)


class Stream:
    """Collects a streamed response until it ends."""

    def __init__(self, response: http.client.HTTPResponse) -> None:
        assert response.status == 200, response.read()
        self.text, self.has_ended = "", False
        threading.Thread(target=self.read, args=[response], daemon=True).start()

    def read(self, response: http.client.HTTPResponse) -> None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            while chunk := response.read1():
                self.text += chunk.decode(errors="replace")
        self.has_ended = True


class Site:
    def __init__(self, mesolith: str, hosts: Hosts, resources: str = "cpus:8;mem:8192;disk:4096") -> None:
        self.mesolith, self.hosts, self.host = mesolith, hosts, next(iter(hosts))
        self.directory, self.ca = hosts.directory, self.host.work_dir / "node/ca.pem"
        save_all(hosts.registry)
        self.host.init(f"--agent-flag=--resources={resources}")
        self.node = Caller(self, "the master's node", certificate=self.host.certificate)
        self.root = Caller(self, "root", certificate=self.host.administrator)
        self.anonymous = Caller(self, "anonymous")
        self.admin = self.sign_in("admin")
        self.admin.run("namespace", "create", "zebra", "--operator", "ann", "--viewer", "vic", "--quota", "cpus:2")
        self.admin.run("namespace", "create", "blog")
        self.admin.run("namespace", "grant", "blog", "operator", "bob")
        self.ann, self.vic, self.bob, self.guest = (self.sign_in(it) for it in ("ann", "vic", "bob", "guest"))

    def join_agent(self) -> Caller:
        """Makes the second host an agent that runs nothing, and returns a client with its certificate."""
        host = self.hosts.all[1]
        host.join(self.hosts.token(), "--agent-flag=--resources=cpus:0.01;mem:1")
        return Caller(self, "an agent", certificate=host.certificate)

    def sign_in(self, principal: str) -> Caller:
        return Caller(self, principal, self.root.call("POST", "/api/auth/tokens", {"principal": principal})["token"])

    def healthy(self, service: str) -> dict:
        """Waits until a service is healthy, and returns it."""

        def shown() -> dict | None:
            found = self.admin.workloads("GET", f"services/{service}")
            return found if found["state"] == "healthy" else None

        return wait(f"the service {service}", shown)


def template(command: str, runtime: str = "docker", **fields: Any) -> dict:
    """Returns a template of the busybox image."""
    container = {"image": {"name": "plain", "runtime": runtime}, "command": {"shell": command}, "resources": {"cpus": 0.1, "mem": 32}}
    return {"containers": [container | {"killGracePeriod": 0} | fields]}


@contextlib.contextmanager
def site_of(mesolith: str, hosts: int) -> Iterator[Site]:
    if not shutil.which("busybox"):
        raise SkipTest("install busybox-static")
    with Hosts(mesolith, hosts) as created:
        yield Site(mesolith, created)
