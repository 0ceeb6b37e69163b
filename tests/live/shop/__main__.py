"""The first process of the scenario's namespaces: python -m shop MESOLITH DIRECTORY proof|benchmark"""

import contextlib
import http.client
import os
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from contained import private_hosts
from daemons import TIMEOUT, wait
from web.clients import Load

from shop import images
from shop.sides import Cluster, Docker, Side

ROUNDS = 3


def observe(side: Side) -> list:
    """Returns what a client and a user of the command see."""
    side.order("tea")
    seen: list = [side.request("GET", it) for it in ("/", "/banner", "/absent")]
    seen.append(side.compose("exec", "-T", "web", "cat", "/run/secrets/password").stdout)
    query = "PGPASSWORD=$(cat /run/secrets/admin_password) psql -h db -At"
    seen.append(side.compose("run", "--rm", "-T", "db", "sh", "-c", query, input="SELECT item FROM orders").stdout)
    # The proxy shares no network with Redis, and the web server does.
    for service, status in (("proxy", 1), ("web", 0)):
        side.compose("exec", "-T", service, "busybox", "sh", "-c", "echo QUIT | busybox nc -w 2 redis 6379", status=status)
    return seen


def change_under_load(shop: Cluster) -> None:
    with Load(shop.sites) as load:
        def deploy(what: str, replaced: set[str], *flags: str, status: int = 0) -> str:
            before = shop.instances()
            output = shop.compose("up", "--wait", *flags, status=status).stderr
            load.check(what)
            changed = {name for name, it in shop.instances().items() if it != before[name]}
            assert changed - {"worker"} == replaced, (what, changed)
            print(f"{what}: replaced {sorted(changed)}", flush=True)
            return output

        shop.replace("app/app.py", "RELEASE = 1", "RELEASE = 2")
        deploy("a change of the code", {"web"}, "--build")
        assert shop.page()["release"] == 2
        shop.replace("nginx.conf", '"open"', '"sale"')
        deploy("a change of a configuration file", {"proxy"})
        assert shop.request("GET", "/banner")[2] == "sale"
        shop.replace("password.txt", "first", "second")
        deploy("the rotation of the password", {"web"})
        assert shop.compose("exec", "-T", "web", "cat", "/run/secrets/password").stdout == "second"
        shop.replace("app/app.py", "def web() -> None:\n", "def web() -> None:\n    sys.exit('broken')\n")
        output = deploy("a broken release", set(), "--build", status=1)
        assert "broken" in output and "rolling back" in output, output
        deploy("`up` after the rollback", set())
        shop.replace("app/app.py", "    sys.exit('broken')\n", "")
        placement = shop.placement()
        others = {it.name for it in shop.hosts} - set(placement["db"])
        drained = max(others, key=lambda host: sum(host in it for it in placement.values()))
        shop.hosts.cli("agent", "drain", drained)
        wait("the drain", lambda: all(drained not in it for it in shop.placement().values()))
        load.check("a drain")
        shop.order("coffee")
        print(f"drained {drained} of {placement}; {load.counts.total()} requests, and none failed", flush=True)


def prove(shop: Cluster, reference: Side) -> None:
    expected, found = observe(reference), observe(shop)
    assert found == expected, f"Docker Compose: {expected}\nMesolith: {found}"
    reference.compose("down")
    change_under_load(shop)
    shop.compose("down")
    assert shop.placement() == {}
    shop.compose("build")
    shop.up()
    assert shop.page() == {"release": 2, "orders": ["coffee", "tea"]}


def timed(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def await_site(side: Side) -> None:
    deadline = time.monotonic() + TIMEOUT
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException):
            if side.request("GET", "/health")[0] == 200:
                return
        assert time.monotonic() < deadline, "the site does not serve"
        time.sleep(0.1)


def measure(shop: Cluster, reference: Side) -> None:
    sides, results = {"Mesolith": shop, "Docker Compose": reference}, {}
    journal = shop.journal()
    for name, side in sides.items():
        results[f"{name}: up without changes"] = [timed(lambda side=side: side.compose("up", "-d")) for _ in range(ROUNDS)]
    written = shop.journal()[len(journal):]
    for side in sides.values():
        side.compose("down")
    for _ in range(ROUNDS):
        for name, side in sides.items():
            with ThreadPoolExecutor(1) as pool:
                served = pool.submit(timed, lambda side=side: await_site(side))
                seconds = timed(lambda side=side: side.compose("up", "--wait"))
            results.setdefault(f"{name}: until the site serves", []).append(served.result())
            results.setdefault(f"{name}: up --wait", []).append(seconds)
            results.setdefault(f"{name}: the same without the application's own start", []).append(seconds - side.own_start())
            side.compose("down")
    for name, it in results.items():
        print(f"{name}: {statistics.median(it):.3f} s ({min(it):.3f} to {max(it):.3f})")
    assert not written, f"`up` without changes wrote to the journal: {written}"


def main(mesolith: str, directory: Path, mode: str) -> None:
    with private_hosts(mesolith, directory, 3) as hosts:
        images.save_all(hosts.registry)
        docker = Docker(directory, hosts.registry)
        reference = Side(directory / "shop", [os.environ["DOCKER_COMPOSE"]], os.environ | docker.variables)
        docker.run("build", "--tag=shop-app", reference.directory / "app")
        reference.compose("up", "--wait")
        shop = Cluster(hosts, docker)
        shop.up()
        (prove if mode == "proof" else measure)(shop, reference)


main(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
