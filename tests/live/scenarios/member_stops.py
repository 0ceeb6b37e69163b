"""The hooks of a set's members, the shutdowns of their hosts, and the connections to a lost instance. It needs only BusyBox."""

import json
import signal
import socket
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor
from concurrent.futures import wait as wait_futures
from pathlib import Path
from random import Random

from cluster import kill
from contract import read
from daemons import wait
from data_loss.site import Site, hosts_with
from docker_run.images import build_layer, save
from managed import Host, ip
from member_sets.shutdown import boot, shut_down, start_site

SERVICE = "team/store/db"
# Longer than a lease and the wait for its expiry.
OUTAGE_SECONDS = 28
PORT = 7000
MEMBER = {
    "image": "box",
    "command": ["sh", "-c", "trap exit TERM; while :; do date +%s >> /data/rows; sleep 1; done"],
    "volumes": ["data:/data"],
    "pre_stop": [{"command": ["sh", "-c", "echo stop$$MESOLITH_STOP_PERMANENT >> /data/stops"]}],
    "restart": "always",
}
MAY_STOP = "test ! -e /data/hang || sleep 600"


def run(mesolith: str, _: Random) -> None:
    with hosts_with(mesolith, 4) as hosts:
        save(hosts.registry, "box", {"Env": ["PATH=/bin"]}, build_layer())
        site = start_site(hosts)
        (hosts.directory / "store").mkdir()
        for check in check_job_name, check_permanence, check_turns, check_hanging_command, check_failover, check_reset:
            site.step(check.__name__)
            check(site)


def deploy(site: Site, release: int, replicas: int = 3, **keys: dict) -> None:
    own = MEMBER | {
        "environment": {"RELEASE": str(release)},
        "deploy": {"replicas": replicas, "placement": {"max_replicas_per_node": 1}},
        "x-mesolith": {"monitor": "0s", "withdrawal": "0s", "members": {"may_stop": MAY_STOP}} | keys,
    }
    project = {"services": {"db": own}, "volumes": {"data": {"name": "data-{{.Task.Slot}}"}}}
    (site.hosts.directory / "store/compose.yaml").write_text(json.dumps(project))
    site.compose("store", "up", "--wait")


def volumes(site: Site) -> dict[Host, Path]:
    return {host: file.parent for host in site.hosts for file in host.work_dir.glob("agent/volumes/roles/**/rows")}


def take_stops(site: Site) -> list[str]:
    """Returns the lines of the hooks since the last call."""
    files = [file for volume in volumes(site).values() for file in volume.glob("stops")]
    lines = sorted(line for file in files for line in file.read_text().split())
    for file in files:
        file.unlink()
    return lines


def summary(site: Site) -> dict:
    return next(it for it in read(site.hosts, "workloads/services")["services"] if it["id"] == f"/{SERVICE}")


def await_members(site: Site) -> None:
    def are_writing() -> bool:
        return sum((it / "rows").stat().st_mtime > time.time() - 2 for it in volumes(site).values()) == 3

    wait("all members", lambda: are_writing() and summary(site)["state"] == "healthy", site.timeout)


def check_job_name(site: Site) -> None:
    """The name resolves once the leader has the task's address."""
    script = """own=$(ip -o -4 address show eth0 | awk '{sub("/.*", "", $4); print $4}'); echo "host $(hostname) $own"
        for attempt in $(seq 60); do nslookup -type=a $(hostname).group.internal && exec nslookup $own; sleep 1; done; exit 1"""
    output = site.member("job", "run", "team.names", "--image=box", "--mem=32", "--retries=0", "--", script)
    [(name, address)] = [line.split()[-2:] for line in output.splitlines() if "host " in line]
    assert f"Address: {address}\n" in output and f"name = {name}.team.cluster.internal" in output, output


def check_permanence(site: Site) -> None:
    deploy(site, 1)
    deploy(site, 2)
    assert take_stops(site) == ["stop"] * 3
    deploy(site, 2, replicas=2)
    assert wait("the hook", lambda: take_stops(site)) == ["stop1"]
    deploy(site, 2)
    await_members(site)


