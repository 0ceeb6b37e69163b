"""What the fixture of a managed cluster has besides the application and its history.

That is a lease, an uploaded certificate, the directories of shims, a backup of the journal, and definitions that await a migration.
"""

import json
import shutil
import signal
import ssl
from pathlib import Path

from daemons import cli, wait
from managed import Host, Hosts
from web.clients import Site

from released.application import STATES
from released.history import bind, get

# Like the repository's path, that of the hosts' shared files must be the same in every run.
SHARED = "/srv"
BUSYBOX = "shared/tools/busybox"
CERTIFIED_NAME = "uploaded.test"
SERVICE = {
    "image": "mesolith.internal/team/app:1",
    "command": ["sh", "-c", "echo start >>/data/starts; exec httpd -f -p 8000 -h /data"],
    "healthcheck": {"disable": True},
    "restart": "always",
    "stop_grace_period": "0s",
}
TOOLS = f"{SHARED}/tools:/tools:ro"
LEASED = SERVICE | {"volumes": [TOOLS, "data:/data"], "expose": [8000]}
LEASED |= {"x-mesolith": {"failover": {"max_loss": "1h"}, "ingress": CERTIFIED_NAME}}
HOST_PATH = {"type": "bind", "source": f"{SHARED}/files", "target": "/files", "x-mesolith": {"shared": True}}
WITHOUT_ORIGIN = SERVICE | {"volumes": [TOOLS, "/data", HOST_PATH], "deploy": {"placement": {"max_replicas_per_node": 1}, "replicas": 0}}
DIGEST = "sha256:" + "5" * 64
# The jobs in which a CLI of 0.4.0 keeps a project's records, and those records.
RECORD_JOBS = {
    "team.shop.pulled_images.0a1b2c3d": {"image": {"name": f"nginx:1@{DIGEST}", "runtime": "docker"}},
    "team.shop.host_paths.removed": {
        "image": {"name": "host_paths", "runtime": "docker"},
        "environment": {"PATHS": "/srv/a:/srv/b", "HOSTS": "host2"},
    },
}
RECORDS = {"images": {"nginx:1": DIGEST}, "homes": {"removed": {"paths": ["/srv/a", "/srv/b"], "hosts": ["host2"]}}}
EXIT_STATUS = 42


def mount_shared(hosts: Hosts) -> None:
    for name in ("tools", "files"):
        (hosts.directory / "shared" / name).mkdir(parents=True, exist_ok=True)
    shutil.copy(shutil.which("busybox"), hosts.directory / BUSYBOX)
    for host in hosts:
        bind(host, hosts.directory / "shared", SHARED, "rw")


def put(hosts: Hosts, path: str, body: dict, **headers: str) -> None:
    status, text = hosts.request("PUT", path, body, headers=headers)
    assert status < 300, (path, text)


def up(hosts: Hosts, project: str, service: dict, **keys: object) -> None:
    file = hosts.directory / f"{project}.yaml"
    file.write_text(json.dumps({"services": {"app": service}} | keys))
    hosts.cli("compose", "-p", project, "-f", file, "up", "-d")


def starts(hosts: Hosts, project: str) -> int:
    """Returns how often a project's service has started on its volume, or 0 while it is down."""
    return hosts.cli("compose", "-p", project, "exec", "app", "cat", "/data/starts", check=False, input="").stdout.count("start")


def task(hosts: Hosts, project: str) -> dict:
    [instance] = json.loads(hosts.cli("service", "show", f"{project}/app", "--json"))["instances"]
    return instance | instance["tasks"][0]


def deploy_leased(hosts: Hosts) -> None:
    """Backups must be enabled."""
    up(hosts, "leased", LEASED, volumes={"data": None})
    wait("the service", lambda: starts(hosts, "leased") == 1)
    wait("the lease", lambda: any(hosts.directory.glob("host*/agent/meta/leases/*")))


