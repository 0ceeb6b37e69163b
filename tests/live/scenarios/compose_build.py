"""`mesolith compose` builds with a real builder, honours the image's HEALTHCHECK, and logs in to a private registry.

`mesolith local`, the builder and the registry run in private PID, mount and network namespaces.
"""

import base64
import ctypes
import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import SkipTest

from builtin import http
from cluster import Cluster, new_directory, remove_cgroups
from daemons import cli, wait
from docker_run.images import build_layer, save_all

from scenarios.faults import kill_namespaces

TOOLS = {"busybox": "busybox-static", "ip": "iproute2", "nft": "nftables", "docker-registry": "docker-registry", "skopeo": "skopeo"}
REGISTRY = "127.0.0.1:5000"
DOCKERFILE = """
FROM scratch AS base
ADD root.tar /
ENV PATH=/bin
VOLUME /cache
FROM base AS release
ARG GREETING
ENV GREETING=$GREETING
COPY page /page
HEALTHCHECK --interval=1s --retries=60 CMD wget -qO- 127.0.0.1/page
CMD sleep 2; exec httpd -f -p 80 -h /
FROM base AS unused
"""
FILE = f"""
services:
  web:
    build: {{context: web, dockerfile: Otherfile, target: release, args: [GREETING]}}
    ports: ["8080:80"]
    stop_grace_period: 0s
  client:
    image: {REGISTRY}/team/plain
    command: sh -c 'wget -qO/tmp/first web/page; exec sleep 1000'
    depends_on: {{web: {{condition: service_healthy}}}}
    stop_grace_period: 0s
"""


def start_builder(directory: Path, builder: str) -> None:
    os.environ |= {"MESOLITH_BUILDER": builder, "HOME": str(directory), "DOCKER_CONFIG": str(directory / "login")}
    if builder != "docker":
        storage = directory / "storage.conf"
        storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{directory}/store"\nrunroot = "/run/store"\n')
        os.environ |= {"CONTAINERS_STORAGE_CONF": str(storage), "BUILDAH_ISOLATION": "chroot"}
        return
    os.environ["DOCKER_HOST"] = f"unix://{directory}/docker.sock"
    flags = [f"--host={os.environ['DOCKER_HOST']}", f"--data-root={directory}/docker", "--iptables=false", "--bridge=none"]
    flags += ["--exec-opt=native.cgroupdriver=cgroupfs", f"--cgroup-parent=/{directory.name}-docker"]
    with open(directory / "dockerd.log", "wb") as log:
        subprocess.Popen(["dockerd", *flags], stdout=log, stderr=log)


def start_registry(directory: Path) -> None:
    """Serves the image `team/plain` to the users `ann` and `bob`."""
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    hashed = crypt(b"hushhush", b"$2b$04$" + b"." * 22).decode()
    (directory / "users").write_text(f"ann:{hashed}\nbob:{hashed}\n")
    config = {"version": "0.1", "storage": {"inmemory": {}}, "http": {"addr": REGISTRY}}
    (directory / "registry.yml").write_text(json.dumps(config | {"auth": {"htpasswd": {"realm": "test", "path": f"{directory}/users"}}}))
    with open(directory / "registry.log", "wb") as log:
        subprocess.Popen(["docker-registry", "serve", directory / "registry.yml"], stdout=log, stderr=log)
    wait("the registry", lambda: http(f"{REGISTRY}/v2/")[0] == 401)
    save_all(directory / "archives")
    copy = ["skopeo", "copy", "--insecure-policy", "--dest-tls-verify=false", "--dest-creds=ann:hushhush"]
    cli(*copy, f"docker-archive:{directory}/archives/plain.tar", f"docker://{REGISTRY}/team/plain")


