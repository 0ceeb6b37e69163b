"""The next morning, one command explains each of twelve incidents, despite 1,000 unrelated job runs and a failover.

`zebra` has the incidents, `blog` preempts one of its jobs, and neither team sees the other's history.
"""

import contextlib
import functools
import http.client
import json
import random
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

from daemons import TIMEOUT, wait
from docker_run.images import save_all
from managed import Hosts

IDLE = "exec sleep 10000"
PASSWORD = "correct-horse"
UNRELATED_RUNS, REFUSALS = 1000, 300
FLAGS = ["--agent-flag=--resources=cpus:4;mem:4096;disk:64"]
MASTER_FLAGS = [*FLAGS, "--master-flag=--agent-ping-timeout=8secs", "--master-flag=--raft-election-timeout=10secs"]
# For each name: the kind of an incident or action, and the texts that each of its fields must contain.
EXPECTED = [
    ("zebra/spike", "out-of-memory", {"cause": ["Memory limit exceeded", "spiked"], "log": ["loading everything"]}),
    ("zebra/leak", "out-of-memory", {"cause": ["leak"], "memory": ["of 96 MB"]}),
    ("zebra/sick", "unhealthy", {"cause": ["database is down"]}),
    ("zebra/typo", "deployment-failed", {"cause": ["404", "by ann"]}),
    ("zebra/api", "exited", {"log": ["login failed"]}),
    ("zebra.batch", "preempted", {"cause": ["Preempted by"]}),
    ("zebra/moved", "evacuated", {"cause": ["host4 was drained by admin"], "reason": ["new kernel"]}),
    ("zebra/old", "scaled", {"principal": ["ann"], "summary": ["to 0"], "reason": ["too expensive"]}),
    ("zebra/old", "deleted", {"principal": ["ann"], "reason": ["replaced"]}),
    ("zebra/lost", "lost", {"cause": ["host host5"]}),
    ("zebra/db", "refused", {"principal": ["deployer"], "summary": ["zebra/db/scale"], "detail": ["expired"]}),
    ("zebra/db", "refused", {"principal": ["bob"], "summary": ["DELETE"]}),
    ("zebra/db", "access", {"principal": ["ann"], "summary": ["exec"], "detail": ["echo ***"], "reason": ["ticket 7"]}),
    ("zebra/db", "access", {"principal": ["ann"], "summary": ["export"], "detail": ["volume data"]}),
    ("zebra/db", "access", {"principal": ["ann"], "summary": ["port-forward"], "detail": ["port 80"]}),
    ("zebra/front", "requests", {"cause": ["no valid response"], "requests": ["/cart 502"]}),
    ("zebra.report", "exited", {"summary": ["status 9"], "log": ["no rows"]}),
]
FOR_ADMINISTRATORS = [
    ("zebra.batch", "preempted", {"cause": ["/blog/urgent"]}),
    ("host5", "unreachable", {"cause": ["lost contact"], "agent": ["has not returned"]}),
    ("host6", "disk-full", {"cause": ["/zebra/hog"]}),
    ("", "access", {"principal": ["admin"], "summary": ["backup"]}),
    ("", "access", {"principal": ["admin"], "summary": ["quorum change"], "detail": ["remove node 9"], "reason": ["a mistake"]}),
    ("", "sign-in", {"principal": ["ann"]}),
    ("", "failover", {}),
]


