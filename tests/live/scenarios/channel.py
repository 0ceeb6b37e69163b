"""Orders and reports pass between the leader and its agents, also if either side is the release that MESOLITH_PREVIOUS names."""

import json
import shutil
from random import Random

from daemons import require, wait
from managed import GATEWAY, Hosts
from released.application import save_image
from released.operations import wrap_restic
from released.versions import require_previous

STORE = {
    "image": "app:1",
    "command": "sh -c 'trap \"echo signal >>/home/app/rows\" USR1; httpd -p 8000 -h /home/app; while :; do sleep 1; done'",
    "volumes": ["rows:/home/app"],
    "healthcheck": {"disable": True},
    "stop_grace_period": "0s",
    "expose": [8000],
    "x-mesolith": {"ingress": "shop.test"},
}
INDEXES = 60


class Site:
    """A master and two agents, with a service that has a volume. Commands use the master's binary."""

    def __init__(self, hosts: Hosts, master: str, agent: str) -> None:
        self.hosts, self.agents = hosts, hosts.all[1:]
        wrap_restic(hosts)
        token, _ = hosts.all[0].init("--no-agent")
        hosts.mesolith = agent
        for host in self.agents:
            host.join(token)
        hosts.mesolith = master
        save_image(hosts.directory / "app.tar", has_busybox=True)
        hosts.cli("image", "push", hosts.directory / "app.tar")
        self.compose("up", "--wait")

    def compose(self, *words: str, check: bool = True, **changes: object):
        file = self.hosts.directory / "compose.yaml"
        file.write_text(json.dumps({"services": {"store": STORE | changes}, "volumes": {"rows": None}}))
        return self.hosts.cli("compose", "-p", "shop", "-f", file, *words, check=check)

    def get(self, path: str) -> dict:
        return json.loads(self.hosts.request("GET", path)[1])

    def rows(self) -> list[str]:
        return self.compose("exec", "store", "cat", "/home/app/rows", check=False).stdout.split()

    def check_slots(self) -> None:
        def sandboxes() -> list:
            return list(self.hosts.directory.glob("*/agent/slaves/*/frameworks/*/executors/*sweep*"))

        log = self.hosts.directory / "indexes"
        self.hosts.cli("job", "run", "sweep", "-d", f"--count={INDEXES}", "--parallelism=1", "--", f"echo $MESOLITH_JOB_INDEX >>{log}")
        self.hosts.cli("job", "wait", "sweep")
        assert sorted(map(int, log.read_text().split())) == list(range(INDEXES))
        assert len(self.get("/tasks")["tasks"]) < INDEXES, "no task ran further indexes"
        assert sandboxes()
        self.hosts.cli("job", "remove", "sweep")
        wait("the removal of the sandboxes", lambda: not sandboxes())

    def check_replicas(self) -> None:
        self.compose("kill", "-s", "USR1", "store")
        wait("the signal", lambda: self.rows() == ["seed", "signal"])
        rejected = self.compose("up", "--wait", check=False, image="missing:1")
        assert rejected.returncode and "cannot start the new version" in rejected.stderr, rejected
        self.compose("up", "--wait", environment={"RELEASE": "2"})

    def check_reports(self) -> None:
        cli = self.hosts.cli
        assert [bool(host["mtu"]) for host in json.loads(cli("network", "show", "--json"))["hosts"]] == [True, True]
        wait("the proxies", lambda: [80 in proxy["ports"] for proxy in self.get("/api/ingress")["proxies"]] == [True, True])
        for port, is_open in ((8000, True), (8001, False)):
            last = json.loads(cli("network", "explain", "shop/store", f"store:{port}", "--json", check=False).stdout)[-1]
            assert (last["subject"], last["ok"]) == ("port", is_open), last
        cli("log-shipping", f"syslog+tcp://{GATEWAY}:1")
        wait("the receiver", lambda: all("syslog" in text for text in self.stored_feeds()))
        cli("job", "run", "line", "--", "echo line")
        wait("the shipping problem", lambda: "refused" in cli("log-shipping", check=False).stdout)

    def stored_feeds(self) -> list[str]:
        return [(host.work_dir / "agent/feed.json").read_text(errors="replace") for host in self.agents]

    def check_volumes(self) -> None:
        hosts, held = self.hosts, self.hosts.directory / "held/volumes"
        hosts.cli("backup", "enable", hosts.directory / "repository")
        hosts.cli("backup", "now")
        held.mkdir(parents=True)
        hosts.request("POST", "/api/backups/requests", {})
        wait("the upload", (held / "waiting").exists)
        # This change has the agents write their files during the backup.
        hosts.cli("log-shipping", "--off")
        wait("the files", lambda: not any("syslog" in text for text in self.stored_feeds()))
        assert not any(str(hosts.directory / "repository") in text for text in self.stored_feeds())
        shutil.rmtree(held.rename(held.with_name("released")))
        [owner] = [host for host in self.agents if any(host.work_dir.glob("agent/volumes/**/rows"))]
        hosts.cli("node", "drain", owner.name)
        wait("the move", lambda: any(any(host.work_dir.glob("agent/volumes/**/rows")) for host in self.agents if host is not owner))
        wait("the data", lambda: self.rows() == ["seed", "signal"])


def exchange(master: str, agent: str) -> None:
    require(busybox="busybox-static", nft="nftables", restic="restic", rsync="rsync")
    with Hosts(master, 3) as hosts:
        site = Site(hosts, master, agent)
        site.check_slots()
        site.check_replicas()
        site.check_reports()
        site.check_volumes()


def run(mesolith: str, _: Random) -> None:
    exchange(mesolith, mesolith)


def run_mixed(mesolith: str, _: Random) -> None:
    released = require_previous()
    exchange(master=mesolith, agent=released)
    exchange(master=released, agent=mesolith)
