"""The manual's etcd keeps its quorum and every acknowledged write through generated releases, drains and a killed leader."""

import base64
import contextlib
import json
import os
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from random import Random

from daemons import wait
from data_loss.site import Site, hosts_with

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/etcd/compose.yaml"
PORTS = [23791, 23792, 23793]
STEPS = int(os.environ.get("MEMBERS_STEPS", "0"))
# A leader stops last, and the file `hold` refuses the stop.
MAY_STOP = """test ! -e /tmp/hold || { echo held; exit 1; }
etcdctl endpoint status | grep -q ', true, false,' && exit 10 || true"""


class Store:
    """A project with the example, whose image is a stand-in from Debian's packages, and an outside client of it."""

    def __init__(self, site: Site) -> None:
        self.site, self.directory, self.release = site, site.hosts.directory / "store", 0
        self.directory.mkdir()
        (self.directory / "compose.yaml").write_text(EXAMPLE.read_text())
        self.acknowledged: list[int] = []
        self.fewest, self.longest_pause = len(PORTS), 0.0

    def compose(self, *words: str, check: bool = True) -> str:
        result = self.site.compose("store", *words, check=False)
        assert (result.returncode == 0) == check, result
        return result.stdout + result.stderr

    def start_release(self) -> None:
        """Submits a new release, and kills its client."""
        self.define()
        command = [self.site.hosts.mesolith, "compose", "--namespace=team", "up", "--detach"]
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        with subprocess.Popen(command, cwd=self.directory, env=self.site.environment, **quiet) as client:
            wait("the release", lambda: "deploying" in self.site.hosts.cli("service", "list"))
            client.kill()

    def define(self, *flags: str) -> None:
        self.release += 1
        own = {"image": "etcd", "command": ["etcd", *flags], "environment": {"RELEASE": str(self.release)}}
        own |= {"ports": [f"{PORTS[0]}-{PORTS[-1]}:2379"], "x-mesolith": {"withdrawal": "0s", "members": {"may_stop": MAY_STOP}}}
        (self.directory / "compose.override.yaml").write_text(json.dumps({"services": {"etcd": own}}))

    def request(self, port: int, path: str, body: dict) -> dict:
        url = f"http://{self.site.members[0].ip}:{port}/v3/{path}"
        with urllib.request.urlopen(url, json.dumps(body).encode(), timeout=2) as response:
            return json.load(response)

    def status(self) -> list[dict]:
        return [self.request(port, "maintenance/status", {}) for port in PORTS]

    def processes(self) -> int:
        """Counts the members by their processes, which no report of the cluster affects."""
        marker, count = self.site.hosts.directory.name, 0
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                count += (process / "cmdline").read_bytes() == b"etcd\0" and marker in (process / "cgroup").read_text()
        return count

    def write(self, is_done: threading.Event) -> None:
        number, last = 0, time.monotonic()
        while not is_done.wait(0.1):
            number += 1
            self.fewest = min(self.fewest, self.processes())
            with contextlib.suppress(OSError):
                self.request(PORTS[number % len(PORTS)], "kv/put", {"key": base64.b64encode(b"k%d" % number).decode()})
                self.acknowledged.append(number)
                self.longest_pause, last = max(self.longest_pause, time.monotonic() - last), time.monotonic()

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        is_done = threading.Event()
        writer = threading.Thread(target=self.write, args=[is_done])
        writer.start()
        try:
            yield
        finally:
            is_done.set()
            writer.join()

    def check_writes(self) -> None:
        everything = {"key": "aw==", "range_end": "bA==", "keys_only": True}
        stored = {base64.b64decode(item["key"]) for item in self.request(PORTS[0], "kv/range", everything)["kvs"]}
        assert self.acknowledged and not [number for number in self.acknowledged if b"k%d" % number not in stored]

    def await_all(self) -> None:
        def are_serving() -> bool:
            with contextlib.suppress(OSError):
                return len({own["header"]["member_id"] for own in self.status()}) == len(PORTS)
            return False

        wait("each port to lead to its own member", are_serving, self.site.timeout)

    def shell(self, slot: int, script: str) -> str:
        return self.compose("exec", "--index", str(slot), "etcd", "sh", "-ec", script)

    def addresses(self) -> list[str]:
        return self.shell(1, "for it in 1 2 3; do nslookup -type=a etcd-$it.group.internal; done").split()