class Night:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        first, *others = hosts
        save_all(hosts.registry)
        first.init(*MASTER_FLAGS)
        for host in others[:2]:
            host.join(hosts.token(master=True), *MASTER_FLAGS)
        for host in others[2:]:
            host.join(hosts.token(), *FLAGS, "--agent-flag=--min-free-disk=200MB")
        hosts.cli("namespace", "create", "zebra", "--operator=ann", "--operator=deployer")
        hosts.cli("namespace", "create", "blog", "--operator=bob")
        hosts.cli("preemption", "allow", "zebra")
        lifetimes = {"admin": "1d", "ann": "1d", "bob": "1d", "deployer": "1s"}
        self.tokens = {name: hosts.cli("token", "create", name, f"--ttl={ttl}").strip() for name, ttl in lifetimes.items()}

    def cli(self, principal: str, *words: Any, master: str | None = None, **options: Any) -> Any:
        environment = {k: v for k, v in self.hosts.administrator().items() if not k.endswith(("CERT_FILE", "KEY_FILE"))}
        environment |= {"MESOLITH_TOKEN": self.tokens[principal]} | ({"MESOLITH_MASTER": master} if master else {})
        return self.hosts.cli(*words, env=environment, **options)

    def call(self, principal: str, method: str, path: str, body: Any = None) -> Any:
        status, text = self.hosts.request(method, f"/api/workloads/{path}", body, token=self.tokens[principal])
        assert status < 300, (path, text)
        return json.loads(text or "null")

    def start(self, name: str, host: int, command: str, *flags: str, principal: str = "ann", mem: int = 64) -> None:
        place = f"--constraint=hostname:IS:host{host}"
        self.cli(principal, "service", "run", name, "--image=plain", f"--mem={mem}", place, "--detach", *flags, "--", command)

    def healthy(self, *names: str) -> None:
        for name in names:
            wait(name, lambda name=name: self.call("admin", "GET", f"services/{name}")["state"] == "healthy")

    def why(self, principal: str, name: str) -> list[dict]:
        """Returns the incidents and actions, with their evidence as further fields."""
        report = json.loads(self.cli(principal, "why", name, "--json", "--limit=200"))
        items = report["incidents"] + report["actions"]
        return [it | {each["source"]: "\n".join(each["lines"]) for each in it["evidence"]} for it in items]

    def occurred(self, name: str, kind: str) -> None:
        wait(f"{kind} of {name}", lambda: find(self.why("admin", name), kind, {}))


def find(items: list[dict], kind: str, fields: dict[str, list[str]]) -> dict | None:
    matching = (it for it in items if all(text in (it.get(key) or "") for key, texts in fields.items() for text in texts))
    return next((it for it in matching if it["kind"] == kind), None)


def deploy(night: Night) -> None:
    """Starts the services. Some fail by themselves, and a marker in a volume limits their repetitions."""
    night.cli("ann", "secret", "set", "zebra/password", input=PASSWORD)
    once = f"[ -e /data/ran ] && {IDLE}; touch /data/ran"
    volume, serve = "--volume=data:/data=4", "exec busybox httpd -f -p 80"
    night.start("zebra/hog", 6, f"dd if=/dev/zero of=/big bs=1M count=150; {IDLE}", mem=256)
    leak = "mkfifo /p; (while sleep 1; do head -c 1400000 /dev/zero; done > /p) & exec dd if=/p of=/dev/null bs=200M iflag=fullblock"
    night.start("zebra/leak", 2, f"{once}; {leak}", volume)
    night.start("zebra/spike", 2, f"{once}; sleep 35; echo loading everything; exec dd if=/dev/zero of=/dev/null bs=200M", volume)
    night.start("zebra/sick", 2, IDLE, "--health-command=if [ -e /broken ]; then echo database is down; exit 1; fi")
    night.start("zebra/typo", 2, serve, "--port=http:80", "--health-http=/helth", "--deadline=30s")
    login = f'case $PASSWORD in correct*) {IDLE};; esac; echo "login failed" >&2; exit 1'
    night.start("zebra/api", 2, login, "--secret=PASSWORD=zebra/password", "--deadline=60s")
    night.start("zebra/front", 2, "exec busybox nc -ll -p 80 -e true", "--port=http:80", "--host=zebra.test", "--allow-http")
    night.start("zebra/db", 2, serve, volume)
    night.start("zebra/old", 2, IDLE)
    night.cli("ann", "job", "run", "zebra.batch", "--image=plain", "--constraint=hostname:IS:host3", "--cpus=3", "-d", "--", IDLE)
    night.start("zebra/moved", 4, IDLE)
    night.start("zebra/lost", 5, IDLE)
    night.cli("ann", "job", "run", "zebra.report", "--image=plain", "--constraint=hostname:IS:host2", "-d", "--", "echo no rows; exit 9")
    wait("the probe's result", lambda: "404" in night.cli("ann", "service", "show", "zebra/typo"))
    night.healthy(*(f"zebra/{it}" for it in ("sick", "api", "front", "db", "old", "moved", "lost")))


