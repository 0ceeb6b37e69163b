"""Secrets and files on three masters: updates, failover, rotation and restores. No value reaches a disk, a log or a response."""

import base64
import hashlib
import json
import os
import random
import shutil
import subprocess
from pathlib import Path

from builtin import User, http, user_of
from daemons import cli, wait

# Responds with the hash of its variable and of its file, so that the test's own traffic has no value.
SERVER = """
import hashlib, http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(hashlib.sha256(os.environb[b"PASSWORD"] + open("conf/app.conf", "rb").read()).hexdigest().encode())
    def log_message(self, *_):
        pass
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
HEALTH = 'test "$PASSWORD" = "$(cat run/password)" && test ${#PASSWORD} -gt 9 && echo >> checks'
READS = [
    "/state",
    "/tasks",
    "/frameworks",
    "/flags",
    "/keys",
    "/metrics",
    "/v2/apps?embed=apps.tasks",
    "/v2/apps/shop/web/versions",
    "/v2/deployments",
    "/scheduler/jobs",
    "/api/workloads/secrets",
    "/api/workloads/files",
    "/api/workloads/services/shop/web",
    "/api/workloads/jobs",
    "/ui/api/log",
]


class Shop:
    """One service with a secret and a directory of files."""

    def __init__(self, user: User, rng: random.Random) -> None:
        self.user, self.cluster = user, user.cluster
        self.values = [f"value-{rng.getrandbits(96):024x}" for _ in range(3)]
        self.conf, self.keys = user.directory / "conf", user.directory / "exported.keys"
        self.conf.mkdir()
        (self.conf / "server.py").write_text(SERVER)
        (self.conf / "app.conf").write_text("one")
        (self.conf / "large").write_bytes(rng.randbytes(1 << 20))

    def set(self, value: str, *flags: str, status: int = 0) -> subprocess.CompletedProcess:
        return self.user.run("secret", "set", "shop/password", *flags, input=value, status=status)

    def deploy(self, *flags: str, status: int = 0) -> subprocess.CompletedProcess:
        contents = ["--secret=PASSWORD=shop/password", "--secret=run/password=shop/password", f"--file=conf={self.conf}"]
        command = ["--health-command", HEALTH, "--env=PLAIN=plain-value", *flags, "--", "exec /usr/bin/python3 -S conf/server.py"]
        return self.user.run("service", "run", "shop/web", "-n2", *contents, *command, status=status)

    def instances(self) -> list[str]:
        return sorted(it["id"] for it in self.user.serving("shop/web"))

    def check_serves(self, value: str, conf: str) -> None:
        expected = hashlib.sha256((value + conf).encode()).hexdigest()
        ports = [it["ports"][0] for it in self.user.serving("shop/web")]
        assert [wait("a response", lambda it=it: http(f"127.0.0.1:{it}/")[1]) for it in ports] == [expected] * 2

    def job(self, value: str, status: int = 0) -> subprocess.CompletedProcess:
        """Runs a job that succeeds if it receives this value."""
        check = f"test $(printf %s $P | sha256sum | cut -c-64) = {hashlib.sha256(value.encode()).hexdigest()}"
        return self.user.run("job", "run", "shop.check", "--secret=P=shop/password", "--", check, status=status)

    def key_list(self) -> list[dict]:
        return json.loads(self.user.run("secret", "key", "list", "--json").stdout)

    def export(self, master: str) -> None:
        self.user.run("secret", "key", "export", str(self.keys), f"--work-dir={self.cluster.masters[master]['work_dir']}")


def check_bad_input(shop: Shop) -> None:
    assert "the secret 'shop/password' does not exist; create it with" in shop.deploy(status=1).stderr
    assert "does not exist" in shop.deploy("--dry-run", status=1).stderr
    assert "empty" in shop.set("", status=1).stderr and "512 KiB" in shop.set("x" * (513 << 10), status=1).stderr
    shop.set(shop.values[0], "--dry-run")
    assert "does not exist" in shop.user.run("secret", "remove", "shop/password", status=1).stderr
    assert shop.key_list() == [] and json.loads(http(f"{shop.user.follower()}/api/workloads/files")[1]) == {"digests": []}


def check_updates(shop: Shop) -> None:
    user, (first, second, _) = shop.user, shop.values
    shop.set(first)
    shop.deploy()
    shop.check_serves(first, "one")
    assert "shop/password" in user.run("service", "show", "shop/web").stdout
    before = shop.instances()
    shop.set(first)
    shop.deploy()
    assert "is used by" in user.run("secret", "remove", "shop/password", status=1).stderr
    app = json.loads(http(f"{user.follower()}/v2/apps/shop/web")[1])["app"]
    assert http(f"{user.follower()}/v2/apps/shop/web?partialUpdate=false", "PUT", app)[0] == 200
    assert shop.instances() == before

    # A value that fails the health check never replaces the working instances.
    shop.set("short", "--detach")
    wait("new instances", lambda: len(user.show("service", "shop/web")["instances"]) == 4)
    assert "--force" in shop.set(second, status=1).stderr and shop.instances() == before
    shop.set(second, "--force", "--detach")
    wait("the update", lambda: len(shop.instances()) == 2 and not set(shop.instances()) & set(before))
    shop.check_serves(second, "one")
    assert "secret shop/password" in user.run("service", "history", "shop/web").stdout
    wait("the deployment's end", lambda: http(f"{user.follower()}/v2/deployments")[1] == "[]")
    user.run("service", "rollback", "shop/web")
    shop.check_serves(first, "one")
    assert "/shop/web (earlier value)" in user.run("secret", "list").stdout


def check_agent_restart(shop: Shop) -> None:
    before, checks = shop.instances(), list(shop.user.directory.glob("agent-1/**/runs/*/checks"))
    shop.cluster.kill("agent-1")
    sizes = [it.stat().st_size for it in checks]
    shop.cluster.start("agent-1")
    wait("passing checks", lambda: any(it.stat().st_size > size for it, size in zip(checks, sizes, strict=True)))
    assert wait("both instances", lambda: len(shop.instances()) == 2) and shop.instances() == before
    shop.user.run("service", "exec", "shop/web", "--", "sh", "-c", HEALTH)
    if os.geteuid() == 0:
        shop.user.run("service", "exec", "shop/web", "--", "sh", "-c", "! echo >> conf/app.conf && ! touch conf/new && ! rm run/password")


def check_rotation(shop: Shop) -> None:
    """A master that missed a rotation receives the key, and delivers the values as the leader."""
    user, cluster = shop.user, shop.cluster
    absent = user.leader()
    cluster.kill(absent)
    user.run("secret", "key", "rotate")
    active, retired = sorted(shop.key_list(), key=lambda it: not it["active"])
    assert active["values"] >= 2 and retired["values"] == 0 and active["missingOn"] == [cluster.masters[absent]["address"]]
    cluster.start(absent)
    wait("the key's arrival", (Path(cluster.masters[absent]["work_dir"]) / f"keys/{active['id']}.key").exists)
    members = json.loads(user.run("quorum", "show", "--json").stdout)["members"]
    node = next(str(it["node"]) for it in members if it["address"] == cluster.masters[absent]["address"])
    transfer = [cluster.mesolith, "quorum", "transfer", node, "--master", ",".join(cluster.addresses())]
    # It fails until the member has caught up.
    wait("the transfer", lambda: subprocess.run(transfer, capture_output=True, check=False).returncode == 0)
    assert user.leader() == absent
    (shop.conf / "app.conf").write_text("two")
    shop.deploy()
    shop.check_serves(shop.values[1], "two")
    stored = [it for it in cluster.journal(absent) if it["event"] == "FileStored"]
    assert len(stored) == 4, stored


def check_nothing_leaks(shop: Shop) -> None:
    values = [form for it in shop.values for form in (it.encode(), base64.b64encode(it.encode()), it.encode().hex().encode())]
    keys = [line.split()[2].encode() for line in shop.keys.read_text().splitlines()]
    hidden = values + keys + [base64.b64decode(it) for it in keys]
    leader = shop.cluster.masters[shop.user.leader()]
    urls = [leader["address"] + it for it in READS] + [shop.cluster.agents["agent-1"]["address"] + it for it in ("/state", "/containers")]
    texts = {url: http(url) for url in urls}
    assert [url for url, (status, _) in texts.items() if status != 200] == []
    texts = {url: body.encode() for url, (_, body) in texts.items()}
    # Segments are compressed, so the decoded journal is searched too.
    for words in (["log", "--json"], ["state", "--json"]):
        texts[words[0]] = cli(shop.cluster.mesolith, "replay", *words, leader["work_dir"]).stdout.encode()
    disk = shop.user.directory.stat().st_dev
    for directory, _, names in os.walk(shop.user.directory):
        for path in (Path(directory, it) for it in names):
            is_key = path == shop.keys or path.parent.name == "keys" and "backup" not in str(path)
            if path.is_file() and not path.is_symlink() and path.stat().st_dev == disk and not is_key:
                texts[str(path)] = path.read_bytes()
    assert all(any(part in name for name in texts) for part in ("agent.redb", "/spec", "master-1.log", "backup/tail.redb"))
    # The search would find a plain variable.
    assert all(b"plain-value" in text for name, text in texts.items() if name.endswith(("backup/tail.redb", "/v2/apps?embed=apps.tasks")))
    assert [name for name, text in texts.items() if any(it in text for it in hidden)] == []


def check_restores(shop: Shop, backup: Path) -> None:
    """The backup is from before the rotation, and the export from after it."""
    cluster, first = shop.cluster, shop.cluster.masters["master-1"]
    restore = [cluster.mesolith, "backup", "restore", backup, "--work-dir", first["work_dir"], "--address", first["address"]]
    for name in cluster.masters:
        cluster.kill(name)
    shutil.rmtree(first["work_dir"])
    error = cli(*restore, status=1).stderr
    assert "encrypted with the key" in error and "--keys" in error and not os.path.exists(first["work_dir"]), error
    cli(*restore, "--without-keys")
    cluster.start("master-1")
    shop.user.leader()
    failed = shop.job(shop.values[1], status=1)
    assert "secret key import" in failed.stdout + failed.stderr, failed
    shop.user.run("secret", "key", "import", str(shop.keys))
    shop.job(shop.values[1])

    cluster.kill("master-1")
    shutil.rmtree(first["work_dir"])
    cli(*restore, "--keys", shop.keys)
    cluster.start("master-1")
    shop.user.leader()
    shop.job(shop.values[1])
    second = cluster.masters["master-2"]
    shutil.rmtree(second["work_dir"])
    port = second["address"].rsplit(":", 1)[1]
    second["command"] = [cluster.mesolith, "master", "--ip=127.0.0.1", f"--port={port}", f"--work-dir={second['work_dir']}", "--join"]
    cluster.start("master-2")
    wait("the new master", lambda: http(f"{second['address']}/health")[0] == 200)
    shop.user.run("quorum", "add", second["address"])
    assert len(list(Path(second["work_dir"]).glob("keys/*.key"))) == 2


def run(mesolith: str, rng: random.Random) -> None:
    with user_of(mesolith, masters=3, agents=1) as user:
        shop, backup = Shop(user, rng), user.directory / "backup"
        check_bad_input(shop)
        check_updates(shop)
        check_agent_restart(shop)
        assert "secret key export" in user.run("backup", "create", str(backup)).stderr
        shop.export("master-2")
        check_rotation(shop)
        shop.export("master-3")
        check_nothing_leaks(shop)
        check_restores(shop, backup)
        # The shims delete the values even without their agent.
        assert list(user.directory.glob("agent-1/run/*/memory/environment"))
        user.cluster.kill("agent-1")
        cli(mesolith, "agent", "stop-containers", "--under", user.directory)
        assert list(user.directory.glob("agent-1/run/*/memory")) == []
