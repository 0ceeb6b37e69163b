"""The manual's synchronous Patroni spreads over three hosts, and loses no acknowledged commit with the host of its primary."""

import json
import shutil
import time
from pathlib import Path
from random import Random

import data_loss
from daemons import wait
from data_loss.site import CODE, WEB, Site, hosts_with
from managed import ip
from second_day.images import IMAGES

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/patroni"


def deploy(site: Site) -> None:
    """Deploys the example with a client on each host. The registry has an image with the packages of its Dockerfile."""
    directory = shutil.copytree(EXAMPLE, site.hosts.directory / "bank")
    assert f" {IMAGES['patroni'][0]}\n" in (directory / "Dockerfile").read_text()
    (directory / "compose.yaml").write_text((EXAMPLE / "compose.yaml").read_text().replace("  build: .\n", ""))
    # That image leaves out LLVM, which the queries of pg_rewind would load.
    (directory / "patroni.yaml").write_text((EXAMPLE / "patroni.yaml").read_text().replace("parameters: {", "parameters: {jit: false, "))
    (directory / "password.txt").write_text("secret\n")
    shutil.copytree(Path(data_loss.__file__).with_name("code"), directory / "code")
    web = WEB | {"volumes": [CODE], "tmpfs": ["/data"], "restart": "always", "deploy": {"mode": "global"}}
    (directory / "compose.override.yaml").write_text(json.dumps({"services": {"web": web}}))
    site.compose("bank", "up", "--wait")


def primary_known_to(site: Site, member: str) -> str | None:
    """Returns the primary if `member` reports that the others follow its timeline."""
    output = site.compose("bank", "exec", member, "wget", "-qO-", "http://127.0.0.1:8008/cluster", check=False).stdout
    members = {it["role"]: it for it in json.loads(output or "{}").get("members", []) if it["state"] == "running"}
    is_whole = set(members) == {"leader", "sync_standby", "replica"} and len({it.get("timeline") for it in members.values()}) == 1
    return members["leader"]["name"] if is_whole else None


def primary(site: Site) -> str:
    """Waits until all members name the same primary. A member that was cut off reports its old view at first."""

    def find() -> str | None:
        time.sleep(2)
        names = {primary_known_to(site, f"db{it}") for it in "123"}
        return names.pop() if len(names) == 1 else None

    return wait("a primary with two standbys", find, site.timeout)


def run(mesolith: str, _: Random) -> None:
    with hosts_with(mesolith, 3, "patroni", "site") as hosts:
        site = Site(hosts, hosts.all, masters=3)
        site.timeout = 600
        deploy(site)
        for name in ("etcd", "db"):
            assert {site.owner(f"/team/bank/{name}{it}") for it in "123"} == set(hosts), site.status()
        first, ledger = primary(site), site.ledger("patroni")
        lost = site.owner(f"/team/bank/{first}")
        ledger.addresses.remove(lost.ip)
        with ledger.load():
            site.step(f"{lost.name} is cut off, with the primary {first}")
            ip(f"link set {lost.name} down")
            ledger.await_commits(site.timeout)
            site.step("commits continue")
            ip(f"link set {lost.name} up")
            second = primary(site)
            assert second != first
            site.step(f"{first} follows {second}, whose host is drained")
            site.drain(site.owner(f"/team/bank/{second}"))
            primary(site)
        site.step(f"the database has {ledger.check(ledger.acknowledged, ledger.acknowledged)}")