def request_cart(hosts: Hosts) -> bool:
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(hosts.all[1].ip, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/cart", headers={"Host": "zebra.test"})
        return connection.getresponse().status == 502
    return False


def stage(night: Night) -> str:
    """Causes the other incidents, and returns the task that a scaling has killed."""
    hosts, ann = night.hosts, functools.partial(night.cli, "ann")
    hosts.all[4].stop(signal.SIGKILL)
    ann("service", "exec", "zebra/sick", "touch", "/broken")
    ann("secret", "set", "zebra/password", "--detach", "--reason=rotation", input="mistyped")
    night.start("blog/urgent", 3, IDLE, "--cpus=3", "--priority=10", principal="admin")
    night.cli("admin", "agent", "drain", "host4", "--max-grace-period=1s", "--reason=new kernel")
    task = night.call("ann", "GET", "services/zebra/old")["instances"][0]["tasks"][0]["id"]
    ann("service", "scale", "zebra/old", "0", "--reason=too expensive")
    ann("service", "remove", "zebra/old", "--reason=replaced\x1b[2J")
    for _ in range(30):
        wait("a 502", lambda: request_cart(hosts))
    wait("the API's verdict", lambda: night.call("ann", "GET", "services/zebra/front")["state"] == "degraded")
    return task


def access(night: Night) -> None:
    """Reads data, and is refused, also through a follower."""
    hosts, tokens, leader = night.hosts, night.tokens, night.hosts.leader()
    follower = next(it.address for it in hosts.masters() if it is not leader)
    request = functools.partial(hosts.request, address=follower)
    night.cli("ann", "service", "exec", "--reason=ticket 7", "zebra/db", "echo", PASSWORD, master=follower)
    night.cli("ann", "service", "export-volume", "zebra/db", "-", "--live")
    night.cli("admin", "backup", "create", hosts.directory / "backup")
    assert night.cli("admin", "quorum", "remove", "9", "--reason=a mistake", check=False).returncode == 1
    service = night.call("ann", "GET", "services/zebra/db")
    forward = f"/api/tasks/{service['frameworkId']}/{service['instances'][0]['tasks'][0]['id']}/port-forward?port=80"
    assert request("POST", forward, b"GET / HTTP/1.0\r\n\r\n", token=tokens["ann"])[0] == 200
    assert request("POST", "/api/auth/sessions", token=tokens["ann"])[0] == 200
    assert request("POST", "/api/workloads/services/zebra/db/scale", {"instances": 2}, token=tokens["deployer"])[0] == 401
    assert request("DELETE", "/api/workloads/services/zebra/db", token=tokens["bob"])[0] == 404
    for number in range(REFUSALS):
        assert request("POST", f"/teardown/{number}", token=tokens["bob"])[0] == 403
    assert request("POST", "/api/workloads/services/zebra/db/restart", headers={"Mesolith-Reason": "x" * 501})[0] == 400


def bury(night: Night) -> None:
    """Pushes the failed tasks out of the masters' state, and replaces the leader."""
    quick = {"containers": [{"command": {"shell": "true"}, "resources": {"cpus": 0.4, "mem": 32}}]}
    placement = {"constraints": [{"field": "hostname", "operator": "IS", "value": "host1"}]}
    night.call("admin", "PUT", "jobs", {"jobs": [{"name": "tick", "template": quick, "placement": placement, "concurrentRuns": 10}]})
    for done in range(100, UNRELATED_RUNS + 1, 100):
        for _ in range(100):
            night.call("admin", "POST", "jobs/tick/start")
        wait(f"{done} runs", lambda done=done: night.call("admin", "GET", "jobs/tick")["successes"] == done)
    night.hosts.leader().kill_master()
    wait("a new leader", lambda: "took over" in night.cli("admin", "why", check=False).stdout)
    wait("the agents", lambda: night.cli("admin", "agent", "list", check=False).stdout.count(" ACTIVE ") == 4)


def check_causes(night: Night) -> None:
    wait("the size of the sandbox", lambda: "/zebra/hog" in night.cli("admin", "why", "host6"))
    whole = {principal: night.why(principal, "") for principal in ("admin", "ann", "bob")}
    for principal, rows in (("admin", EXPECTED + FOR_ADMINISTRATORS), ("ann", EXPECTED)):
        for name, kind, fields in rows:
            found = find(night.why(principal, name), kind, fields)
            assert found, f"{principal} misses {kind} {fields} in\n{night.cli(principal, 'why', name)}"
            assert find(whole[principal], kind, fields | {"name": [found["name"]]}), (principal, name, kind)
    api = night.cli("ann", "why", "zebra/api").partition("Changes and access")[0]
    assert "secret zebra/password by ann: rotation" in api, api
    assert "; cause unknown" in night.cli("ann", "why", "report")
    assert "replaced\\u{1b}[2J" in night.cli("ann", "why", "zebra/old", "--since=now")
    for principal, own in (("ann", "zebra"), ("bob", "blog")):
        assert all(it["name"].lstrip("/").startswith(own) for it in whole[principal]), whole[principal]


def check_history(night: Night, scaled: str) -> None:
    commands = [it.split() for it in ("why", "events", "events --since=1h", "replay log --from=1h", "replay state", "replay diff 1 now")]
    for principal, own, other in (("ann", "zebra", "blog"), ("bob", "blog", "zebra")):
        for command in commands:
            text = night.cli(principal, *command)
            assert own in text, (principal, command, text)
            assert not [it for it in text.splitlines() if other in it or "job=tick" in it], (principal, command)
    for command in (["why", "zebra/db"], ["replay", "why", scaled]):
        assert "unknown" in night.cli("bob", *command, check=False).stderr
    assert 'scaled to 0 by ann (reason: "too expensive") in deployment' in night.cli("ann", "replay", "why", scaled)
    assert "too expensive" in night.cli("ann", "events", "--service=zebra/old")
    assert "was deleted by ann" in night.cli("ann", "service", "history", "zebra/old", check=False).stderr
    assert "became unreachable" in night.cli("admin", "agent", "show", "host5", check=False).stderr
    assert "UNREACHABLE" in night.cli("admin", "agent", "list")
    assert all(it in night.cli("admin", "status") for it in ("host5", "/zebra/typo"))
    events = night.cli("admin", "events")
    assert PASSWORD not in events
    assert 0 < events.count("  RequestsRefused") < REFUSALS / 5
    offline = night.cli("admin", "replay", "why", night.hosts.all[1].work_dir / "master", "zebra/api")
    assert "secret zebra/password by ann" in offline, offline


def check_unrecorded_access(night: Night) -> None:
    """A follower that still knows its leader, but cannot reach it, opens no connection."""
    hosts, leader = night.hosts, night.hosts.leader()
    follower, service = next(it for it in hosts.masters() if it is not leader), night.call("ann", "GET", "services/zebra/db")
    forward = f"/api/tasks/{service['frameworkId']}/{service['instances'][0]['tasks'][0]['id']}/port-forward?port=81"
    rule = f"ip daddr {leader.ip} tcp dport 5050 tcp flags == syn reject with tcp reset"
    follower.run("nft", f"table ip cut {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}")
    for _ in range(2):
        status, text = hosts.request("POST", forward, b"", address=follower.address, token=night.tokens["ann"])
        assert status == 503 and "Cannot record the access" in text, (status, text)
    follower.run("nft", "delete table ip cut")


def check_stale_follower(night: Night) -> None:
    """A follower returns the leader's report, and says so when it has only its own journal."""
    hosts, leader = night.hosts, night.hosts.leader()
    follower = next(it for it in hosts.masters() if it is not leader)
    night.cli("ann", "service", "exec", "zebra/db", "echo", "forwarded")
    by_certificate = hosts.administrator() | {"MESOLITH_MASTER": follower.address}
    for report in night.cli("ann", "why", "zebra/db", master=follower.address), hosts.cli("why", "zebra/db", env=by_certificate):
        assert "echo forwarded" in report and "no contact with a leader" not in report, report
    others = ", ".join(it.ip for it in hosts.masters() if it is not follower)
    rule = f"ip daddr {{ {others} }} tcp dport 5050 reject with tcp reset"
    follower.run("nft", f"table ip cut {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}")
    report = night.cli("ann", "why", "zebra/db", master=follower.address)
    assert "Incomplete: this master has no contact with a leader" in report and "echo forwarded" in report, report
    follower.run("nft", "delete table ip cut")


def check_removed_host(night: Night) -> None:
    night.cli("admin", "node", "remove", "host5", "--force")
    result = night.cli("ann", "logs", "zebra/lost", "--since=1h", check=False, master=night.hosts.leader().address)
    assert result.returncode == 125 and "host5 was removed" in result.stderr, result


@contextlib.contextmanager
def small_disk(hosts: Hosts) -> Iterator[None]:
    directory = hosts.all[5].work_dir
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=320m,mode=755", "tmpfs", directory], check=True)
    try:
        yield
    finally:
        hosts.kill_all()
        subprocess.run(["umount", "--lazy", directory], check=True)


def run(mesolith: str, rng: random.Random) -> None:
    with Hosts(mesolith, 6) as hosts, small_disk(hosts):
        night = Night(hosts)
        deploy(night)
        scaled = stage(night)
        access(night)
        for name, kind in (("zebra/leak", "out-of-memory"), ("zebra/sick", "unhealthy"), ("host5", "unreachable"), ("host6", "disk-full")):
            night.occurred(name, kind)
        bury(night)
        check_causes(night)
        check_history(night, scaled)
        check_unrecorded_access(night)
        check_stale_follower(night)
        check_removed_host(night)
