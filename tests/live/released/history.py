"""The logs, usage samples and backups in the fixture of a managed host."""

import json
import time
from pathlib import Path

from daemons import cli, wait
from managed import Host, Hosts

from released.shapes import differences

# The journal has the repository's path, so that must be the same in every run.
REPOSITORY = "/mnt"
LOGS = ["logs", "--timestamps", "team/shop"]


def bind(host: Host, source: Path, target: Path | str, mode: str) -> None:
    """Gives only the host's later commands a bind mount."""
    host.enter += ["unshare", "--mount", "sh", "-c", f'mount -o bind,{mode} "$0" "$1" && shift && exec "$@"', source, target]


def mount_repository(host: Host) -> None:
    (host.hosts.directory / "repository").mkdir(exist_ok=True)
    bind(host, host.hosts.directory / "repository", REPOSITORY, "rw")


def get(hosts: Hosts, path: str) -> dict:
    status, text = hosts.request("GET", path)
    assert status == 200, (path, text)
    return json.loads(text)


def enable_backups(hosts: Hosts) -> str:
    """Returns the recovery key."""
    return hosts.cli("backup", "enable", REPOSITORY, "--keep=3650days").strip()


def record(hosts: Hosts, key: str) -> dict:
    hosts.cli("backup", "now", timeout=300)
    # The journal in the repository must know of the volumes' backups.
    hosts.cli("backup", "now", timeout=300)
    until = (int(time.time()) // 60 + 1) * 60
    wait("the end of the period", lambda: time.time() > until + 30, 120)
    query = f"/api/usage?since={(until - 600) * 1000}&until={until * 1000}&points=10"
    recorded = {"key": key, "logs": hosts.cli(*LOGS).splitlines(), "query": query, "usage": get(hosts, query)["series"]}
    recorded["backups"] = get(hosts, "/api/backups")["backups"]
    assert all(recorded.values()) and any(series["samples"][-1]["memoryBytes"] for series in recorded["usage"]), recorded
    return recorded


def prepare(host: Host) -> None:
    """Keeps the agent from deleting logs and samples for their age."""
    mount_repository(host)
    for file in host.work_dir.glob("agent/workload_logs/**/*"):
        file.touch()
    if (usage := host.work_dir / "agent/usage").exists():
        bind(host, usage, usage, "ro")


def check(hosts: Hosts, recorded: dict) -> None:
    assert [line for line in hosts.cli(*LOGS).splitlines() if line in recorded["logs"]] == recorded["logs"]
    # Only a running instance has a reservation.
    stored = [{key: series[key] for key in series if key != "reserved"} for series in recorded["usage"]]
    lost = list(differences(get(hosts, recorded["query"])["series"], stored))
    assert not lost, lost


def check_repository(mesolith: str, fixture: Path, recorded: dict) -> None:
    """A new host restores the cluster and its volumes from the repository alone."""
    with Hosts(mesolith, 1) as hosts:
        cli("tar", "-xf", fixture, "-C", hosts.directory, "repository")
        rehearse(hosts, hosts.directory / "repository", recorded["key"])
        known = {backup["snapshot"] for backup in get(hosts, "/api/backups")["backups"]}
        assert recorded["backups"][0]["snapshot"] in known, known


def rehearse(hosts: Hosts, repository: Path, key: str) -> None:
    """Restores the fixture's cluster, and checks its volumes."""
    [host] = hosts
    (hosts.directory / "key").write_text(key)
    host.init(f"--restore={repository}", f"--key-file={hosts.directory}/key", "--rehearsal")
    wait("the volumes", lambda: "all volumes are restored" in host.log())
    rows = {file.read_text() for file in host.work_dir.glob("agent/volumes/roles/team/*/rows")}
    assert rows == {"seed\norder\n", "seed\n1\n2\n"}, rows
