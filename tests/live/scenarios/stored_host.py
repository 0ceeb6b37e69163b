"""Starts managed hosts on the work directories that releases left in a power failure.

| release | content |
|---|---|
| 0.3.0 (4a2ffc08) | one host with a Compose application |
| 0.4.0 (e660da7a) | also logs, usage samples and a backup repository, from which the cluster is then restored |
| 0.5.0 (522260f4) | three masters, two of them with agents, and also what `released/contents.py` describes |

Each fixture was recorded with a clock in the past, so its certificates have always expired, apart from the CAs. Its keys protect
nothing else. To record another release, run this in tests/live, where the time gives the usage samples a summary:
`faketime --exclude-monotonic '2025-01-01 00:04' python -m scenarios.stored_host BINARY ARCHIVE`.
"""

import json
import select
import shutil
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from random import Random

from daemons import cli, require, wait
from managed import Host, Hosts
from released import contents, history
from released.application import STATES, Application
from released.shapes import differences
from released.versions import LATEST_LEVEL, PREVIOUS_LEVEL

# The number of hosts in the fixture of each release.
RELEASES = {"0.5.0": 3, "0.4.0": 1, "0.3.0": 1}
# The fixture holds no program. The containers get this machine's busybox through a volume.
BUSYBOX = "agent/volumes/docker/team_tools/_data/busybox"
OVERRIDE = {
    "services": {name: {"volumes": ["tools:/tools:ro"]} for name in STATES},
    "volumes": {"tools": {"external": True, "name": "team_tools", "x-mesolith": {"host": "host1"}}},
}
AGENT_FLAG, MASTER_FLAG = "--agent-flag=--resources=cpus:2;mem:2048;disk:2048", "--master-flag=--journal-snapshot-entries=50"
TRANSIENT = ("expires_ms", "endpoints", "problems")


def fixture_of(release: str) -> Path:
    return Path(__file__).parent.parent / f"fixtures/host-{release}.tar.gz"


def install_busybox(host: Host) -> None:
    (host.work_dir / BUSYBOX).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(shutil.which("busybox"), host.work_dir / BUSYBOX)


def relocate(host: Host, old: str, new: str) -> None:
    """Replaces the work directory's path in the only files that have it."""
    for file in [*host.work_dir.glob("agent/cluster-network/containers/*"), *contents.shims(host).glob("*/spec")]:
        file.write_text(file.read_text().replace(old, new))


def summary(hosts: Hosts) -> dict:
    """Returns what a reboot must not change."""

    def get(path: str) -> dict:
        status, text = hosts.request("GET", path)
        assert status == 200, (path, text)
        return json.loads(text, object_hook=lambda fields: {key: fields[key] for key in fields if key not in TRANSIENT})

    workloads = [f"/api/workloads/{name}" for name in ("secrets", "files", "volumes", "namespaces")]
    services = {name: get(f"/api/workloads/services/team/shop/{name}") for name in STATES}
    definitions = {name: [shown["version"], len(shown["versions"]), shown["spec"]] for name, shown in services.items()}
    return definitions | {path: get(path) for path in ("/nodes", "/keys", "/api/network", "/api/images", *workloads)}


