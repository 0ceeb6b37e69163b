"""A service with `failover` loses no write to broken links or to a clean reboot, and gets a successor that can read its backup."""

import json
import shutil
import signal
import time
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

from cluster import kill
from daemons import wait
from data_loss.failover import SERVICE, avoiding
from data_loss.site import Site, hosts_with
from docker_run.images import build_layer, save
from managed import Host
from soak.machines import power_off, power_on

# Longer than a lease and the wait for its expiry.
OUTAGE_SECONDS = 28
WRITER = {
    "image": "box",
    "command": ["sh", "-c", "while :; do date +%s >> /data/rows; sleep 1; done"],
    "volumes": ["data:/data"],
    "stop_grace_period": "0s",
    "x-mesolith": {"failover": {"max_loss": "5m"}, "monitor": "0s"},
}
# It denies reading to the hosts for which a file exists.
RESTIC = """#!/bin/sh
case " $* " in *" ls "* | *" restore "*)
  for flag in {directory}/denied-*; do
    ip -o address | grep -qF " ${{flag##*denied-}}/" && echo "403 Forbidden" >&2 && exit 1
  done
esac
exec {restic} "$@"
"""


def run(mesolith: str, _: Random) -> None:
    with hosts_with(mesolith, 3) as hosts:
        save(hosts.registry, "box", {"Env": ["PATH=/bin"]}, build_layer())
        tools = hosts.directory / "tools"
        tools.mkdir()
        install(tools / "restic", RESTIC.format(directory=tools, restic=shutil.which("restic")))
        hosts.environment["PATH"] = f"{tools}:{hosts.environment['PATH']}"
        site = Site(hosts, hosts.all, masters=3)
        site.admin("backup", "enable", hosts.directory / "repository")
        site.up("shop", {"db": WRITER}, ["data"])
        successor = roles(site)[1]
        assert f"to {successor.name}, losing the last" in site.member("service", "show", SERVICE)
        check_reboot(site, tools)
        check_links(site)
        check_unreadable_repository(site, tools)


def install(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


def outlook(site: Site) -> dict[str, Any]:
    time.sleep(1)
    shown = site.member("service", "show", SERVICE, "--json", check=False).stdout
    return json.loads(shown)["failover"][0] if shown else {}


def roles(site: Site) -> tuple[Host, Host]:
    """Returns the holder and its successor, once the service is protected."""
    found = wait("the protection", lambda: (it := outlook(site)).get("successor") and it, site.timeout)
    hosts = {it.name: it for it in site.members}
    return hosts[found["host"]], hosts[found["successor"]]


def rows(host: Host) -> list[int]:
    return [int(row) for file in host.work_dir.glob("agent/volumes/roles/**/rows") for row in file.read_text().split()]


def is_writing(host: Host) -> bool:
    return max(rows(host), default=0) > time.time() - 3


def check_reboot(site: Site, tools: Path) -> None:
    holder, _ = roles(site)
    site.step(f"{holder.name} reboots in order")
    install(tools / "systemctl", "#!/bin/sh\necho stopping; exit 1\n")
    agent = holder.daemon("agent")
    # systemd stops both daemons at once.
    for pid in agent, holder.daemon("master"):
        kill(pid, signal.SIGTERM)
    wait("the agent's exit", lambda: holder.daemon("agent") != agent)
    (tools / "systemctl").unlink()
    assert "no leader has confirmed the shutdown" not in holder.log()
    power_off(holder)
    written = rows(holder)
    with avoiding(site, holder):
        time.sleep(OUTAGE_SECONDS)
        assert "has shut down in order" in (found := outlook(site))["blocked"], found
    power_on(holder)
    wait("the writer", lambda: is_writing(holder), site.timeout)
    assert written and rows(holder)[: len(written)] == written and roles(site)[0] is holder


def check_links(site: Site) -> None:
    holder, successor = roles(site)
    site.step(f"{holder.name} reaches neither the masters nor {successor.name}")
    rules = f"ip daddr {successor.ip} drop; tcp dport 5050 drop; tcp sport 5050 drop;"
    holder.run("nft", "-f", "-", input=f"table ip cut {{\nchain out {{ type filter hook output priority 0; {rules} }}\n}}\n")
    before = len(rows(holder))
    with avoiding(site, holder):
        time.sleep(OUTAGE_SECONDS)
        assert "keeps running there" in (found := outlook(site))["blocked"], found
    recent = rows(holder)[before:]
    assert is_writing(holder) and all(b - a < 5 for a, b in pairwise(recent)), recent
    holder.run("nft", "delete", "table", "ip", "cut")


def check_unreadable_repository(site: Site, tools: Path) -> None:
    holder, successor = roles(site)
    [third] = [it for it in site.members if it not in (holder, successor)]
    site.step(f"{holder.name} loses power, and {successor.name} cannot read the repository")
    (tools / f"denied-{successor.ip}").touch()
    power_off(holder)
    with avoiding(site, holder):
        wait("the third host", lambda: time.sleep(1) or is_writing(third), site.timeout)
    (tools / f"denied-{holder.ip}").touch()
    power_on(holder)
    site.step("no successor can read the repository")
    wait("the warning", lambda: "403 Forbidden" in (outlook(site).get("blocked") or ""), site.timeout)
