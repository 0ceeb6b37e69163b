"""The history of usage: OOM kills, failing requests, `top` for members, a restart of the agent, and Prometheus's metrics."""

import contextlib
import http.client
import json
import random
import shutil
import signal
import socket
import time
from pathlib import Path

from daemons import TIMEOUT, cli, wait
from tenants.site import AGENT_PORT, Caller, Site, site_of

MB = 1 << 20
# Holds 8 MB of memory and 5 MB of disk, and closes each connection without a response.
BROKEN = "head -c 5242880 /dev/zero >$MESOS_SANDBOX/file; (head -c 8388608 /dev/zero; sleep 1000) | tail & exec nc -ll -p 8080 -e true"
EXHAUST = "cat /dev/zero | tail"
REQUESTS = 30
IDLE_CONTAINERS = 100
MEASURED_SECONDS = 120


def top(caller: Caller, *words: str) -> list[dict]:
    return json.loads(caller.run("top", "--since=1h", "--json", *words).stdout)


def request(site: Site) -> int:
    with contextlib.closing(http.client.HTTPConnection(site.host.ip, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/", headers={"Host": "zebra.test"})
        return connection.getresponse().status


def check_failing_requests(site: Site) -> None:
    wait("the route", lambda: request(site) == 502)
    assert {request(site) for _ in range(REQUESTS - 1)} == {502}
    wait("the flag", lambda: "degraded" in site.vic.run("service", "list").stdout)
    for words in (["status"], ["ps"], ["service", "list"], ["service", "show", "zebra/web"]):
        assert "requests failed with a 5xx status" in site.vic.run(*words).stdout, words
    assert "zebra" not in site.bob.run("status").stdout
    assert 'mesolith_ingress_requests_failing{service="zebra/web"} 1' in site.root.send("GET", "/metrics/prometheus")[1]


def check_instance(site: Site) -> str:
    """Returns the name of the instance."""
    [task] = json.loads(site.vic.run("ps", "zebra/web", "--json").stdout)
    name = task["short_name"]
    [row] = wait("a complete sample", lambda: [it for it in top(site.vic, name) if it["diskBytes"] and it["errors"] == REQUESTS])
    assert (row["workload"], row["hostname"], row["requests"], row["oomKills"]) == ("/zebra/web", "host1", REQUESTS, 0), row
    assert row["reserved"] == {"instances": 1, "cpus": 0.1, "memoryBytes": 32 * MB}, row
    assert 8 * MB <= row["memoryPeakBytes"] < row["memoryLimitBytes"] and 5 * MB <= row["diskBytes"] < 6 * MB, row
    assert site.vic.run("top", "--since=1h").stdout.splitlines()[1].split()[:3] == [name, "/zebra/web", "host1"]
    return name


def check_metrics(site: Site, name: str) -> None:
    # Prometheus prefers HTTP/2, which agents do not serve.
    context = site.hosts.context()
    context.set_alpn_protocols(["h2", "http/1.1"])
    with context.wrap_socket(socket.create_connection((site.host.ip, AGENT_PORT)), server_hostname=site.host.ip) as connection:
        assert connection.selected_alpn_protocol() == "http/1.1"
    text = site.root.send("GET", "/metrics/prometheus", port=AGENT_PORT)[1]
    lines = [it.removeprefix("mesolith_task_") for it in text.splitlines() if f'workload="zebra/web",task="{name}"' in it]
    own = {it.split("{")[0]: float(it.split()[-1]) for it in lines}
    assert own["memory_bytes"] >= 8 * MB and own["disk_bytes"] >= 5 * MB and own["cpu_seconds_total"] > 0, own
    assert (own["request_errors_total"], own["oom_kills_total"]) == (REQUESTS, 0), own
    if shutil.which("promtool"):
        cli("promtool", "check", "metrics", input=text)


def kills(caller: Caller) -> dict[str, int]:
    return {it["workload"]: it["oomKills"] for it in top(caller, "--by=workload")}


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 2) as site:
        small = ["--image=plain", "--mem=32M"]
        site.join_agent()
        site.admin.call("PUT", "/api/ingress/hosts/zebra.test", {"namespace": "zebra"})
        site.ann.run("service", "run", "zebra/web", *small, "--port=http:8080", "--host=zebra.test", "--allow-http", "--", BROKEN)
        # The kernel kills a child process of the service, and the job ends before any sample.
        site.bob.run("service", "run", "blog/leak", *small, "--", f"trap exit TERM; {EXHAUST}; sleep 1000 & wait")
        site.bob.run("job", "run", "blog.spike", *small, "--retries=0", "--", EXHAUST, status=137)
        check_failing_requests(site)
        name = check_instance(site)
        check_metrics(site, name)
        expected = wait("both kills", lambda: (it := kills(site.bob)).get("/blog/leak") and it)
        assert set(expected) == {"/blog/leak", "blog.spike"} and all(expected.values()), expected
        assert all(it["memoryPeakBytes"] >= 32 * MB for it in top(site.bob))
        assert kills(site.vic) == {"/zebra/web": 0} and top(site.bob, "zebra") == top(site.bob, name) == []
        assert top(site.bob, "--by=host")[0]["requests"] == 0
        assert top(site.admin, "--until=30m") == []
        for query in ("points=0", "since=x", "since=2&until=1", "by=color", "name=" + "x" * 25_000):
            assert site.vic.send("GET", f"/api/usage?{query}")[0] == 400, query[:20]
        assert site.vic.call("GET", f"/api/usage?since=0&until={2**64 - 1}&points=1")["series"]

        # The history outlasts a crash and its service, and no kill counts twice.
        site.host.stop(signal.SIGKILL)
        site.host.start()
        step = time.time() // 10 * 10_000
        wait("a new sample", lambda: any(it["time"] >= step for it in top(site.bob, "--steps=1000")))
        site.bob.run("service", "remove", "blog/leak")
        assert kills(site.bob) == expected
        site.hosts.all[1].stop()
        assert "the samples of host2 are missing" in site.vic.run("top", "--since=1h").stderr


def sampler_seconds(agent: int) -> dict[str, float]:
    """Returns the CPU time of the agent's threads that sample."""
    threads = {(it / "comm").read_text().strip(): it for it in Path(f"/proc/{agent}/task").iterdir()}
    return {name: int((threads[name] / "schedstat").read_text().split()[0]) / 1e9 for name in ("usage-sample", "usage-disk")}


def run_benchmark(mesolith: str, rng: random.Random) -> None:
    """Prints the cost of sampling idle containers."""
    with site_of(mesolith, 1) as site:
        flags = ["--image=plain", "--network=host", "--cpus=0.01", "--mem=32", f"--instances={IDLE_CONTAINERS}"]
        site.admin.run("service", "run", "idle", *flags, "--", "exec sleep 10000")
        wait("all samples", lambda: sum(bool(it["diskBytes"]) for it in top(site.admin)) == IDLE_CONTAINERS)
        agent = site.host.daemon("agent")
        before = wait("the threads", lambda: sampler_seconds(agent))
        time.sleep(MEASURED_SECONDS)
        after = wait("the threads", lambda: sampler_seconds(agent))
        shares = {name: 100 * (after[name] - before[name]) / MEASURED_SECONDS for name in after}
        parts = ", ".join(f"{name} {share:.3f}" for name, share in shares.items())
        print(f"  sampling {IDLE_CONTAINERS} idle containers: {sum(shares.values()):.3f} % of a core ({parts})")
