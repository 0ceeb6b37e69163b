"""Clusters that `init` did not make: bridge addresses stay on their host, and the cluster network is turned on later."""

import json
import os
import random
import shutil
import subprocess
from pathlib import Path
from typing import Any
from unittest import SkipTest

from daemons import TIMEOUT, wait
from docker_run.images import save_all
from managed import Host, Hosts, ip

SERVE = "echo {} > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"


def run(mesolith: str, rng: random.Random) -> None:
    missing = [it for it in ("nft", "iptables", "busybox", "dig") if not shutil.which(it)]
    if missing:
        raise SkipTest(f"needs {', '.join(missing)}")
    with Hosts(mesolith, 3) as hosts:
        a, b, c = hosts
        save_all(hosts.registry)
        calls = imitate_firewalld(c)
        local = start(c, "local")
        check_existing_cluster(a, b)
        check_local(c, local)
        changes = [it for it in calls.read_text().splitlines() if "10.208." in it]
        assert [changes[0], changes[-1]] == [f"--zone=trusted --{it}-source=10.208.0.0/12" for it in ("add", "remove")], changes


def imitate_firewalld(host: Host) -> Path:
    """Returns the file in which a stand-in for `firewall-cmd` records its arguments."""
    program, calls = host.hosts.directory / "bin/firewall-cmd", host.hosts.directory / "firewall-cmd.log"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\necho "$@" >> {calls}\n')
    program.chmod(0o755)
    host.enter += ["env", f"PATH={program.parent}:{os.environ['PATH']}"]
    host.run("nft", "table inet firewalld { chain filter { }; }")
    return calls


def start(host: Host, verb: str, *flags: str) -> subprocess.Popen:
    with open(host.hosts.directory / f"{host.name}-{verb}.log", "ab") as log:
        command = [*host.enter, host.hosts.mesolith, verb, f"--work-dir={host.work_dir}-{verb}", *flags]
        command += [] if verb == "local" else ["--allow-unauthenticated"]
        return subprocess.Popen(command, stdout=log, stderr=log, env=host.environment())


def cli(host: Host, *words: str, **options: Any) -> subprocess.CompletedProcess:
    return host.run(host.hosts.mesolith, *words, **options)


def serve(host: Host, name: str, *flags: str, **options: Any) -> subprocess.CompletedProcess:
    return cli(host, "service", "run", name, "--image=plain", *flags, "--", SERVE.format(name), **options)


def tables(host: Host) -> list[str]:
    return [it for it in host.run("nft", "list tables").stdout.split() if it in ("mesolith", "mesolith_guard")]


def check_existing_cluster(a: Host, b: Host) -> None:
    def master(*flags: str) -> subprocess.Popen:
        return start(a, "master", f"--advertise-ip={a.ip}", "--dns-port=8053", *flags)

    def show() -> dict:
        return json.loads(cli(a, "network", "show", "--json", check=False).stdout or '{"hosts": []}')

    def tasks() -> list[tuple[str, str]]:
        listed = json.loads(a.run("busybox", "wget", "-qO-", f"http://{a.ip}:5050/tasks").stdout)["tasks"]
        return sorted((it["id"], it["state"]) for it in listed)

    def dig(client: Host, name: str) -> list[str]:
        return client.run("dig", f"@{a.ip}", "-p8053", "+short", f"{name}.marathon.mesos").stdout.split()

    first = master()
    for host in (a, b):
        start(host, "agent", f"--master={a.ip}:5050", f"--ip={host.ip}", f"--hostname={host.name}", "--containerizers=docker,mesos")
    wait("the master", lambda: cli(a, "service", "list", check=False).returncode == 0)
    for host, name in ((a, "pay"), (b, "web")):
        serve(a, name, "--port=http:8080", "--health-http=/", f"--constraint=hostname:IS:{host.name}")
    # Both containers have the first address of their host's bridge.
    assert wait("the name", lambda: dig(a, "pay")) == wait("the name", lambda: dig(b, "web")) == ["172.17.0.2"]
    assert (dig(b, "pay"), dig(a, "web")) == ([a.ip], [b.ip])
    assert "mesolith network configure" in serve(a, "early", "--network=cluster", check=False).stderr
    assert not tables(a)

    before = tasks()
    # These routes also overlap every range that could replace the default one.
    for prefix in ("10.177", "172.24", "198.18", "100.80", "10.209"):
        ip(f"route add {prefix}.0.0/16 dev eth0", *b.enter)
    first.terminate()
    first.wait(TIMEOUT)
    master("--cluster-network")
    wait("the overlap", lambda: any("10.209.0.0/16 on eth0" in problem for it in show()["hosts"] for problem in it["problems"]))
    assert not tables(b)
    serve(a, "site", "--network=bridge", "--port=http:8080", "--host=site.test")
    wait("the proxy's problem", lambda: "cannot reach services on the cluster network" in cli(a, "ingress", "show").stdout)
    cli(a, "service", "remove", "site")
    wait("its task to end", lambda: any(state == "TASK_KILLED" for _, state in tasks()))
    cli(a, "network", "configure", "--range=10.60.0.0/16")
    wait("both hosts", lambda: [it["mtu"] for it in show()["hosts"] if (it["subnet"] or "").startswith("10.60.")] == [1450] * 2)
    assert [it for it in tasks() if not it[0].startswith("site.")] == before
    serve(a, "db", "--port=http:8080", "--health-http=/", f"--constraint=hostname:IS:{b.name}")
    job = cli(a, "job", "run", "fetch", "--image=plain", f"--constraint=hostname:IS:{a.name}", "--", "wget -qO- http://db:8080")
    assert job.stdout.split() == ["db"], job
    assert "/db would lose" in cli(a, "network", "configure", "--range=10.61.0.0/16", check=False).stderr


def check_local(host: Host, local: subprocess.Popen) -> None:
    wait("the local cluster", lambda: cli(host, "service", "list", check=False).returncode == 0)
    assert not tables(host)
    serve(host, "web", "--publish=8000:8080", "--health-http=/")
    wait("the published port", lambda: host.run("busybox", "wget", "-qO-", "http://127.0.0.1:8000", check=False).stdout == "web\n")
    local.terminate()
    local.wait(TIMEOUT)
    wait("the removal of the rules", lambda: not tables(host))
    assert "msl" not in host.run("ip", "link").stdout
