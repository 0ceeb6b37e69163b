"""Logs belong to workloads: their lines, queries, requests and shipping, and who may read them."""

import http.server
import json
import os
import random
import re
import signal
import socket
import subprocess
import threading
import urllib.request
from pathlib import Path
from unittest import mock

from cluster import Cluster, free_ports
from daemons import cli, require, wait
from released.versions import require_previous
from tenants.site import site_of, template

INCOMPLETE = 125
IDLE = "exec sleep 1000"
# Closes the connection for the path /broken.
BACKEND = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if not self.path.startswith("/broken"):
            self.send_error(404)
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
RSYSLOG = """
module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="{port}")
module(load="imudp") input(type="imudp" address="127.0.0.1" port="{port}")
template(name="fields" type="string" string="%inputname% %app-name% %procid% %msgid% %syslogseverity-text% %msg%\\n")
action(type="omfile" file="{file}" template="fields")
"""


class Operator:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.directory = cluster, Path(cluster.directory)
        self.environment = os.environ | {"MESOLITH_MASTER": ",".join(cluster.addresses())}

    def run(self, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return cli(self.cluster.mesolith, *words, status=status, env=self.environment)

    def serve(self, name: str, script: str, *flags: str) -> None:
        self.run("service", "run", name, "--cpus=0.01", "--mem=64", *flags, "--", script)

    def lines(self, *words: str) -> list[dict]:
        return [json.loads(it) for it in self.run("logs", *words, "--json").stdout.splitlines()]

    def texts(self, *words: str) -> list[str]:
        return [it.split(" | ", 1)[1] for it in self.run("logs", *words).stdout.splitlines()]

    def follow(self, *words: str) -> Path:
        path = self.directory / f"followed-{words[0]}"
        with path.open("wb") as output:
            subprocess.Popen([self.cluster.mesolith, *words, "-f"], env=self.environment, stdout=output, stderr=subprocess.DEVNULL)
        return path

    def set_secret(self, name: str, value: str) -> None:
        cli(self.cluster.mesolith, "secret", "set", name, env=self.environment, input=value)

    def problems(self) -> str:
        return self.cluster.cli("log-shipping", check=False).stdout


def run(mesolith: str, rng: random.Random) -> None:
    require(rsyslogd="rsyslog")
    settings = {"MESOLITH_MAX_COMPLETED_TASKS_PER_FRAMEWORK": "2", "MESOLITH_WORKLOAD_LOG_SIZE": "8MB"}
    with mock.patch.dict(os.environ, settings), Cluster(mesolith, masters=1, agents=2) as cluster:
        operator = Operator(cluster)
        shipping = check_syslog, check_broken_connection, check_otlp
        for check in check_instances, check_history, check_job_order, check_bad_input, check_requests, *shipping:
            check(operator)
        check_changes(operator)
        check_lost_hosts(operator)


def check_changes(operator: Operator) -> None:
    """A follower's stream signals a new line."""
    gate = operator.directory / "second-line"
    operator.serve("quiet", f"echo first; until test -e {gate}; do sleep 0.1; done; echo second; {IDLE}")
    wait("the first line", lambda: operator.texts("quiet") == ["first"])
    request = urllib.request.Request(f"http://{operator.cluster.addresses()[0]}/api/logs/changes", b'{"workloads": ["/quiet"]}')
    with urllib.request.urlopen(request, timeout=60) as stream:
        # The master and the agent each signal their start, and may be merged.
        assert stream.read(1) == b"\n"
        gate.touch()
        while operator.texts("quiet") != ["first", "second"]:
            assert stream.read(1) == b"\n", "the stream has ended without a signal"


def check_lost_hosts(operator: Operator) -> None:
    """A read asks the host of a task that the master has pruned, and no other."""
    operator.run("job", "run", "solo", "--", "echo alone")
    operator.run("job", "remove", "solo")
    for _ in range(3):
        operator.run("job", "run", "later", "--", "true")
    own, other = sorted(("agent-1", "agent-2"), key=lambda name: not any((operator.directory / name).rglob("solo.output")))
    operator.cluster.kill(other)
    assert operator.texts("solo") == ["alone"]
    assert "cannot read the logs on" in operator.run("logs", "shop", "--requests", status=INCOMPLETE).stderr
    operator.cluster.kill(own)
    assert "cannot read the logs on" in operator.run("logs", "solo", status=INCOMPLETE).stderr


def check_instances(operator: Operator) -> None:
    """Lines stay whole, in order and readable through an update and a removal."""
    gate = operator.directory / "gate"
    script = f"echo begin; printf $$-; until test -e {gate}; do sleep 0.1; done; echo $$; {IDLE}"
    operator.serve("shop/web", script, "--instances=2")
    followers = [operator.follow("logs", "shop"), operator.follow("service", "logs", "shop/web")]
    wait("the followers", lambda: all(it.read_text().count("begin") == 2 for it in followers))
    gate.touch()
    wait("whole lines", lambda: len(operator.texts("shop/web", "--grep", r"^\d+-\d+$")) == 2)
    # Each line waits for the previous one to reach the sandbox.
    say = "say() { echo $1 > /dev/$2; until grep -q $1 $2; do sleep 0.01; done; sleep 0.01; }"
    operator.serve("shop/web", f"{say}; say a stdout; say b stderr; say c stdout; say d stderr; {IDLE}", "--instances=1")
    wait("the new instance", lambda: operator.texts("shop/web", "--tail=4") == list("abcd"))
    for path in followers:
        wait("the new lines", lambda path=path: "c\n" in path.read_text())
        assert len(re.findall(r"\b(\d+)-\1\n", path.read_text())) == 2, path.read_text()
    lines = operator.lines("shop")
    assert len({it["instance"] for it in lines}) == 3 and [it["stream"] for it in lines[4:]] == ["stdout", "stderr"] * 2
    assert operator.texts("shop/web", "--since", lines[5]["time"], "--until", lines[6]["time"]) == ["b", "c"]
    assert operator.run("service", "logs", "shop/web", "-t", "-n1").stdout == f"{lines[6]['time']} c\n"
    assert operator.run("service", "logs", "shop/web", "--previous").stdout.startswith("begin\n")
    assert operator.run("task", "log", lines[-1]["taskId"]).stdout == "a\nc\n"
    operator.run("service", "remove", "shop/web")
    assert operator.lines("shop/web") == lines


def check_history(operator: Operator) -> None:
    """Neither other jobs nor a talkative neighbor hide a crash."""
    operator.serve("flaky", f"mkdir {operator.directory}/once 2>/dev/null && printf crashed && exit 1; echo up; {IDLE}", "--detach")
    wait("the restart", lambda: operator.texts("flaky") == ["crashed", "up"])
    for count in 40, 2, 1:
        operator.run("job", "run", "sum", f"--count={count}", "--mem=32", "--", "printf $MESOLITH_JOB_RUN.$MESOLITH_JOB_INDEX")
    lines = operator.lines("sum")
    assert len(lines) == 43 and all(it["instance"] == f"sum-{it['text']}" for it in lines), lines
    assert operator.run("job", "logs", "sum", "--index=1", "--since=1h").stdout == "1.1\n2.1\n"
    operator.serve("loud", f"seq -f %0999g 20000; {IDLE}")
    wait("the last line", lambda: operator.texts("loud", "-n1") == [f"{20000:0999}"])
    numbers = list(map(int, operator.texts("loud")))
    assert 6000 < len(numbers) < 8500 and numbers == list(range(numbers[0], 20001)), len(numbers)
    assert list(map(int, operator.texts("loud", "-n3000"))) == numbers[-3000:]
    assert operator.run("service", "logs", "flaky", "--failed").stdout == "crashed\n"


def check_job_order(operator: Operator) -> None:
    """A job without an image keeps the order of its two streams, and loses no line by opening one again."""
    script = "echo alpha >&2; sleep .3; echo beta; sleep .3; echo gamma >/dev/stderr; echo delta >/dev/stderr"
    operator.run("job", "run", "mixed", "--", script)
    assert operator.texts("mixed") == ["alpha", "beta", "gamma", "delta"]


def check_bad_input(operator: Operator) -> None:
    operator.serve("odd", rf"printf '\377\0\033[2J\n%300000s\n' x; {IDLE}")
    lines = wait("the lines", lambda: len(found := operator.lines("odd")) == 3 and found)
    assert [it["text"] for it in lines] == ["\ufffd\0\x1b[2J", " " * (256 << 10), "x".rjust(300000 - (256 << 10))]
    assert "invalid pattern" in operator.run("logs", "odd", "--grep=(", status=1).stderr
    assert "later than" in operator.run("logs", "odd", "--since=1h", "--until=2h", status=1).stderr
    assert "flaky" in operator.run("logs", "flakey", status=1).stderr
    assert "syslog+tcp://" in operator.run("log-shipping", "127.0.0.1:1", status=1).stderr


def check_requests(operator: Operator) -> None:
    def status(path: str) -> int:
        with socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(f"GET {path} HTTP/1.0\r\nHost: api.test\r\n\r\n".encode())
            return int(connection.recv(12)[9:])

    port, backend = free_ports(2), operator.directory / "backend.py"
    backend.write_text(BACKEND)
    operator.run("ingress", "configure", f"--http-port={port}", f"--https-port={port + 1}")
    operator.serve("api", f"exec /usr/bin/python3 -S {backend}", "--host=api.test", "--allow-http")
    wait("the access log", lambda: status("/ok") == 404 and operator.lines("api", "--requests", "--grep=/ok 404"))
    assert status("/broken?token=1") == 502
    (line,) = wait("the error log", lambda: operator.lines("api", "--failed-requests", "--grep=broken| 404 "))
    assert re.fullmatch(r"127.0.0.1 GET api.test/broken 502 \d+ms The service sent no valid response: .*closed.*", line["text"]), line
    assert line["instance"] == operator.lines("api")[0]["instance"]


def check_syslog(operator: Operator) -> None:
    """A receiver that is absent or stopped blocks no task, and later gets each line once."""
    port, file, settings = free_ports(1), operator.directory / "syslog", operator.directory / "rsyslog.conf"
    settings.write_text(RSYSLOG.format(port=port, file=file))
    operator.run("log-shipping", f"syslog+tcp://127.0.0.1:{port}")
    operator.run("job", "run", "early", "--", "echo oops >&2")
    wait("the problem", lambda: "refused" in operator.problems())
    receiver = subprocess.Popen(["rsyslogd", "-n", "-iNONE", "-f", settings], stderr=subprocess.DEVNULL)
    wait("the backlog", lambda: "imtcp early early-1.0 stderr err oops\n" in file.read_text())
    assert "crashed" not in file.read_text()
    receiver.send_signal(signal.SIGSTOP)
    operator.serve("shop/bulk", f"seq -f %0999g 6000; {IDLE}")
    wait("the last line", lambda: operator.texts("shop/bulk", "-n1") == [f"{6000:0999}"])
    receiver.send_signal(signal.SIGCONT)
    wait("all lines", lambda: file.read_text().count("imtcp shop_bulk") >= 6000)
    assert sorted(map(int, re.findall(r"stdout info (\d+)\n", file.read_text()))) == list(range(1, 6001))
    operator.run("log-shipping", f"syslog+udp://127.0.0.1:{port}")
    wait("a datagram", lambda: operator.run("job", "start", "early") and "imudp early" in file.read_text())


def check_broken_connection(operator: Operator) -> None:
    """A syslog receiver that exits with unread lines has lost them."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(90)
        operator.run("log-shipping", f"syslog+tcp://127.0.0.1:{server.getsockname()[1]}")
        operator.serve("ticker", "while sleep 0.3; do echo tick; done")
        with server.accept()[0] as connection:
            connection.recv(1)
        wait("the loss", lambda: "in transit" in operator.problems())
    operator.run("service", "remove", "ticker")


def check_otlp(operator: Operator) -> None:
    """A rejected batch is sent again with the current credentials, and an agent continues after a restart where it has stopped."""
    received, statuses = [], []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), statuses.pop() if statuses else 200
            status = status if self.headers["Authorization"] == "Bearer current-token" else 401
            for group in body["resourceLogs"] if (status, self.path) == (200, "/v1/logs") else []:
                name = next(it["value"]["stringValue"] for it in group["resource"]["attributes"] if it["key"] == "service.name")
                received.extend((name, it["body"]["stringValue"]) for it in group["scopeLogs"][0]["logRecords"])
            self.send_response_only(status)
            self.end_headers()

    server, gate = http.server.HTTPServer(("127.0.0.1", 0), Handler), operator.directory / "agents-down"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    ship = "log-shipping", f"http://127.0.0.1:{server.server_port}", "--headers-secret=ops/logs"
    assert "does not exist" in operator.run(*ship, status=1).stderr
    operator.set_secret("ops/logs", "only-a-token")
    assert "line 1 is not of the form" in operator.run(*ship, status=1).stderr
    operator.set_secret("ops/logs", "Authorization: Bearer expired-token\n")
    operator.run(*ship)
    operator.serve("shop/late", f"echo before; until test -e {gate}; do sleep 0.1; done; echo meanwhile; rm {gate}; {IDLE}")
    wait("the denial", lambda: "401" in operator.problems())
    operator.run("secret", "remove", "ops/logs")
    assert "does not exist" in operator.problems()
    statuses.append(503)
    operator.set_secret("ops/logs", "Authorization: Bearer current-token\n")
    wait("the retry", lambda: ("shop/late", "before") in received)
    for agent in operator.cluster.agents:
        operator.cluster.kill(agent)
    gate.touch()
    wait("the line", lambda: not gate.exists())
    for agent in operator.cluster.agents:
        operator.cluster.start(agent)
    wait("the line from the outage", lambda: ("shop/late", "meanwhile") in received)
    assert "shop/bulk" not in dict(received)
    assert operator.run("log-shipping", "--off").stdout == "Receiver: none\n"
    server.shutdown()


def run_teams(mesolith: str, rng: random.Random) -> None:
    """Members read only their namespace, and not that of an earlier owner. Logs give way to a quota before tasks do."""
    with site_of(mesolith, 1) as site:
        for name in "zebra", "blog":
            site.admin.workloads("PUT", "services", {"services": [{"id": f"{name}/web", "template": template(f"echo of {name}; {IDLE}")}]})
            wait("the line", lambda name=name: f"of {name}" in site.admin.run("logs", name).stdout)
        page = site.vic.call("POST", "/api/logs", {"workloads": ["/", "*", "/blog/web"]})
        assert [it["text"] for it in page["entries"]] == ["of zebra\n"] and "blog" not in json.dumps(page)
        assert "Not authorized" in site.vic.run("logs", "blog/web", status=1).stderr
        site.admin.run("service", "remove", "blog/web")
        site.admin.run("namespace", "remove", "blog")
        site.admin.run("namespace", "create", "blog", "--operator=bob", "--quota=disk:20")
        assert not site.bob.call("POST", "/api/logs", {"workloads": ["/blog/"]})["entries"]
        loud = template(f"yes $(printf %0999d 1) | head -n 12000; echo end; {IDLE}")
        site.bob.workloads("PUT", "services", {"services": [{"id": "blog/loud", "template": loud}]})
        wait("the last line", lambda: site.bob.run("logs", "blog/loud", "-n1").stdout.endswith("end\n"))
        wait("the quota", lambda: re.search("deleted the oldest lines.*quota.*/blog/loud", site.host.log()))
        assert "retention has deleted" in site.bob.run("logs", "blog/loud", "--since=1h", "--grep=end", status=INCOMPLETE).stderr
        assert "retention has deleted" in site.bob.run("logs", "blog/loud", "--grep=end").stderr
        assert not site.healthy("blog/loud").get("lastFailure") and "of zebra" in site.vic.run("logs", "zebra").stdout


def run_upgrade(mesolith: str, rng: random.Random) -> None:
    """The stored lines of the previous release remain, and its tasks' later lines are stored too."""
    with Cluster(require_previous(), masters=1, agents=1) as cluster:
        operator, expected = Operator(cluster), ["old"]
        daemons, gate = ("master-1", "agent-1"), operator.directory / "gate"
        later = "".join(f"until [ -e {gate}-{daemon} ]; do sleep 0.2; done; echo {daemon}; " for daemon in daemons)
        operator.serve("web", f"echo old; {later}{IDLE}")
        cluster.mesolith = mesolith
        wait("the line", lambda: operator.texts("web", "--since=1h") == expected)
        for daemon in daemons:
            cluster.switch(daemon, mesolith)
            wait("the daemon", lambda: not cluster.cli("logs", "web", check=False).returncode)
            Path(f"{gate}-{daemon}").touch()
            expected.append(daemon)
            wait("the next line", lambda: operator.texts("web", "--since=1h") == expected)
            assert operator.run("service", "logs", "web").stdout.split() == expected
        operator.serve("web", f"echo new; {IDLE}")
        wait("the successor's line", lambda: operator.texts("web", "--since=1h") == [*expected, "new"])
