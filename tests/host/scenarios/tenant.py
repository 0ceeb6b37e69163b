"""After `init` and `join` without options, a member deploys the tutorials' application and PostgreSQL with a TLS key."""

import json
import shlex
import subprocess
import tempfile
from pathlib import Path

from guest import Guest, wait
from shop.images import TUTORIAL_IMAGES, save_all
from testbed import INSTALL, Testbed

from scenarios.ansible import start_guests

SHOP = Path(__file__).parents[3] / "docs/examples/shop"
MEMBER = "runuser -u nobody -- env HOME=/tmp/ann MESOLITH_NAMESPACE=team mesolith"
# As the official image does, it starts as root, and then switches to a user that must own the key.
SERVER = "initdb -N -A trust /tmp/data; exec postgres -D /tmp/data -l -c ssl_cert_file=/site -c ssl_key_file=/run/secrets/key -k /tmp"
DATABASE = {
    "image": "postgres:17",
    "user": "0",
    "command": ["busybox", "su", "-p", "postgres", "-c", SERVER],
    "configs": ["site"],
    "secrets": [{"source": "key", "uid": "70", "gid": "70", "mode": "0600"}],
}


def run(testbed: Testbed) -> None:
    guests = list(start_guests(testbed, 2).values())
    create_cluster(*guests)
    with tempfile.TemporaryDirectory() as work:
        save_all(Path(work, "images"), TUTORIAL_IMAGES)
        for guest in guests:
            for image in Path(work, "images").iterdir():
                send(guest, image, "mesolith agent load-images --work-dir /var/lib/mesolith/agent")
        check_shop(*guests)
        check_key(guests[0], Path(work))
    testbed.close()


def send(guest: Guest, file: Path, command: str) -> None:
    with file.open("rb") as content:
        subprocess.run(["ssh", "-F", guest.ssh_config, guest.name, command], stdin=content, check=True)


def create_cluster(first: Guest, second: Guest) -> None:
    for guest in (first, second):
        # A host's address is that of its default route.
        guest.run(f"ip route replace default via 10.0.3.254; {INSTALL} /mnt/payload/current.deb")
    second.run(next(line for line in first.run("mesolith init").splitlines() if line.startswith("mesolith join ")))
    for guest in (first, second):
        assert "msl-wg" in guest.run("ip link show type wireguard") and not guest.run("ip link show type vxlan")
    first.run("mesolith namespace create team --operator ann; install -d -o nobody /tmp/ann /tmp/ann/shop /tmp/ann/tls")
    first.run("mesolith context ca >/tmp/ann/ca.pem")
    first.run(f"mesolith token create ann | {MEMBER} login 10.0.3.1 --ssl-ca-file /tmp/ann/ca.pem --token-file -")


def check_shop(first: Guest, second: Guest) -> None:
    for file in SHOP.iterdir():
        send(first, file, f"cat >/tmp/ann/shop/{file.name}")
    # Emulation is too slow for the example's health checks.
    slow = {"healthcheck": {"start_period": "20m", "start_interval": "20s", "timeout": "5m"}}
    first.run(f"echo '{json.dumps({'services': {'web': slow, 'db': slow}})}' >/tmp/ann/shop/compose.override.yaml")
    first.run(f"cd /tmp/ann/shop; {MEMBER} compose up --wait")
    script = "import http.client as h, ssl; c = h.HTTPSConnection('10.0.3.2', context=ssl._create_unverified_context()); "
    script += "c._create_connection = lambda _, *rest, f=c._create_connection: f(('10.0.3.2', 443), *rest); c.host = 'shop.example.org'; "
    script += "c.request('GET', '/'); print(c.getresponse().read())"
    fetch = f"cd /tmp/ann/shop; {MEMBER} compose exec -T web python3 -c {shlex.quote(script)}"
    wait("the page", lambda: "Welcome, visitor" in first.attempt(fetch).stdout)
    for guest in (first, second):
        labels = guest.run("for pid in $(pgrep -f '^python3 -u /app.py'); do cat /proc/$pid/attr/apparmor/current; done")
        assert set(labels.splitlines()) == {"mesolith-default (enforce)"}, labels
        assert not guest.attempt("runuser -u daemon -- find /var/lib/mesolith -name PG_VERSION -o -name stdout").stdout
    label = first.run(f"cd /tmp/ann/shop; {MEMBER} compose exec -T db cat /proc/self/attr/apparmor/current")
    assert label == "mesolith-default (enforce)", label
    first.run(f"cd /tmp/ann/shop; {MEMBER} compose down")


def check_key(guest: Guest, work: Path) -> None:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout key -out site"
    subprocess.run(request.split(), cwd=work, check=True, capture_output=True)
    files = {"secrets": {"key": {"file": "key"}}, "configs": {"site": {"file": "site"}}}
    (work / "compose.yaml").write_text(json.dumps({"services": {"db": DATABASE}} | files))
    for name in ("key", "site", "compose.yaml"):
        send(guest, work / name, f"cat >/tmp/ann/tls/{name}")
    compose = f"cd /tmp/ann/tls; {MEMBER} compose"
    guest.run(f"{compose} up --wait")
    query = f"{compose} exec -T db psql -Atc 'SELECT ssl FROM pg_stat_ssl' 'host=127.0.0.1 user=postgres sslmode=require'"
    wait("a TLS session", lambda: guest.attempt(query).stdout.strip() == "t")