class Project:
    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster, self.directory = cluster, directory / "shop"
        login = {"auths": {REGISTRY: {"auth": base64.b64encode(b"ann:hushhush").decode()}}}
        self.write({"compose.yaml": FILE, ".env": "GREETING=hello", "web/Otherfile": DOCKERFILE, "web/page": "one"})
        self.write({"../login/config.json": json.dumps(login)})
        (self.directory / "web/root.tar").write_bytes(build_layer())

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def run(self, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        environment = os.environ | {"MESOLITH_MASTER": self.cluster.addresses()[0], "PATH": f"{self.directory}:{os.environ['PATH']}"}
        return cli(self.cluster.mesolith, *words, status=status, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL)

    def instances(self, service: str) -> set[str]:
        return {it["id"] for it in json.loads(self.run("service", "show", f"shop/{service}", "--json").stdout)["instances"]}

    def changes(self) -> list[dict]:
        return [it for it in self.cluster.journal("master-1") if any(word in it["event"] for word in ("Defined", "Secret", "ImageP"))]


def check_first_deployment(project: Project) -> None:
    assert "shop-web would be built" in project.run("compose", "up", "--dry-run").stderr
    assert "compose build" in project.run("compose", "up", "--no-build", status=1).stderr
    assert project.changes() == []
    first = project.run("compose", "up", "--wait", "--with-registry-auth")
    assert "sent 2 of 2 layers" in first.stderr and "stored your login" in first.stderr, first
    assert "the image's VOLUME" not in first.stderr, first
    # The client has started only after the server, although that takes its time.
    wait("the client's request", lambda: project.run("compose", "exec", "client", "sh", "-c", "cat /tmp/first; true").stdout == "one")
    assert project.run("compose", "exec", "web", "sh", "-c", "echo $GREETING").stdout == "hello\n"
    before = project.changes()
    assert "building" not in project.run("compose", "up", "-d").stderr
    again = project.run("compose", "up", "-d", "--build")
    assert "building" in again.stderr and "no changes" in again.stderr and project.changes() == before, again


def check_update(project: Project) -> None:
    client = project.instances("client")
    project.write({"web/Otherfile": DOCKERFILE.replace("COPY page", "COPY absent")})
    assert "compose.yaml:4: services.web.build" in project.run("compose", "up", "--build", status=1).stderr
    project.write({"web/Otherfile": DOCKERFILE.replace("sleep 2; ", ""), "web/page": "two"})
    assert "sent 1 of 2 layers" in project.run("compose", "build", "-q").stderr
    project.run("compose", "up", "-d")
    wait("the new page", lambda: http("127.0.0.1:8080/page") == (200, "two"))
    project.run("compose", "rollback")
    wait("the old page", lambda: http("127.0.0.1:8080/page") == (200, "one"))
    assert "sent 0 of 2 layers" in project.run("image", "push", "shop-web", "shop/copy").stderr

    helper = """#!/bin/sh\necho '{"Username": "bob", "Secret": "hushhush"}'\n"""
    project.write({"docker-credential-test": helper, "../login/config.json": json.dumps({"credsStore": "test"})})
    (project.directory / "docker-credential-test").chmod(0o755)
    for flags, count in [([], 1), (["--with-registry-auth"], 2)]:
        project.run("compose", "run", *flags, "--no-deps", "client", "true")
        assert sum(it["event"] == "SecretSet" for it in project.changes()) == count
    project.run("compose", "up", "-d")
    assert project.instances("client") == client


def main(mesolith: str, directory: Path, builder: str) -> None:
    assert os.getpid() == 1, "the namespaces are not private; use tests/live/run compose-build"
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    start_builder(directory, builder)
    start_registry(directory)
    with Cluster(mesolith, 1, 1, f"{directory}/{directory.name}") as cluster:
        wait("the builder", lambda: subprocess.run([builder, "images"], capture_output=True, check=False).returncode == 0)
        project = Project(cluster, directory)
        check_first_deployment(project)
        check_update(project)


def run(mesolith: str, _: random.Random, builder: str = "docker") -> None:
    tools = TOOLS | ({"dockerd": "docker.io"} if builder == "docker" else {builder: builder})
    missing = [package for tool, package in tools.items() if not shutil.which(tool)]
    if missing or os.geteuid() != 0:
        raise SkipTest(f"needs {', '.join(missing) or 'root'}")
    namespaces = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net"]
    directory = new_directory()
    process = subprocess.Popen([*namespaces, sys.executable, "-m", __name__, mesolith, directory, builder], cwd=Path(__file__).parents[1])
    try:
        status = process.wait()
    finally:
        kill_namespaces(process)
        remove_cgroups(Path(directory).name + "*")
    assert status == 0, f"status {status}; files are kept in {directory}"
    shutil.rmtree(directory)


def run_others(mesolith: str, rng: random.Random) -> None:
    for builder in ("podman", "buildah"):
        run(mesolith, rng, builder)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
