"""A user of the built-in scheduler, and a cluster for it."""

import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import Cluster
from daemons import TIMEOUT, cli, wait

# Answers every request with the first argument.
SERVER = """
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path != "/ready" or os.path.exists(sys.argv[2]) else 503)
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


class User:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.directory = Path(cluster.directory)
        (self.directory / "server.py").write_text(SERVER)

    def run(self, noun: str, *words: str, status: int = 0, **options: Any) -> subprocess.CompletedProcess:
        """Runs a command such as `mesolith service list`."""
        masters = ",".join(self.cluster.addresses())
        return cli(self.cluster.mesolith, noun, words[0], "--master", masters, *words[1:], status=status, **options)

    def show(self, noun: str, name: str) -> dict:
        return json.loads(self.run(noun, "show", name, "--json").stdout)

    def apply(self, definition: dict | list, *flags: str, noun: str = "service", status: int = 0) -> subprocess.CompletedProcess:
        return self.run(noun, "apply", "-", *flags, status=status, input=json.dumps(definition))

    def web(self, version: str, **fields: Any) -> dict:
        """Returns the definition of a web server that responds with its version."""
        check = {"protocol": "MESOS_HTTP", "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 30}
        command = f"exec /usr/bin/python3 -S {self.directory}/server.py {version} {self.directory}/ready"
        return {"id": "web", "cmd": command, "cpus": 0.1, "mem": 64, "healthChecks": [check]} | fields

    def serving(self, name: str) -> list[dict]:
        return [it for it in self.show("service", name)["instances"] if it["state"] == "serving"]

    def leader(self) -> str:
        return wait("a leader", self.cluster.leader)

    def follower(self) -> str:
        """Returns the address of a running master that does not lead."""
        leader = self.leader()
        return next(it["address"] for name, it in self.cluster.masters.items() if name != leader and it["pid"])


@contextmanager
def user_of(mesolith: str, masters: int, agents: int, dns: bool = False) -> Iterator[User]:
    with Cluster(mesolith, masters, agents, dns=dns) as cluster:
        yield User(cluster)


def http(url: str, method: str = "GET", body: Any = None, **headers: str) -> tuple[int, str]:
    request = urllib.request.Request(f"http://{url}", body and json.dumps(body).encode(), headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
