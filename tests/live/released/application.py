"""A team member's Compose application on managed hosts, and the checks that it runs as defined."""

import contextlib
import hashlib
import io
import json
import shutil
import subprocess
import tarfile
from pathlib import Path

from builtin import http
from cluster import descendants
from daemons import cli, wait
from docker_run.images import add
from managed import Host, Hosts
from web.clients import Site

APPLETS = ("sh", "cat", "grep", "httpd", "id", "sleep", "wget")
# Reports the container's settings, and serves a directory.
START = b"""#!/bin/sh
{
  echo "secret $(cat /run/secrets/password)"
  echo "page $(cat /site/index.html)"
  echo "user $(id -u):$(id -G)"
  echo "files $(ulimit -Sn):$(ulimit -Hn)"
  echo "backlog $(cat /proc/sys/net/core/somaxconn)"
  grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/self/status
  grep legacy /etc/hosts
} >/tmp/report
echo "started $1"
httpd -p 8000 -h "$2" && SERVICE=$1 exec sleep 1d
"""
# The capabilities are Docker's without NET_RAW and MKNOD.
CONFINED = {"secret": "sesame", "page": "welcome", "CapBnd:": "00000000a00405fb", "Seccomp:": "2"}
CONFIGURED = CONFINED | {"user": "1234:1234 29", "files": "512:768", "backlog": "321", "10.77.0.200": "legacy"}
CONFIGURED |= {"CapBnd:": "0000000000000401", "NoNewPrivs:": "1"}
STATES = {"store": "healthy", "migrate": "completed", "web": "healthy", "worker": "healthy", "plain": "healthy"}


def save_image(path: Path, has_busybox: bool) -> None:
    """Writes an archive of `docker save`. Without busybox, the image needs that in a volume at /tools."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        for name in ("bin", "etc", "home", "tmp", "tools"):
            add(tar, name, type=tarfile.DIRTYPE)
        if has_busybox:
            add(tar, "tools/busybox", Path(shutil.which("busybox")).read_bytes())
        for name in APPLETS:
            add(tar, f"bin/{name}", type=tarfile.SYMTYPE, linkname="../tools/busybox")
        add(tar, "bin/start", START)
        add(tar, "etc/passwd", b"root:x:0:0::/:/bin/sh\napp:x:1234:1234::/home/app:/bin/sh\n")
        add(tar, "etc/group", b"root:x:0:\napp:x:1234:\naudio:x:29:\n")
        add(tar, "home/app", type=tarfile.DIRTYPE, uid=1234, gid=1234)
        add(tar, "home/app/rows", b"seed\n", uid=1234)
    config = {"Env": ["PATH=/bin"], "Healthcheck": {"Test": ["CMD-SHELL", "wget -qO- 127.0.0.1:8000"], "Interval": 10**9}}
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}"]}
    with tarfile.open(path, "w") as tar:
        add(tar, "manifest.json", json.dumps([{"Config": "config.json", "RepoTags": ["app:1"], "Layers": ["layer.tar"]}]).encode())
        add(tar, "config.json", json.dumps({"os": "linux", "config": config, "rootfs": rootfs}).encode())
        add(tar, "layer.tar", layer.getvalue())


def processes() -> dict[str, set[int]]:
    """Returns the pids of each service's instances."""
    found: dict[str, set[int]] = {}
    for pid in descendants():
        with contextlib.suppress(OSError):
            for variable in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                if variable.startswith(b"SERVICE=") and Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"sleep\0"):
                    found.setdefault(variable.decode().removeprefix("SERVICE="), set()).add(pid)
    return found


