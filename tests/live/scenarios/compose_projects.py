"""A member deploys production and a preview: neither gets the other's build or network, and the preview leaves no trace."""

import hashlib
import json
import random
import shutil
from pathlib import Path
from typing import Any

from builtin import http
from daemons import require, wait
from docker_run.images import build_layer, save, save_all
from managed import Hosts
from tenants.team import start_team

from .compose import TOOLS

COMMON = {"image": "plain", "command": "httpd -f -p 80 -h /etc", "stop_grace_period": "0s"}
FAST = {"monitor": "0s", "withdrawal": "0s"}
# Stands in for Docker, which the scenario `compose-build` runs. The image is an archive in the working directory.
BUILDER = """#!/bin/sh
case $1 in save) cat site.tar ;; image) exit 1 ;; esac
"""
REFUSED = """services:
  mail:
    image: plain
    ports:
      - 8025:80
      - 25:25
    volumes:
      - /etc/localtime:/etc/localtime:ro
      - /var/log:/logs:ro
  report:
    image: plain
    cap_add: [SYS_ADMIN]
    x-mesolith: {schedule: "0 3 * * *"}
"""


class Checkout:
    def __init__(self, hosts: Hosts, environment: dict[str, str], name: str, directory: str = "") -> None:
        self.hosts, self.name, self.directory = hosts, name, hosts.directory / (directory or name)
        self.environment = environment | {"MESOLITH_NAMESPACE": "team", "PATH": f"{hosts.directory}/bin:{environment['PATH']}"}

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def define(self, services: dict[str, dict], **sections: Any) -> None:
        def extension(own: dict) -> dict:
            return own if "schedule" in own else FAST | own

        services = {name: COMMON | keys | {"x-mesolith": extension(keys.get("x-mesolith", {}))} for name, keys in services.items()}
        self.write({"compose.yaml": json.dumps({"services": services} | sections, indent=1)})

    def run(self, *words: str, status: int = 0) -> str:
        result = self.hosts.cli(*words, check=False, cwd=self.directory, env=self.environment, input="")
        assert result.returncode == status, result
        return result.stdout + result.stderr

    def compose(self, *words: str, status: int = 0) -> str:
        return self.run("compose", "-p", self.name, *words, status=status)

    def shell(self, service: str, script: str) -> list[str]:
        return self.compose("exec", service, "sh", "-ec", script).split()

    def expect(self, service: str, expected: dict[str, bool]) -> None:
        """Waits until a container reaches exactly the expected services, by name, by service address and by instance address."""
        listed = {shown["id"]: shown for shown in json.loads(self.run("network", "show", "--json"))["services"]}
        targets = {}
        for name, is_open in expected.items():
            shown, full_name = listed[f"/team/{name}"], ".".join(reversed(name.split("/"))) + ".team.cluster.internal"
            targets |= dict.fromkeys([full_name, shown["address"], shown["endpoints"][0]], is_open)
        script = f"for to in {' '.join(targets)}; do timeout 5 wget -qO/dev/null $to/passwd 2>/dev/null && echo $to || true; done"
        wait(f"{self.name}/{service} to reach {expected}", lambda: self.shell(service, script) == [to for to in targets if targets[to]])


def site(hosts: Hosts, environment: dict[str, str], name: str) -> Checkout:
    checkout = Checkout(hosts, environment, name)
    web = {"build": ".", "image": "site", "networks": ["default", "back"], "secrets": ["password"]}
    web |= {"environment": {"DB": "http://db.prod.team.cluster.internal/"}}
    web |= {"x-mesolith": {"ingress": {"host": "${COMPOSE_PROJECT_NAME}.test", "port": 80}}}
    db = {"networks": ["back"], "volumes": ["rows:/rows", "./files:/files"]}
    sections = {"networks": {"back": {"internal": True}}, "volumes": {"rows": {}}, "secrets": {"password": {"file": "password"}}}
    checkout.define({"web": web, "db": db}, **sections)
    checkout.write({"password": "hush", "files/a": "a"})
    save(checkout.directory, "site", {"Env": ["PATH=/bin", f"BRANCH={name}"]}, build_layer())
    return checkout


def traces(hosts: Hosts, name: str) -> list[str]:
    """Lists the administrator's listings and the agents' volumes that contain a project's name."""
    paths = [f"/api/workloads/{kind}" for kind in ("services", "jobs", "volumes", "secrets", "undefined")]
    responses = {path: hosts.request("GET", path) for path in [*paths, "/api/images", "/api/network", "/api/ingress", "/v2/groups"]}
    assert all(status == 200 for status, _ in responses.values()), responses
    found = [path for path, (_, text) in responses.items() if name in text]
    found += [kind for kind in ("compose", "releases", "projects") if has_records(hosts, f"/api/workloads/{kind}/team/{name}")]
    return found + [str(path) for host in hosts for path in host.work_dir.glob(f"**/volumes/roles/team/*{name}*")]


