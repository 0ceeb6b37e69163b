"""The leader carries out a member's releases, whatever happens to the client, and keeps their files for the web UI."""

import json
import os
import re
import subprocess
from pathlib import Path
from random import Random
from typing import Any

from daemons import require, wait
from managed import Hosts

from .backups import Shop, start_cluster

PRIVATE = "hushhush"
# The migration of a version that starts with "slow" waits for a file.
FILE = f"""# {PRIVATE}-comment
name: shop
x-common: &common {{image: "team/plain:1", stop_grace_period: 0s}}
services:
  migrate:
    <<: *common
    command:
      - sh
      - -c
      - |
        echo begin-$V >>/data/log
        case $V in slow*) until [ -e /data/$V ]; do sleep 0.3; done;; bad) echo no such table >&2; exit 1;; esac
        echo end-$V >>/data/log
    volumes: [data:/data]
  web:
    <<: *common
    command: [sleep, "100000"]
    environment: {{V: $V, GREETING: hello}}
    env_file: web.env
    x-mesolith: {{monitor: 0s}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    volumes: [data:/data, "./site:/site:ro", ./uploads:/uploads]
    secrets: [password, token]
    configs: [settings]
  report:
    image: team/plain:1
    command: [echo, $V]
    x-mesolith: {{schedule: "0 0 1 1 *"}}
volumes: {{data: {{}}}}
secrets: {{password: {{file: password.txt}}, token: {{environment: TOKEN}}}}
configs: {{settings: {{file: settings.txt}}}}
"""
FILES = {"compose.yaml": FILE, "site/page": "one", "uploads/first": "", "web.env": "A=1", "settings.txt": "set"}
FILES |= {"password.txt": f"{PRIVATE}-password", ".env": f"V=1\nTOKEN={PRIVATE}-token"}


class Project:
    def __init__(self, shop: Shop, files: dict[str, str]) -> None:
        self.shop = shop
        for name, text in files.items():
            (shop.directory / name).parent.mkdir(exist_ok=True)
            (shop.directory / name).write_text(text)

    def call(self, method: str, path: str, body: Any = None, token: str | None = None, status: int = 200) -> Any:
        token = token or self.shop.environment["MESOLITH_TOKEN"]
        found, text = self.shop.hosts.request(method, f"/api/workloads/{path}", body, token=token)
        assert found == status, (found, text)
        return json.loads(text)

    def latest(self) -> dict:
        return self.call("GET", "releases/team/shop")["releases"][0]

    def start(self, *words: str, version: str = "1") -> subprocess.Popen:
        """Starts a command, and returns once the leader has its release."""
        before, shop = self.latest()["number"], self.shop
        command = [shop.hosts.mesolith, "compose", "--namespace", "team", *words]
        client = subprocess.Popen(command, cwd=shop.directory, env=shop.environment | {"V": version}, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        wait("the release", lambda: client.poll() is not None or self.latest()["number"] > before)
        assert self.latest()["number"] > before, client.communicate()
        return client

    def settle(self) -> None:
        wait("the end of the release", lambda: self.latest()["endedAt"])
        assert self.latest()["state"] == "succeeded", self.latest()

    def sh(self, script: str) -> list[str]:
        return self.shop.compose("exec", "web", "sh", "-ec", script).split()

    def log(self) -> Path:
        """Returns the migrations' log on the agent's disk."""
        [path] = self.shop.hosts.all[0].work_dir.glob("agent/volumes/roles/*/*/log")
        return path

    def versions(self) -> list[str]:
        """Returns the versions of the server, the data and the scheduled job."""
        job = re.findall(r'"echo", "(\w+)"', json.dumps(self.call("GET", "jobs/team.shop.report")["template"]))
        return [*self.sh("echo $V; tail -n1 /data/log | sed s/end-//"), *job]


def finish(client: subprocess.Popen, status: int) -> str:
    output, _ = client.communicate(timeout=300)
    assert client.returncode == status, output
    return output


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 1) as hosts:
        project = Project(start_cluster(hosts), FILES)
        assert "release 1 succeeded" in project.shop.compose("up", "--wait")
        check_stored_file(project)
        check_overlaps(project)
        check_killed_clients(project)
        assert "ReleaseAdvanced" in project.shop.run("events", "--since=1h")
        project.shop.compose("down")
        assert not project.call("GET", "releases/team/shop")["releases"]
        project.call("GET", "compose/team/shop", status=404)