class Application:
    """The project `shop` of the member `ann`, whose CLI is the binary `client`."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.client, self.directory = hosts, hosts.mesolith, hosts.directory / "shop"
        self.release = 1

    def run(self, *words: str | Path, text: str = "", **options: object) -> subprocess.CompletedProcess:
        variables = {"XDG_CONFIG_HOME": str(self.hosts.directory / "ann"), "MESOLITH_NAMESPACE": "team", "RELEASE": str(self.release)}
        return cli(self.client, *words, cwd=self.directory, env=self.hosts.environment | variables, input=text, **options)

    def log_in(self) -> None:
        master, token = self.hosts.masters()[0], self.hosts.cli("token", "create", "ann")
        self.run("login", master.address, f"--ssl-ca-file={master.work_dir}/node/ca.pem", "--token-file=-", text=token)

    def deploy(self, has_busybox: bool = True) -> None:
        (self.directory / "site").mkdir(parents=True)
        (self.directory / "site/index.html").write_text("welcome")
        (self.directory / "password.txt").write_text("sesame")
        shutil.copy(Path(__file__).with_name("compose.yaml"), self.directory)
        save_image(self.hosts.directory / "app.tar", has_busybox)
        self.hosts.cli("namespace", "create", "team", "--operator=ann")
        self.log_in()
        self.run("image", "push", self.hosts.directory / "app.tar")
        self.run("compose", "up", "--wait")
        self.execute("store", "echo order >>rows")
        (self.directory / "ingress.pem").write_text(self.hosts.cli("ingress", "ca"))

    def execute(self, service: str, script: str) -> str:
        return self.run("compose", "exec", service, "sh", "-c", script).stdout

    def check_second_writers(self) -> None:
        """Neither a renamed service nor a copy of it may start beside the writer of a volume."""
        (self.directory / "renamed.yaml").write_text((self.directory / "compose.yaml").read_text().replace("worker", "renamed"))
        assert "still writes" in self.run("compose", "-f", "renamed.yaml", "up", "-d", status=1).stderr
        assert "name a command" in self.run("compose", "run", "worker", status=1).stderr

    def wait_healthy(self) -> None:
        def states() -> dict[str, str]:
            return {row["service"]: row["state"] for row in json.loads(self.run("compose", "ps", "--format=json").stdout)}

        wait("the application", lambda: states() == STATES and sum(map(len, processes().values())) == 5)

    def check_instances(self) -> None:
        """Checks each instance's settings, the volumes' data, and a connection between two services."""
        self.wait_healthy()
        for service, pids in processes().items():
            for pid in pids:
                report = dict(line.split(maxsplit=1) for line in Path(f"/proc/{pid}/root/tmp/report").read_text().splitlines())
                assert report.items() >= (CONFINED if service == "plain" else CONFIGURED).items(), (service, report)
        rows = self.execute("worker", "cat /shared/rows && wget -qO- store:8000/rows && ! (: >>/shared/rows) && cat rows").split()
        assert rows[:5] == ["seed", "order", "seed", "order", "seed"], rows
        assert set(map(int, rows[5:])) == set(range(1, self.release + 1)), rows
        assert self.execute("plain", "cat /shared/rows") == "seed\norder\n"

    def check_reachable(self, host: Host) -> None:
        """Requests the page through the host's published port, and through its ingress with the original CA."""
        site = Site("shop.test", host.ip, ca=(self.directory / "ingress.pem").read_text())

        def page() -> bytes:
            with contextlib.closing(site.connect()) as connection:
                connection.request("GET", "/")
                return connection.getresponse().read()

        wait("the published port", lambda: http(f"{host.ip}:8080/") == (200, "welcome"))
        wait("the ingress", lambda: page() == b"welcome")

    def replace(self, services: set[str], *words: str) -> subprocess.CompletedProcess:
        """Runs a Compose command, which must replace the processes of exactly these services."""
        before, result = processes(), self.run("compose", *words)
        self.wait_healthy()
        assert {name for name, pids in processes().items() if pids != before[name]} == services, result
        return result

    def check_unchanged_up(self) -> None:
        # The first `up` after the upgrade records that the containers are kept, and runs no step.
        errors = self.replace(set(), "up", "-d").stderr
        assert "/migrate" not in errors, errors
        result = self.replace(set(), "up", "-d")
        assert "no changes" in result.stderr, result

    def update(self) -> None:
        """Runs the step, and a stop-first update of the worker."""
        self.release += 1
        self.replace({"worker"}, "up", "-d")
        self.check_instances()
