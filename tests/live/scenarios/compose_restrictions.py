"""The settings of a Compose file that restrict or protect take effect in its containers."""

import json
import random
import shutil
import subprocess
from typing import Any

from daemons import require
from docker_run.images import save_all
from managed import Hosts
from second_day import images

from .compose import TOOLS
from .compose_mounts import COMMON, Checkout


def define(project: Checkout, **keys: Any) -> None:
    files = {"secrets": {"key": {"file": "key"}}, "configs": {"site": {"file": "site"}}}
    project.write({"compose.yaml": json.dumps({"name": project.name, "services": {"app": COMMON | keys}} | files)})


def check_owners(hosts: Hosts) -> None:
    project = Checkout(hosts, "owners")
    project.write({"key": "private", "site": "public"})
    define(project, secrets=["key"], configs=["site"])
    project.up()
    project.expect("stat -c %u:%g:%a /run/secrets/key /site", "0:0:444 0:0:644")
    define(project, secrets=[{"source": "key", "uid": "999", "gid": "70", "mode": "0600"}],
           configs=[{"source": "site", "gid": "70", "mode": "0440"}])
    project.up()
    assert "no changes" in project.up()
    project.compose("restart")
    project.expect("stat -c %u:%g:%a /run/secrets/key /site", "999:70:600 0:70:440")
    project.compose("down")


def check_variables(hosts: Hosts) -> None:
    project = Checkout(hosts, "variables")
    define(project, secrets=[{"source": "key", "x-mesolith": {"variable": "PASSWORD"}}])
    for value in ("first-marker", "second-marker"):
        project.write({"key": value})
        project.up()
        project.expect("echo $PASSWORD", value)
        assert value not in hosts.cli("service", "show", "variables/app", "--json")
    project.compose("down")


def check_roles(hosts: Hosts) -> None:
    project, found = Checkout(hosts, "roles"), []
    for role in ("manager", "worker"):
        define(project, deploy={"replicas": 2, "placement": {"constraints": [f"node.role == {role}"]}})
        project.up()
        found.append([hosts.nodes()[host]["role"] for host in project.tasks().values()])
        project.compose("down")
    assert found == [["master"] * 2, ["agent"] * 2], found


def check_rejections(hosts: Hosts) -> None:
    """An unchanged definition does not hide a restriction that is added to a deployed file."""
    project = Checkout(hosts, "rejections")
    define(project)
    project.up()
    define(project, storage_opt={"size": "1g"})
    assert "services.app.storage_opt" in project.up(status=1)
    define(project, pull_policy="never")
    assert "the cluster lacks plain" in project.up(status=1)
    hosts.cli("image", "push", hosts.registry / "plain.tar", "rejections/plain")
    project.up()
    project.compose("down")


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 2) as hosts:
        save_all(hosts.registry)
        first, second = hosts
        second.join(first.init()[0])
        for check in (check_owners, check_variables, check_roles, check_rejections):
            check(hosts)


def run_postgres(mesolith: str, _: random.Random) -> None:
    """PostgreSQL starts as root, switches to its own user, and rejects a key that others can read."""
    require(**TOOLS, openssl="openssl")
    with Hosts(mesolith, 1) as hosts:
        cache = hosts.directory / "packages"
        cache.mkdir()
        save_all(hosts.registry)
        shutil.copy(images.build("postgres", cache), hosts.registry)
        next(iter(hosts)).init()
        project = Checkout(hosts, "tls")
        project.directory.mkdir()
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=app -keyout key -out site"
        subprocess.run(request.split(), cwd=project.directory, check=True, capture_output=True)
        server = "initdb -N -A trust /tmp/data; exec postgres -D /tmp/data -l"
        server += " -c ssl_cert_file=/site -c ssl_key_file=/run/secrets/key -k /tmp"
        define(project, image="postgres", command=["su", "-p", "postgres", "-c", server], configs=["site"],
               secrets=[{"source": "key", "uid": str(images.UID), "mode": "0600"}],
               healthcheck={"test": "pg_isready -h 127.0.0.1", "start_period": "1m", "start_interval": "200ms"})
        project.compose("up", "--wait")
        project.expect("psql -Atc 'SELECT ssl FROM pg_stat_ssl' 'host=127.0.0.1 user=postgres sslmode=require'", "t")