def good_release(store: Store, _: Random) -> None:
    before = store.addresses()
    store.define()
    store.compose("up", "--wait")
    assert store.addresses() == before


def bad_release(store: Store, _: Random) -> None:
    store.define("--no-such-flag")
    store.compose("up", "--wait", check=False)
    store.define()
    store.compose("up", "--wait")


def refusal(store: Store, random: Random) -> None:
    slot = random.randint(1, len(PORTS))
    store.shell(slot, "touch /tmp/hold")
    store.start_release()
    wait("the refusal", lambda: "held" in store.site.hosts.cli("service", "show", "team/store/etcd"), store.site.timeout)
    for own in range(1, len(PORTS) + 1):
        store.site.compose("store", "exec", "--index", str(own), "etcd", "rm", "-f", "/tmp/hold", check=False)
    store.compose("up", "--wait")


def two_drains(store: Store, random: Random) -> None:
    hosts = store.site.hosts
    volumes = json.loads(hosts.cli("service", "volumes", "--json"))
    names = random.sample(sorted({volume["host"] for volume in volumes}), 2)
    for name in names:
        hosts.cli("agent", "drain", name, "--stop-services")
    [number] = [row.split()[0] for row in hosts.cli("operation", "list").splitlines() if names[1] in row.split()]
    wait("the second drain to wait", lambda: "a member stops" in hosts.cli("operation", "show", number), store.site.timeout)
    time.sleep(5)
    for name in reversed(names):
        hosts.cli("agent", "reactivate", name)


def move(store: Store, random: Random) -> None:
    hosts = store.site.hosts
    name = random.choice(json.loads(hosts.cli("service", "volumes", "--json")))["host"]
    hosts.cli("node", "drain", name, "--wait", timeout=store.site.timeout)
    hosts.cli("agent", "reactivate", name)


def killed_leader(store: Store, random: Random) -> None:
    store.start_release()
    time.sleep(random.uniform(0, 10))
    store.site.hosts.leader().kill_master()
    wait("a leader", lambda: store.site.hosts.cli("service", "list", check=False).returncode == 0)
    store.compose("up", "--wait")


ACTIONS = [good_release, bad_release, refusal, two_drains, move, killed_leader]


def check_names(store: Store) -> None:
    script = "nslookup $(nslookup -type=a etcd-2.group.internal | awk '/^Address/ {last = $2} END {print last}'); hostname"
    output = store.shell(1, script)
    assert "name = etcd-2.store.team.cluster.internal" in output and output.split()[-1] == "etcd-1", output


def run(mesolith: str, random: Random) -> None:
    with hosts_with(mesolith, 4, "etcd") as hosts:
        site = Site(hosts, hosts.all, masters=3)
        store = Store(site)
        store.define()
        store.compose("up", "--wait")
        store.await_all()
        check_names(store)
        with store.load():
            for action in random.sample(ACTIONS, len(ACTIONS)) + random.choices(ACTIONS, k=STEPS):
                site.step(action.__name__)
                action(store, random)
                store.await_all()
                assert store.fewest >= len(PORTS) - 1, action.__name__
        store.check_writes()
        site.step(f"{len(store.acknowledged)} writes are stored; the longest pause was {store.longest_pause:.1f} s")
        store.compose("down")
        store.compose("up", "--wait")
        store.await_all()
        store.check_writes()
        store.compose("down")
        store.compose("down", "--volumes")
        wait("the volumes to be deleted", lambda: "etcd" not in hosts.cli("service", "volumes"))