def has_records(hosts: Hosts, path: str) -> bool:
    status, text = hosts.request("GET", path)
    return status == 200 and any(json.loads(text).values())


def check_closing(hosts: Hosts, environment: dict[str, str]) -> Checkout:
    """Returns a project with the service `open`, which is as open as those that release 0.5.0 has deployed."""

    def definition(name: str) -> dict:
        return json.loads(hosts.request("GET", f"/api/workloads/services/team/old/{name}")[1])["spec"]

    def network(name: str) -> dict:
        return definition(name)["template"]["network"]["cluster"]

    old, services = Checkout(hosts, environment, "old"), {"api": {}, "open": {}}
    old.define(services)
    old.compose("up", "--wait")
    assert network("api")["private"]
    definitions = [definition(name) for name in services]
    for each in definitions:
        del each["template"]["network"]["cluster"]["private"]
    status, body = hosts.request("PUT", "/api/workloads/groups/team/old?origin=compose", {"services": definitions})
    assert status == 200, body
    old.run("job", "run", "team.client.fetch", "--no-start", "--image=plain", "--", "wget api.old.team.cluster.internal")
    old.compose("up", "--wait")
    assert "private" not in network("api")
    old.define(services | {"api": {"environment": {"VERSION": "2"}}})
    assert "/team/client/fetch uses /team/old/api" in old.compose("up", "-d", status=1)
    old.define(services | {"api": {"x-mesolith": {"allow": "/team/client"}}})
    old.compose("up", "--wait", "api")
    assert network("api")["private"] and "private" not in network("open")
    old.run("job", "remove", "team.client.fetch")
    return old


def check_preview(hosts: Hosts, environment: dict[str, str]) -> Checkout:
    production, preview = site(hosts, environment, "prod"), site(hosts, environment, "pr-7")
    production.compose("up", "--wait")
    volumes = json.loads(production.run("service", "volumes", "team/prod", "--json"))
    assert {volume["name"]: volume["kind"] for volume in volumes} == {"rows": "named", "files.bind": "directory"}, volumes
    preview.compose("up", "--wait", "--build")
    assert "no changes" in production.compose("up", "-d")
    assert [checkout.shell("web", "echo $BRANCH") for checkout in (production, preview)] == [["prod"], ["pr-7"]]
    preview.expect("web", {"pr-7/db": True, "prod/web": False, "prod/db": False})
    references = json.loads(preview.run("network", "references", "--json"))
    assert [(row["from"], row["to"], row["allowed"]) for row in references] == [("/team/pr-7/web", "/team/prod/db", False)], references
    assert "private networks of /team/prod" in preview.run("network", "explain", "team/pr-7/web", "/team/prod/db", status=1)

    old = check_closing(hosts, environment)
    preview.expect("web", {"old/open": True})
    preview.compose("up", "-d", "--isolate")
    preview.expect("web", {"pr-7/db": True, "prod/web": False, "old/open": False})
    production.expect("web", {"prod/db": True, "pr-7/web": False, "old/open": True})
    old.compose("down", "--purge")

    assert "name it with -p" in preview.run("compose", "down", "--purge", status=1)
    assert len(traces(hosts, "pr-7")) >= 12, traces(hosts, "pr-7")
    kept = traces(hosts, "prod")
    shutil.rmtree(preview.directory)
    preview.directory = hosts.directory
    for _ in range(2):
        preview.compose("down", "--purge")
    wait("the preview's last trace to vanish", lambda: not traces(hosts, "pr-7"))
    assert traces(hosts, "prod") == kept
    return production


def check_shared_networks(hosts: Hosts, environment: dict[str, str]) -> None:
    tools = Checkout(hosts, environment, "tools")
    tools.define({"joined": {"networks": ["back"]}, "apart": {}}, networks={"back": {"external": True, "name": "prod_back"}})
    tools.compose("up", "--wait")
    for flags in ([], ["--off"]):
        hosts.cli("namespace", "isolate", "team", *flags)
        tools.expect("apart", {"prod/web": False, "prod/db": False})
        tools.expect("joined", {"prod/web": True, "prod/db": True})
    assert "no service is stopped" in tools.compose("rm", "-f")
    tools.compose("stop", "apart")
    tools.compose("--ansi", "never", "--progress", "plain", "rm", "-f")
    assert "apart" not in (listed := tools.run("service", "list")) and "joined" in listed, listed
    tools.compose("down", "--rmi", "local")