def run(mesolith: str, _: Random) -> None:
    require(busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync")
    for release, count in RELEASES.items():
        with Hosts(mesolith, count) as hosts:
            expected = unpack(hosts, fixture_of(release))
            check(hosts, expected)
        if "history" in expected:
            history.check_repository(mesolith, fixture_of(release), expected["history"])
        if "contents" in expected:
            contents.check_backup(mesolith, fixture_of(release))


def unpack(hosts: Hosts, fixture: Path) -> dict:
    """Prepares the hosts, and returns what the release has reported."""
    cli("tar", "-xpf", fixture, "--numeric-owner", "-C", hosts.directory)
    expected = json.loads((hosts.directory / "expected.json").read_text())
    hosts.all[0].verb = "init"
    install_busybox(hosts.all[0])
    if "contents" in expected:
        contents.mount_shared(hosts)
    for host in hosts:
        relocate(host, "WORK_DIR", str(host.work_dir))
        contents.restore_shims(host)
        if "history" in expected:
            history.prepare(host)
    return expected


def verify(host: Host) -> None:
    report = host.run(host.hosts.mesolith, "replay", "verify", "--json", host.work_dir / "master").stdout
    assert json.loads(report)["snapshots_compared"] > 1


def level(hosts: Hosts) -> int | None:
    shown = hosts.cli("quorum", "show", "--json", check=False)
    return None if shown.returncode else json.loads(shown.stdout)["feature_level"]


def boot(hosts: Hosts) -> None:
    """Starts a majority of the masters first. The level rises once the others have returned."""
    count = hosts.count // 2 + 1
    majority, others = hosts.all[:count], hosts.all[count:]
    for host in majority:
        host.start(detach=True)
    for host in majority:
        host.wait_ready()
    for host in others:
        assert wait("a leader", lambda: level(hosts)) == PREVIOUS_LEVEL
        host.start()
    wait("the latest feature level", lambda: level(hosts) == LATEST_LEVEL)


def check(hosts: Hosts, expected: dict) -> None:
    first, application = hosts.all[0], Application(hosts)
    application.release = expected["release"]
    for host in hosts:
        verify(host)
    key = first.certificate[1].read_text()
    boot(hosts)
    application.log_in()
    application.check_instances()
    application.check_reachable(first)
    wait("the image's copy", lambda: json.loads(hosts.cli("image", "list", "--json"))[0]["hosts"])
    # Any master may lead, and a node reports the release that it runs now.
    for node in expected["summary"]["/nodes"]["nodes"]:
        node["quorum"] = "any"
        if "release" in node:
            node["release"] = first.run(hosts.mesolith, "--version").stdout.split()[1]
    if "contents" in expected:
        # These jobs have become the project's records.
        expected["summary"]["/api/workloads/namespaces"]["namespaces"][0]["jobs"] -= len(contents.RECORD_JOBS)
    # The network switches to encryption by itself.
    network = expected["summary"]["/api/network"]
    for holder in network, *network["hosts"]:
        for setting in "encryption", "isEncryptionOn", "mtu":
            holder.pop(setting, None)
    lost = list(differences(summary(hosts), expected["summary"]))
    assert not lost and first.certificate[1].read_text() == key, lost
    if "history" in expected:
        history.check(hosts, expected["history"])
    if "contents" in expected:
        contents.check(hosts, expected["contents"])
        contents.check_migrated(hosts, expected["contents"])
    # No token lasts for more than five years.
    is_valid = datetime.now(UTC) < datetime.fromisoformat(expected["token"]["expires"])
    assert hosts.request("GET", "/api/auth/whoami", token=expected["token"]["token"])[0] == (200 if is_valid else 401)
    check_project(application)
    for host in hosts:
        host.stop()
    for host in hosts:
        verify(host)


def check_project(application: Application) -> None:
    """The project could be rolled back before its first `up`, which restarts nothing. It can then be updated."""
    planned = application.run("compose", "rollback", "--dry-run")
    assert "worker" in planned.stdout + planned.stderr, planned
    application.check_unchanged_up()
    # The oldest file leaves the worker's first check to Docker's default interval.
    file = application.directory / "compose.yaml"
    file.write_text(file.read_text().replace('8000"]}', '8000"], interval: 1s}'))
    application.update()


def record(mesolith: str, archive: str) -> None:
    with Hosts(mesolith, 3) as hosts:
        [first, second, third], application = hosts, Application(hosts)
        contents.mount_shared(hosts)
        for host in hosts:
            # With a boot id of its own, the host has rebooted on this machine too.
            host.assign_boot_id()
            history.mount_repository(host)
        _, for_masters = first.init(AGENT_FLAG, MASTER_FLAG)
        second.join(for_masters, AGENT_FLAG, MASTER_FLAG)
        third.join(for_masters, "--no-agent", MASTER_FLAG)
        install_busybox(first)
        application.directory.mkdir()
        (application.directory / "compose.override.yaml").write_text(json.dumps(OVERRIDE))
        application.deploy(has_busybox=False)
        application.update()
        application.check_reachable(first)
        token, key = json.loads(hosts.cli("token", "create", "ann", "--ttl=1825days", "--json")), history.enable_backups(hosts)
        contents.deploy_leased(hosts)
        expected = {"release": application.release, "token": token, "history": history.record(hosts, key)}
        expected |= {"contents": contents.record(hosts), "summary": summary(hosts)}
        (hosts.directory / "expected.json").write_text(json.dumps(expected))
        contents.record_backup(hosts)
        contents.record_shims(hosts)
        hosts.kill_all()
        (first.work_dir / BUSYBOX).unlink()
        for host in hosts:
            relocate(host, str(host.work_dir), "WORK_DIR")
        names = [path.name for host in hosts for path in (host.work_dir, contents.shims(host)) if path.exists()]
        names += ["shop", "shared", "repository", "backup", "backup.keys", "expected.json"]
        cli("tar", "-czSf", archive, "--numeric-owner", "--mtime=now", "-C", hosts.directory, *names)


if __name__ == "__main__":
    # Python's own sleep fails under these options of faketime. Without them, the agent records no usage.
    time.sleep = lambda seconds: select.select([], [], [], seconds)
    record(*sys.argv[1:])
