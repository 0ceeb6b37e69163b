"""A host is drained and removed without the loss of data that the commands have not named."""

import json
import random
import subprocess

from daemons import require, wait
from docker_run.images import build_layer, save
from managed import Host, Hosts

from scenarios import image_push
from scenarios.compose import TOOLS

SMALL = ("--cpus=0.1", "--mem=32")


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 3) as hosts:
        hosts.registry.mkdir()
        layer = build_layer()
        save(hosts.registry, "database", {"Env": ["PATH=/bin"], "Volumes": {"/data": {}}}, layer)
        save(hosts.registry, "tool", {"Env": ["PATH=/bin"], "WorkingDir": "/home"}, layer)
        first, *others = hosts
        token = first.init()[1]
        check_volume_of_image(hosts)
        check_results(hosts)
        hosts.cli("image", "push", image_push.save(hosts.directory / "web.tar", [image_push.small_layer("web")]), "web:1")
        for name in ("photos", "cache"):
            hosts.cli("service", "run", name, "--image=tool", *SMALL, "--withdrawal=0s", "--", "exec sleep 1000")
        for host in others:
            host.join(token)
        wait("the agents", lambda: all(node["agent"] for node in hosts.nodes().values()))
        check_drain(hosts, first)
        check_removal(hosts, first)


def check_volume_of_image(hosts: Hosts) -> None:
    """The program adds a line at each start, and crashes after the first."""
    script = "echo row >>/data/rows; [ $(wc -l </data/rows) -gt 1 ] && exec sleep 1000; while [ ! -e /run/crash ]; do sleep 0.1; done"
    hosts.cli("service", "run", "db", "--image=database", *SMALL, "--withdrawal=0s", "--", script)
    hosts.cli("service", "exec", "db", "mkdir -p /run/crash", check=False)
    wait("the second start", lambda: hosts.cli("service", "exec", "db", "cat /data/rows", check=False).stdout == "row\nrow\n")


def check_results(hosts: Hosts) -> None:
    hosts.cli("job", "run", "report", "--image=tool", *SMALL, "--count=6", "--parallelism=1", "--", "echo $MESOLITH_JOB_INDEX >out.txt")
    output = hosts.directory / "results"
    hosts.cli("job", "fetch", "report", f"--output={output}")
    assert [(output / f"{index}/out.txt").read_text() for index in range(6)] == [f"{index}\n" for index in range(6)]


def check_drain(hosts: Hosts, host: Host) -> None:
    hosts.cli("service", "exec", "photos", "echo image >/home/photo.jpg")
    hosts.cli("service", "exec", "cache", "mkdir -p /home/tmp; echo page >/home/tmp/page; echo 1 >/home/server.pid")
    # MariaDB's installer does this to one of its programs.
    hosts.cli("service", "exec", "cache", "chown 0 /bin/sh && chmod 755 /bin/sh")
    command = [hosts.mesolith, "node", "drain", host.name, "--wait"]
    with subprocess.Popen(command, env=hosts.administrator(), stderr=subprocess.PIPE, text=True) as client:
        line = next(line for line in client.stderr if "has files outside its volumes" in line)
        client.kill()
    assert "--discard /photos" in line, line
    assert hosts.cli("service", "exec", "photos", "cat /home/photo.jpg") == "image\n"
    hosts.cli("node", "drain", host.name, "--wait", "--discard=photos", timeout=120)
    assert hosts.cli("service", "exec", "db", "cat /data/rows") == "row\n" * 3


def check_removal(hosts: Hosts, host: Host) -> None:
    """The host has the leader, which hands the operation over."""
    assert hosts.leader() is host
    for words in (("node", "remove", "--force"), ("agent", "gone", "--yes"), ("agent", "drain", "--mark-gone")):
        result = hosts.cli(*words, host.name, check=False)
        assert result.returncode == 1 and result.stderr.rstrip().endswith("with --discard 'report'"), result
    assert "results of job report" in hosts.cli("node", "remove", host.name, "--discard=report", "--dry-run")
    hosts.cli("node", "remove", host.name, "--discard=report", env=hosts.environment)
    hosts.all.remove(host)
    try:
        assert host.name not in hosts.nodes()
        assert len(json.loads(hosts.cli("quorum", "show", "--json"))["members"]) == 2
        assert json.loads(hosts.cli("image", "list", "--json"))[0]["hosts"] > 0
    finally:
        hosts.all.append(host)