def check_ordinary_file(hosts: Hosts, environment: dict[str, str]) -> None:
    mail = Checkout(hosts, environment, "mail")
    mail.write({"compose.yaml": REFUSED, "keys/token": "classified", "keys/readme": " public"})
    errors = [line for line in mail.compose("up", "-d", status=1).splitlines() if "error: " in line and "compose.yaml:" in line]
    assert sorted(int(line.split("compose.yaml:")[1].split(":")[0]) for line in errors) == [6, 9, 12], errors
    hosts.cli("namespace", "grant-port", "team", "25")
    mounts = ["/etc/localtime:/etc/localtime", "/usr/share/zoneinfo/Absent:/absent:ro", "/dev/urandom:/dev/random"]
    mounts += ["./theme:/theme:ro", "./keys:/keys:ro"]
    mail.define({"smtp": {"ports": ["25:80"], "ulimits": {"memlock": -1}, "volumes": mounts}}, secrets={"token": {"file": "keys/token"}})
    mail.compose("up", "--wait")
    script = "ulimit -l; head -c 8 /dev/random | wc -c; wc -c </etc/localtime; ls /theme; cat /keys/token /keys/readme"
    locked_kb = hosts.all[0].run("sh", "-c", "ulimit -l 65536; ulimit -Hl").stdout.strip()
    assert mail.shell("smtp", script) == [locked_kb, "8", str(Path("/etc/localtime").stat().st_size), "classified", "public"]
    assert mail.shell("smtp", "grep ' /etc/localtime ' /proc/mounts")[3].startswith("ro,")
    mounts = json.loads(mail.run("service", "show", "team/mail/smtp", "--json"))["template"]["containers"][0]["mounts"]
    uploaded = next(mount for mount in mounts if mount["path"] == "/keys")["source"]["directory"]
    assert uploaded["token"]["digest"] == hashlib.sha256().hexdigest(), uploaded
    wait("the granted port", lambda: http(f"{hosts.all[0].ip}:25/passwd")[0] == 200)
    assert "publishes the port" in hosts.cli("namespace", "revoke-port", "team", "25", check=False).stderr
    assert "no changes" in mail.compose("up", "-d", "--timeout", "5")
    mail.compose("down")


def check_local_paths(hosts: Hosts, environment: dict[str, str]) -> None:
    first, fresh = Checkout(hosts, environment, "pages"), Checkout(hosts, environment, "pages", "fresh")
    first.write({"html/index": "1", "html/old": "1", "html/logo": "\0", "html/uploads/photo": "seeded"})
    fresh.write({"html/index": "1"})
    for checkout in (first, fresh):
        checkout.define({"web": {"volumes": ["./html:/w"]}})
    first.compose("up", "--wait")
    first.shell("web", "echo >/w/rows")
    assert "--delete-missing" in fresh.compose("up", "--wait")
    assert "such as uploads" in fresh.compose("up", "--wait", "--delete-missing", "html", status=1)
    assert "/w/uploads/photo" in fresh.compose("up", "--wait", "--delete-missing", "html/*")
    assert fresh.shell("web", "ls /w; cat /w/uploads/photo") == ["index", "rows", "uploads", "seeded"]
    assert "no changes" in fresh.compose("up", "-d")
    (fresh.directory / "html").rename(fresh.directory / "public")
    fresh.define({"web": {"volumes": ["./public:/w"]}})
    assert "`volume: html.bind` to keep it" in fresh.compose("up", "-d", status=1)
    fresh.define({"web": {"volumes": [{"type": "bind", "source": "./public", "target": "/w", "x-mesolith": {"volume": "html.bind"}}]}})
    assert "no changes" in fresh.compose("up", "-d")


def start(hosts: Hosts) -> dict[str, str]:
    save_all(hosts.registry)
    (hosts.directory / "bin").mkdir()
    (hosts.directory / "bin/docker").write_text(BUILDER)
    (hosts.directory / "bin/docker").chmod(0o755)
    return start_team(hosts) | {"MESOLITH_BUILDER": "docker"}


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 2) as hosts:
        environment = start(hosts)
        production = check_preview(hosts, environment)
        check_shared_networks(hosts, environment)
        assert "deleted the image" not in production.compose("down", "--rmi", "local")
        assert "deleted the image team/prod/site:latest" in production.compose("down", "--rmi", "all")
        check_ordinary_file(hosts, environment)
        check_local_paths(hosts, environment)


def run_preview(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 1) as hosts:
        check_preview(hosts, start(hosts))
