"""The path of a change of services or jobs: hostile sizes, concurrent requests, and retries across a failover."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from builtin import User, http, user_of
from daemons import wait

IDLE = {"cmd": "true", "instances": 0}


def run(mesolith: str, _: Random) -> None:
    with user_of(mesolith, masters=3, agents=1) as user:
        check_limits(user)
        check_concurrency(user)
        check_retries(user)


def check_limits(user: User) -> None:
    leader = user.cluster.masters[user.leader()]
    assert http(f"{leader['address']}/v2/apps", "POST", IDLE | {"id": "big", "cmd": "x" * 120_000})[0] == 201
    requests = [
        ("POST", "apps", IDLE | {"id": "a", "env": {"k" * 12_000_000: {f"f{it}": 1 for it in range(200)}}}),
        ("PUT", "apps", [{"id": "big"}] * 10_000),
        ("PUT", "groups/g", {"dependencies": ["/d"] * 100_000, "apps": [IDLE | {"id": f"a{it}"} for it in range(2000)]}),
        ("PUT", "apps/a", IDLE | {"constraints": [["hostname", "LIKE", "a{200}"]] * 1000}),
    ]
    for method, path, body in requests:
        status, text = http(f"{leader['address']}/v2/{path}", method, body)
        assert status in (400, 422) and len(text) < 100_000, (path, status, text[:300])
    peak = next(it for it in Path(f"/proc/{leader['pid']}/status").read_text().splitlines() if it.startswith("VmHWM"))
    assert int(peak.split()[1]) < 512 << 10, peak


def check_concurrency(user: User) -> None:
    address = user.follower()
    http(f"{address}/v2/apps", "POST", IDLE | {"id": "shared"})
    updates = [{"cpus": 2.0}, {"mem": 64.0}, {"disk": 3.0}, {"cmd": "false"}, {"backoffSeconds": 9}, {"labels": {"a": "b"}}]
    with ThreadPoolExecutor(12) as pool:
        patched = pool.map(lambda it: http(f"{address}/v2/apps/shared?force=true", "PATCH", it), updates)
        created = list(pool.map(lambda it: http(f"{address}/v2/apps", "POST", IDLE | {"id": f"new-{it}"}), range(24)))
        assert {status for status, _ in patched} == {200}
    app = json.loads(http(f"{address}/v2/apps/shared")[1])["app"]
    assert all(app[key] == value for it in updates for key, value in it.items()), app
    assert len({json.loads(text)["portDefinitions"][0]["port"] for _, text in created}) == 24


def check_retries(user: User) -> None:
    user.run("job", "run", "once", "--schedule", "0 3 1 1 *", "--overlap", "allow", "--", "true")
    changes = [("POST", "api/workloads/jobs/once/start"), ("POST", "v2/apps/shared/restart?force=true"), ("PUT", "scheduler/job/once")]

    def send(key: str) -> list:
        return [http(f"{user.follower()}/{path}", method, **{"Idempotency-Key": key}) for method, path in changes]

    first, killed = send("first"), user.leader()
    assert [status for status, _ in first] == [200, 200, 204], first
    user.cluster.kill(killed)
    wait("the first responses from the next leader", lambda: send("first") == first)
    assert len(user.show("job", "once")["runs"]) == 2
    assert json.loads(send("second")[0][1]) == {"run": 3}
    assert json.loads(http(f"{user.follower()}/api/workloads/openapi.json")[1])["openapi"] == "3.1.0"