def check_turns(site: Site) -> None:
    """Two hosts shut down at once, and the second waits for the return of the first."""
    with ThreadPoolExecutor() as pool:
        shutdowns = {pool.submit(shut_down, host): host for host in list(volumes(site))[:2]}
        [first], [second] = wait_futures(shutdowns, return_when=FIRST_COMPLETED)
        wait("the wait", lambda: "a member stops only once" in (summary(site).get("reason") or "") or summary(site)["evacuating"])
        time.sleep(5)
        assert first.result() is None and not second.done() and take_stops(site) == ["stop"]
        boot(shutdowns[first])
        assert second.result() is None and take_stops(site) == ["stop"]
    boot(shutdowns[second])
    await_members(site)


def check_hanging_command(site: Site) -> None:
    """It blocks a drain until a condition opens, and a shutdown until the time limit."""
    host, volume = next(iter(volumes(site).items()))
    (volume / "hang").touch()
    site.admin("agent", "drain", host.name, "--stop-services")
    wait("the refusal", lambda: "a member refuses to stop" in (summary(site).get("reason") or ""), site.timeout)
    wait("the condition", lambda: time.sleep(3) or "stop-blocked" in site.admin("conditions", check=False).stdout, site.timeout)
    site.admin("agent", "reactivate", host.name)
    assert take_stops(site) == []
    assert shut_down(host) == "the time limit has passed" and take_stops(site) == ["stop"]
    (volume / "hang").unlink()
    boot(host)
    await_members(site)


def check_failover(site: Site) -> None:
    """A member with `failover` waits for its host and loses nothing, whether a leader has stopped it or none responds."""
    site.admin("backup", "enable", site.hosts.directory / "repository")
    deploy(site, 2, failover={"max_loss": "10m"})
    before = volumes(site)
    host, volume = list(before.items())[-1]

    def is_protected() -> bool:
        time.sleep(2)
        outlooks = json.loads(site.member("service", "show", SERVICE, "--json"))["failover"]
        return any(it["host"] == host.name and it.get("successor") and not it.get("blocked") for it in outlooks)

    for cause in None, "no leader responds":
        wait("the protection", is_protected, 2 * site.timeout)
        take_stops(site)
        masters = [it.daemon("master") for it in site.hosts.masters() if cause and it is not host]
        for pid in masters:
            kill(pid, signal.SIGSTOP)
        assert shut_down(host) == cause and take_stops(site) == ["stop"]
        for pid in masters:
            kill(pid, signal.SIGCONT)
        written = (volume / "rows").read_text()
        time.sleep(OUTAGE_SECONDS)
        boot(host)
        await_members(site)
        assert volumes(site) == before and (volume / "rows").read_text().startswith(written)
    site.compose("store", "down")


def check_reset(site: Site) -> None:
    """An open connection to a published port is reset once its instance is replaced on another host."""
    entry, lost = site.members[0], site.members[-1]
    echo = {"image": "box", "command": ["nc", "-ll", "-p", str(PORT), "-e", "cat"], "ports": [f"{PORT}:{PORT}"]}
    for host in site.members[:-1]:
        site.admin("agent", "deactivate", host.name)
    site.up("echo", {"echo": echo}, [])
    for host in site.members[:-1]:
        site.admin("agent", "reactivate", host.name)

    def connect() -> socket.socket:
        connection = socket.create_connection((entry.ip, PORT), timeout=3)
        connection.sendall(b"x")
        assert connection.recv(1) == b"x"
        return connection

    with wait("the instance", connect) as connection:
        ip(f"link set {lost.name} down")
        wait("the replacement", connect, 2 * site.timeout).close()
        connection.settimeout(30)
        try:
            connection.sendall(b"x")
            response = connection.recv(1)
        except ConnectionResetError:
            return
        raise AssertionError(f"no reset, but {response!r}")