def check_stored_file(project: Project) -> None:
    hosts, stored = project.shop.hosts, project.call("GET", "compose/team/shop")
    assert stored["files"] == [{"name": "compose.yaml", "text": FILE}] and "TOKEN" not in stored["variables"], stored
    edit = {key: stored[key] for key in ("name", "namespace", "release")} | {"file": FILE}
    plan = project.call("POST", "compose?dryRun=true", edit)
    assert not plan["services"] and [job["action"] for job in plan["jobs"]] == ["unchanged"], plan
    for old, new in [("./site", "./other"), ("password.txt", "other.txt"), ("env_file: web.env", "build: .")]:
        assert "compose.yaml:" in json.dumps(project.call("POST", "compose", edit | {"file": FILE.replace(old, new)}, status=400))
    assert project.call("POST", "compose", edit | {"file": FILE.replace("hello", "edited")})["release"] == 2
    project.settle()
    found = project.sh("echo $GREETING $V $A; for f in /site/page /settings /run/secrets/*; do cat $f; echo; done; ls /uploads")
    assert found == ["edited", "1", "1", "one", "set", f"{PRIVATE}-password", f"{PRIVATE}-token", "first"], found

    hosts.cli("namespace", "create", "team", "--viewer", "vic")
    viewer = json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": "vic"})[1])["token"]
    shown = json.dumps(project.call("GET", "compose/team/shop", token=viewer))
    assert "GREETING" in shown and "edited" not in shown and PRIVATE not in shown, shown
    project.call("POST", "compose?dryRun=true", edit, token=viewer, status=403)
    contents = [path.read_bytes() for path in (hosts.all[0].work_dir / "master").rglob("*") if path.is_file()]
    assert any(b"ReleaseSourceStored" in content for content in contents) and not any(PRIVATE.encode() in content for content in contents)
    hosts.cli("secret", "key", "rotate")
    assert project.call("GET", "compose/team/shop?release=1") == stored


def check_overlaps(project: Project) -> None:
    first = project.start("up", "--wait", version="slow1")
    wait("the migration", lambda: "begin-slow1" in project.log().read_text())
    second = project.start("up", "--wait", version="slow2")
    assert project.latest()["detail"] == "the step /team/shop/migrate is running", project.latest()
    project.log().with_name("slow1").touch()
    assert "release 3 was superseded" in finish(first, 1)
    wait("the migration that hangs", lambda: "begin-slow2" in project.log().read_text())
    finish(project.start("up", "--wait", "--interrupt", version="2"), 0)
    finish(second, 1)
    assert project.log().read_text().split()[-5:] == ["begin-slow1", "end-slow1", "begin-slow2", "begin-2", "end-2"]
    assert project.versions() == ["2"] * 3


def check_killed_clients(project: Project) -> None:
    shop, hosts = project.shop, project.shop.hosts
    assert "backups are off" in shop.compose("up", "-d", "--snapshot", status=1)
    hosts.cli("backup", "enable", hosts.directory / "repository")
    project.start("up", "--wait", "--snapshot", version="3").kill()
    project.settle()
    assert project.versions() == ["3"] * 3 and project.latest()["snapshotAt"]

    project.sh("touch /data/row")
    output = finish(project.start("up", "--wait", "--snapshot", version="bad"), 1)
    assert "no such table" in output and "--with-data" in output, output
    project.start("rollback", "--with-data").kill()
    hosts.all[0].kill_master()
    wait("the next leader", lambda: hosts.cli("service", "list", check=False).returncode == 0)
    project.settle()
    assert project.versions() == ["3"] * 3 and "row" in project.sh("ls /data")


def run_long(mesolith: str, random: Random) -> None:
    """Deploys 200 releases with a changing mount of 12 MiB, and prints the master's resident memory."""
    require(nft="nftables")
    web = {"image": "team/plain:1", "command": "sleep 100000", "stop_grace_period": "0s", "volumes": ["./dist:/www:ro"]}
    file = json.dumps({"name": "shop", "services": {"web": web | {"x-mesolith": {"monitor": "0s"}}}})
    count, resident = int(os.environ.get("RELEASES", "200")), []
    with Hosts(mesolith, 1) as hosts:
        project = Project(start_cluster(hosts), {"compose.yaml": file, "dist/bundle": ""})
        status = Path(f"/proc/{hosts.all[0].daemon('master')}/status")
        for number in range(1, count + 1):
            (project.shop.directory / "dist/bundle").write_bytes(f"{number}\n".encode() + random.randbytes(12 << 20))
            assert f"release {number} succeeded" in project.shop.compose("up", "--wait")
            resident.append(int(re.findall(r"VmRSS:\s+(\d+)", status.read_text())[0]) >> 10)
            if number % 10 == 0:
                print(f"releases {number - 9} to {number}: {min(resident[-10:])} to {max(resident[-10:])} MiB", flush=True)
        project.shop.compose("rollback")
        assert project.sh("head -n1 /www/bundle") == [str(count - 1)]
    quarter = count // 4
    assert min(resident[-quarter:]) < 1.25 * max(resident[quarter : 2 * quarter]), resident
