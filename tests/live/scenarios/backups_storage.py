"""Storage counts as append-only only after it has refused every destructive request, however slow it is."""

import json
import os
import re
import subprocess
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random

from daemons import require, wait
from managed import GATEWAY, Hosts

from .backups_repository import overview, serve

MANUAL = Path(__file__).parents[3] / "docs/reference/data/repository.md"
LOGIN = {"RESTIC_REST_USERNAME": "user", "RESTIC_REST_PASSWORD": "secret"}


def enable(hosts: Hosts, location: str, variables: dict[str, str]) -> subprocess.CompletedProcess:
    environment = hosts.administrator() | variables | {"MESOLITH_RECOVERY_KEY": "k" * 40}
    return hosts.cli("backup", "enable", location, "--append-only", check=False, env=environment, timeout=600)


def delay(hosts: Hosts, port: int, seconds: dict[str, float]) -> str:
    """Starts a proxy of a REST server that delays the requests whose first line has a text, and returns its location."""

    class Handler(BaseHTTPRequestHandler):
        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            time.sleep(sum(value for text, value in seconds.items() if re.search(text, self.requestline)))
            server = HTTPConnection(GATEWAY, port)
            server.request(self.command, self.path, body, dict(self.headers) | {"Connection": "close"})
            response = server.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

    for method in ("GET", "HEAD", "POST", "DELETE"):
        setattr(Handler, f"do_{method}", Handler.relay)
    proxy = ThreadingHTTPServer((GATEWAY, 0), Handler)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    hosts.stack.callback(proxy.shutdown)
    return f"rest:http://{GATEWAY}:{proxy.server_port}"


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rclone="rclone", minio="minio-server", mc="minio-client")
    with Hosts(mesolith, 1) as hosts:
        hosts.all[0].init()
        check_s3(hosts)
        for port, flags in [(8001, ()), (8002, ("--append-only",))]:
            (hosts.directory / str(port)).mkdir()
            serve(hosts, hosts.directory / str(port), port, "secret", *flags)
        refused = enable(hosts, delay(hosts, 8001, {"POST .*/locks/": 4.2}), LOGIN)
        assert "is not append-only" in refused.stderr, refused
        distant = enable(hosts, delay(hosts, 8002, {"": 0.5}), LOGIN)
        assert distant.returncode == 0 and overview(hosts)["isAppendOnly"], distant


def check_s3(hosts: Hosts) -> None:
    """The manual's policy protects a bucket only with versioning."""
    url, policy = f"http://{GATEWAY}:9000", hosts.directory / "policy.json"
    environment = os.environ | {"HOME": str(hosts.directory), "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_REGION": "north",
                                "MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "rootsecret",
                                "MC_HOST_own": url.replace("//", "//root:rootsecret@")}
    words = ["minio", "server", "--quiet", f"--address={GATEWAY}:9000", hosts.directory / "s3"]
    hosts.stack.callback(subprocess.Popen(words, env=environment).kill)

    def mc(*words: str | Path, check: bool = True) -> bool:
        return subprocess.run(["mc", *words], env=environment, capture_output=True, check=check).returncode == 0

    wait("the bucket", lambda: mc("mb", "own/backups", check=False))
    policy.write_text(json.dumps(json.loads(MANUAL.read_text().split("```json")[1].split("```")[0])))
    mc("admin", "policy", "create", "own", "append", policy)
    mc("admin", "user", "add", "own", "agent", "agentsecret")
    mc("admin", "policy", "attach", "own", "append", "--user=agent")
    location, agent = f"s3:{url}/backups", {"AWS_ACCESS_KEY_ID": "agent", "AWS_SECRET_ACCESS_KEY": "agentsecret"}
    unversioned = enable(hosts, location, agent)
    assert "neither versioning nor Object Lock" in unversioned.stderr, unversioned
    mc("version", "enable", "own/backups")
    privileged = enable(hosts, location, {"AWS_ACCESS_KEY_ID": "root", "AWS_SECRET_ACCESS_KEY": "rootsecret"})
    assert "can delete versions" in privileged.stderr, privileged
    protected = enable(hosts, location, agent)
    assert protected.returncode == 0 and overview(hosts)["isAppendOnly"], (protected, hosts.all[0].log()[-3000:])
