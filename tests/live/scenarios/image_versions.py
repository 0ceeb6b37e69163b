"""A version of a service runs one image, while its tag moves in a real registry."""

import hashlib
import json
import os
import random
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import SkipTest, mock

from builtin import User, http, user_of
from cluster import free_ports
from daemons import wait
from docker_run.images import add, build_layer

TOOLS = {"docker-registry": "docker-registry", "skopeo": "skopeo", "busybox": "busybox-static"}


@contextmanager
def registry(directory: Path) -> Iterator[str]:
    address = f"127.0.0.1:{free_ports(1)}"
    config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(directory / "registry")}}, "http": {"addr": address}}
    (directory / "registry.yml").write_text(json.dumps(config))
    with open(directory / "registry.log", "wb") as log:
        process = subprocess.Popen(["docker-registry", "serve", directory / "registry.yml"], stdout=log, stderr=log)

    def responds() -> bool:
        try:
            return http(f"{address}/v2/")[0] == 200
        except OSError:
            return False

    try:
        wait("the registry", responds)
        yield address
    finally:
        process.kill()
        process.wait()


def push(directory: Path, name: str, release: str) -> None:
    layer = build_layer()
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    config = {"os": "linux", "config": {"Env": ["PATH=/bin", "HOST=0.0.0.0", f"RELEASE={release}"]}, "rootfs": rootfs}
    archive = directory / f"{release}.tar"
    with tarfile.open(archive, "w") as tar:
        add(tar, "manifest.json", json.dumps([{"Config": "config.json", "Layers": ["layer.tar"]}]).encode())
        add(tar, "config.json", json.dumps(config).encode())
        add(tar, "layer.tar", layer)
    copy = ["skopeo", "copy", "--quiet", "--insecure-policy", "--dest-tls-verify=false"]
    subprocess.run([*copy, f"docker-archive:{archive}", f"docker://{name}"], check=True)


def releases(user: User) -> list[str]:
    """Returns what the serving instances respond with."""
    return [http(f"127.0.0.1:{it['ports'][0]}/")[1].strip() for it in user.serving("web")]


def web(name: str, instances: int, is_forced: bool) -> dict:
    return {
        "id": "web",
        "cmd": "echo $RELEASE >/tmp/index.html; exec httpd -f -p $PORT -h /tmp",
        "cpus": 0.1,
        "mem": 64,
        "instances": instances,
        "container": {"type": "MESOS", "docker": {"image": name, "forcePullImage": is_forced}},
        "healthChecks": [{"protocol": "MESOS_TCP", "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 30}],
        "mesolith": {"withdrawalSeconds": 0},
    }


def check_variables(user: User, name: str) -> None:
    """The image's HOST stays in a Compose service on the host network, and Marathon's replaces it in an app."""
    service = {"image": name, "network_mode": "host", "command": "sleep 1000", "stop_grace_period": "0s"}
    (user.directory / "compose.yaml").write_text(json.dumps({"name": "own", "services": {"web": service}}))
    user.run("compose", "up", "--wait", cwd=user.directory)
    for service_id, is_kept in [("own/web", True), ("web", False)]:
        host = user.run("service", "exec", service_id, "--", "sh", "-c", "echo $HOST", input="").stdout
        assert host.strip() and (host == "0.0.0.0\n") == is_kept, (service_id, host)


def run(mesolith: str, _: random.Random) -> None:
    missing = [package for tool, package in TOOLS.items() if not shutil.which(tool)]
    if missing or os.geteuid() != 0:
        raise SkipTest(f"needs {', '.join(missing) or 'root'}")
    with mock.patch.dict(os.environ, MESOLITH_ISOLATION="filesystem/linux,cgroups/cpu,cgroups/mem"), user_of(mesolith, 1, 2) as user:
        with registry(user.directory) as address:
            name = f"{address}/web:latest"
            push(user.directory, name, "old")
            user.apply(web(name, 1, True))
            check_variables(user, name)
            push(user.directory, name, "new")
            user.run("service", "scale", "web", "3")
            assert releases(user) == ["old"] * 3
            assert f"{name}@sha256:" in user.run("service", "show", "web").stdout
            user.run("service", "restart", "web")
            assert releases(user) == ["new"] * 3
            user.run("service", "rollback", "web")
            assert releases(user) == ["old"] * 3
            user.apply(web(name, 2, False) | {"constraints": [["hostname", "GROUP_BY"]]})
        # The agents have stored the new image under the tag, and the old one under its digest.
        user.run("service", "restart", "web")
        assert releases(user) == ["old"] * 2