def record(hosts: Hosts) -> dict:
    """Follows the last backup to the repository, because a restored service with a host path would wait for its files."""
    certificate, key = hosts.directory / "uploaded.pem", hosts.directory / "uploaded.key"
    cli("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days=7300", "-subj=/CN=uploaded",
        "-addext", f"subjectAltName=DNS:{CERTIFIED_NAME}", "-addext", "basicConstraints=CA:FALSE", "-out", certificate, "-keyout", key)
    put(hosts, f"/api/ingress/certificates/{CERTIFIED_NAME}", {"chain": certificate.read_text(), "key": key.read_text()})

    # Release 0.5.0 takes a request without a User-Agent for one of the CLI of 0.3.0, and stores no origin.
    up(hosts, "older", WITHOUT_ORIGIN)
    definition = get(hosts, "/api/workloads/services/older/app")["spec"]
    hosts.cli("compose", "-p", "older", "down", "--purge")
    put(hosts, "/api/workloads/groups/older", {"services": [definition | {"instances": 1, "lifecycle": {}}]}, **{"User-Agent": ""})

    small = {"resources": {"cpus": 0.01, "mem": 32}}
    jobs = [{"name": name, "template": {"containers": [container | small]}} for name, container in RECORD_JOBS.items()]
    put(hosts, "/api/workloads/jobs", {"jobs": jobs})
    command = f"touch {SHARED}/waiting; until [ -e {SHARED}/gate ]; do sleep 0.2; done; rm {SHARED}/waiting; exit {EXIT_STATUS}"
    hosts.cli("job", "run", "unreported", "--detach", "--retries=0", "--mem=32", "--", command)
    wait("the job", (hosts.directory / "shared/waiting").exists)
    wait("the services", lambda: starts(hosts, "leased") == starts(hosts, "older") == 1)
    return {"certificate": certificate.read_text(), "agents": {it: task(hosts, it)["agentId"] for it in ("leased", "older")}}


def record_backup(hosts: Hosts) -> None:
    hosts.cli("backup", "create", hosts.directory / "backup")
    hosts.cli("secret", "key", "export", hosts.directory / "backup.keys", f"--work-dir={hosts.leader().work_dir}")


def shims(host: Host) -> Path:
    """Returns where the fixture has the host's runtime directory."""
    return host.work_dir.with_suffix(".shims")


def record_shims(hosts: Hosts) -> None:
    """Kills the daemons, lets the job end, and copies the runtime directories while the other shims still run."""
    for host in hosts:
        host.stop(signal.SIGKILL)
    (hosts.directory / "shared/gate").touch()
    agents = [host for host in hosts if (host.work_dir / "run").exists()]
    claims = [file for host in agents for file in host.work_dir.glob("run/*/claim")]
    wait("the exit record", lambda: any(b'"container"' in file.read_bytes() for file in claims))
    for host in agents:
        cli("cp", "-a", (host.work_dir / "run").resolve(), shims(host))
    (hosts.directory / BUSYBOX).unlink()


def restore_shims(host: Host) -> None:
    """Gives an agent its runtime directory back, as if that were on a disk."""
    if shims(host).exists():
        cli("cp", "-aT", shims(host), (host.work_dir / "run").resolve())


def check_certificate(hosts: Hosts, recorded: dict) -> None:
    certificate = ssl.PEM_cert_to_DER_cert(recorded["certificate"])
    wait("the uploaded certificate", lambda: Site(CERTIFIED_NAME, hosts.all[0].ip).certificate() == certificate)


def check(hosts: Hosts, recorded: dict) -> None:
    wait("the services", lambda: starts(hosts, "leased") == starts(hosts, "older") == 2)
    assert {it: task(hosts, it)["agentId"] for it in recorded["agents"]} == recorded["agents"]
    check_certificate(hosts, recorded)
    shown = hosts.cli("job", "show", "unreported")
    assert f"status {EXIT_STATUS}" in shown, shown


def check_migrated(hosts: Hosts, recorded: dict) -> None:
    names = {job["name"] for job in get(hosts, "/api/workloads/jobs")["jobs"]}
    assert names.isdisjoint(RECORD_JOBS), names
    records = get(hosts, "/api/workloads/projects/team/shop")
    assert {key: records[key] for key in RECORDS} == RECORDS, records

    # The definition without an origin is a Compose service: it waits for the host of its anonymous volume, and keeps that.
    agent = recorded["agents"]["older"]
    hosts.cli("agent", "deactivate", agent)
    hosts.cli("task", "kill", task(hosts, "older")["id"])
    wait("the hold", lambda: "its anonymous volumes on" in hosts.cli("service", "show", "older/app"))
    hosts.cli("agent", "reactivate", agent)
    wait("the restart", lambda: starts(hosts, "older") == 3)


def check_backup(mesolith: str, fixture: Path) -> None:
    """The first host restores the cluster from the backup of the journal, with the encrypted key of the certificate."""
    with Hosts(mesolith, 1) as hosts:
        [host], backup = hosts, hosts.directory / "backup"
        cli("tar", "-xpf", fixture, "--numeric-owner", "-C", hosts.directory, "backup", "backup.keys", "expected.json", f"{host.name}/node")
        cli(mesolith, "replay", "verify", backup)
        journal = host.work_dir / "master"
        cli(mesolith, "backup", "restore", backup, f"--keys={backup}.keys", f"--address={host.address}", f"--work-dir={journal}")
        host.verb = "init"
        host.start()
        expected = json.loads((hosts.directory / "expected.json").read_text())
        check_certificate(hosts, expected["contents"])
        for name in STATES:
            assert get(hosts, f"/api/workloads/services/team/shop/{name}")["version"] == expected["summary"][name][0]
        host.stop()
        cli(mesolith, "replay", "verify", journal)
