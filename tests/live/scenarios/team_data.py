"""Plants a marker in each kind of a team's data, and searches for it as each kind of outsider."""

import json
import re
import socket
import subprocess
from pathlib import Path
from random import Random

from daemons import require, wait
from managed import GATEWAY, Host, Hosts

from .compose import TOOLS
from .compose_projects import Checkout, start

MARKER = "marker-of-team"
NOBODY = 65534
DNS_PORT, REFUSED = 5053, 5
# The container writes these without naming them in its definition.
WRITTEN = {"volume": "/rows/file", "sandbox": "$MESOS_SANDBOX/file", "layer": "/tmp/file", "output": "/dev/stdout"}
DEFINED = ["variable", "upload", "secret"]


def markers(user: int, *paths: Path) -> set[str]:
    """Returns the kinds of data whose markers a user of the host finds in these directories."""
    command = ["grep", "--recursive", "--only-matching", "--no-filename", "--text", "--devices=skip", f"{MARKER}-[a-z]*-end", *paths]
    found = subprocess.run(command, check=False, capture_output=True, text=True, user=user, group=user, extra_groups=[]).stdout
    return set(re.findall(f"{MARKER}-([a-z]*)-end", found))


def plant(hosts: Hosts, operator: Checkout) -> None:
    script = "; ".join(f"echo {MARKER}-$(echo {kind})-end >{path}" for kind, path in WRITTEN.items())
    web = {"command": ["sh", "-ec", script.replace("$", "$$") + "; exec sleep 1000"], "secrets": ["password"]}
    web |= {"environment": {"KEY": f"{MARKER}-variable-end"}, "volumes": ["rows:/rows", "./settings:/settings:ro"]}
    operator.define({"web": web}, volumes={"rows": {}}, secrets={"password": {"file": "password"}})
    operator.write({"password": f"{MARKER}-secret-end", "settings": f"{MARKER}-upload-end"})
    operator.compose("up", "--wait")
    # A task without an image reaches its own sandbox by its absolute path, whatever its user is.
    script = f"echo {MARKER}-$(echo result)-end >$MESOS_SANDBOX/result; cat $MESOS_SANDBOX/result"
    assert "result-end" in hosts.cli("job", "run", "plain", "--user", "nobody", "--", script)


def check_files(hosts: Hosts, host: Host) -> None:
    backup, agent = hosts.directory / "backup", host.work_dir / "agent"
    backup.mkdir(mode=0o755)
    hosts.cli("backup", "create", backup)
    assert "variable" in markers(0, backup)
    places = [host.work_dir, (host.work_dir / "run").resolve(), backup]
    wait("all markers", lambda: markers(0, *places) >= {*WRITTEN, *DEFINED, "result"})
    assert not (found := markers(NOBODY, *places)), found

    host.stop()
    for directory in [agent / "volumes", *agent.glob("volumes/roles/*"), *agent.glob("slaves/*/frameworks/*/executors/*")]:
        directory.chmod(0o755)
    assert markers(NOBODY, *places) >= {"volume", "sandbox", "result"}
    host.start()
    assert not (found := markers(NOBODY, *places)), found


def check_registry_login(hosts: Hosts, environment: dict[str, str]) -> None:
    own = Checkout(hosts, environment | {"DOCKER_CONFIG": str(hosts.directory / "blog")}, "blog")
    own.define({"web": {}})
    own.write({"config.json": json.dumps({"auths": {"docker.io": {"username": "ann", "password": "personal"}}})})
    name = "team/blog/registry.docker.io"
    for flags, is_stored in [([], False), (["--with-registry-auth"], True), ([], True)]:
        own.compose("up", "--wait", *flags)
        assert (name in own.run("secret", "list")) == is_stored, flags
    own.compose("down")


def create_token(hosts: Hosts, principal: str, token: str | None = None) -> str:
    status, text = hosts.request("POST", "/api/auth/tokens", {"principal": principal}, token=token)
    assert status < 300, text
    return json.loads(text)["token"]


def check_removal(hosts: Hosts) -> None:
    hosts.cli("admin", "add", "eve")
    first = create_token(hosts, "admin", create_token(hosts, "eve"))
    tokens = [first, create_token(hosts, "admin", first), create_token(hosts, "admin")]
    as_eve = {key: it for key, it in hosts.administrator().items() if not key.endswith(("CERT_FILE", "KEY_FILE"))}
    as_eve["MESOLITH_TOKEN"] = create_token(hosts, "eve")
    hosts.cli("node", "token", "create", "--role=master", "--ttl=30days", env=as_eve)
    hosts.cli("webhook", "allow", GATEWAY)
    hosts.cli("webhook", "set", "eves", f"http://{GATEWAY}:9/", env=as_eve)
    assert hosts.cli("admin", "remove", "eve", check=False).stderr.count("revoked the token") >= 2
    assert "master" not in hosts.cli("node", "token", "list")
    assert "has been removed" in hosts.cli("webhook", "test", "eves", check=False).stderr
    assert [hosts.request("GET", "/flags", token=token)[0] for token in tokens] == [401, 401, 200]


def check_dns(host: Host) -> None:
    """Asks for the leader's address from the hosts' gateway, which is no node, and from a node."""
    query = bytes.fromhex("000100000001000000000000") + b"\x06leader\x05mesos\0\0\x01\0\x01"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        client.sendto(query, (host.ip, DNS_PORT))
        assert client.recv(512)[3] & 15 == REFUSED
    script = f"import socket; s = socket.socket(type=2); s.sendto({query!r}, ('{host.ip}', {DNS_PORT})); print(s.recv(512)[3] & 15)"
    assert host.run("python3", "-c", script).stdout.strip() == "0"


def check_monitoring(hosts: Hosts) -> None:
    token = create_token(hosts, "metrics:prometheus")
    for path in ("/metrics", "/metrics/prometheus", "/metrics/snapshot"):
        status, text = hosts.request("GET", path, token=token)
        assert status == 200 and "shop" in text, (path, status)
    for path in ("/state", "/slaves", "/flags", "/backup", "/api/workloads/services", "/ui/api/state"):
        assert hosts.request("GET", path, token=token)[0] == 403, path
    listed = json.loads(hosts.request("GET", "/api/auth/tokens", token=token)[1])["tokens"]
    assert [each["principal"] for each in listed] == ["metrics:prometheus"], listed
    for path, body in [("/api/auth/tokens", {}), ("/api/v1", {"type": "GET_AGENTS"})]:
        assert hosts.request("POST", path, body, token=token)[0] == 403, path


def check_webhook(hosts: Hosts, host: Host) -> None:
    """The receiver gets the whole URL, also after a rotation of the key, although no file has it."""
    with socket.create_server((GATEWAY, 0)) as receiver:
        receiver.settimeout(30)
        hosts.cli("webhook", "allow", GATEWAY)
        hosts.cli("webhook", "set", "ops", f"http://{GATEWAY}:{receiver.getsockname()[1]}/{MARKER}-url-end")
        hosts.cli("secret", "key", "rotate")
        assert hosts.request("POST", "/api/workloads/webhooks/ops/test", {})[0] < 300
        with receiver.accept()[0] as connection:
            assert connection.recv(4096).startswith(f"POST /{MARKER}-url-end ".encode())
    assert "url" not in markers(0, host.work_dir) and MARKER not in hosts.cli("webhook", "list", "--json")


def run(mesolith: str, _: Random) -> None:
    require(**TOOLS)
    with Hosts(mesolith, 1) as hosts:
        environment = start(hosts)
        operator = Checkout(hosts, environment, "shop")
        plant(hosts, operator)
        check_files(hosts, hosts.all[0])
        assert operator.shell("web", "cat /rows/file") == [f"{MARKER}-volume-end"]
        check_registry_login(hosts, environment)
        check_removal(hosts)
        check_dns(hosts.all[0])
        check_monitoring(hosts)
        check_webhook(hosts, hosts.all[0])
