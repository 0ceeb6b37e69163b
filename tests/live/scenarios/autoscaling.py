"""A member's services scale by requests and by CPU, up to their maximum and their quota, and a bandwidth limits a download."""

import collections
import contextlib
import http.client
import json
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest import SkipTest

from daemons import TIMEOUT, wait
from managed import Hosts
from tenants.site import Caller, Site

MEGABITS, DOWNLOAD_BYTES = 8, 3_000_000
SHOP = """\
services:
  web:
    image: plain
    command: sh -c 'mkdir -p /www; cd /www; echo {release} >index.html; head -c {size} /dev/urandom >large; exec httpd -f -p 8080'
    stop_grace_period: 0s
    x-mesolith:
      ingress: {{host: shop.test, port: 8080, allow_http: true}}
      bandwidth: {megabits}
      autoscale:
        min: 1
        max: {maximum}
        requests: 2
        scale_down_after: 20s
"""
# Every instance uses about 0.02 CPUs, however many there are.
WORKER = "trap exit TERM; while :; do head -c 4000000 /dev/zero | sha256sum >/dev/null; sleep 1; done"


def show(caller: Caller, *words: str) -> str:
    """Prints a command with its output, as the manual has them."""
    output = caller.run(*words).stdout
    print(f"$ mesolith {' '.join(words)}\n{output}", flush=True)
    return output


def eventually(what: str, condition: Callable[[], Any]) -> Any:
    return wait(what, lambda: condition() or time.sleep(2), 2 * TIMEOUT)


class Shop:
    def __init__(self, site: Site) -> None:
        self.site, self.directory, self.rate = site, site.directory / "shop", 0.5
        self.directory.mkdir()

    def compose(self, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return self.site.bob.run("compose", "--namespace=blog", *words, cwd=self.directory, status=status, stdin=subprocess.DEVNULL)

    def up(self, release: str, maximum: int = 3, status: int = 0) -> subprocess.CompletedProcess:
        (self.directory / "compose.yaml").write_text(SHOP.format(release=release, maximum=maximum, megabits=MEGABITS, size=DOWNLOAD_BYTES))
        return self.compose("up", "--wait", status=status)

    def get(self, path: str = "/") -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.site.host.ip, timeout=TIMEOUT)) as connection:
            connection.request("GET", path, headers={"Host": "shop.test"})
            response = connection.getresponse()
            return response.status, response.read()

    def counts(self) -> tuple[int, int]:
        service = self.site.bob.workloads("GET", "services/blog/shop/web")
        return service["desired"], service["serving"]

    @contextlib.contextmanager
    def visited(self) -> Iterator[None]:
        """Sends requests at `self.rate`, all of which must succeed."""
        statuses, done = collections.Counter(), threading.Event()

        def visit() -> None:
            due = time.monotonic()
            while not done.wait(max(0, due - time.monotonic())):
                due = max(due + 1 / self.rate, time.monotonic() - 1)
                try:
                    statuses[self.get()[0]] += 1
                except (OSError, http.client.HTTPException) as error:
                    statuses[repr(error)] += 1

        visitor = threading.Thread(target=visit)
        visitor.start()
        try:
            yield
        finally:
            done.set()
            visitor.join()
        print(f"responses: {dict(statuses)}")
        assert set(statuses) == {200}, statuses


def steps(caller: Caller) -> list[dict]:
    return [json.loads(line) for line in caller.run("events", "--json", "--event=ServiceAutoscaled").stdout.splitlines()]


def limits(caller: Caller) -> list[str]:
    return [found["cause"] for found in caller.call("GET", "/api/conditions")["conditions"] if found["code"] == "scaling-limited"]


def check_bandwidth(shop: Shop) -> None:
    """A loaded machine can only make the download slower."""
    wait("the route", lambda: shop.get()[0] == 200)
    began = time.monotonic()
    assert len(shop.get("/large")[1]) == DOWNLOAD_BYTES
    megabits = DOWNLOAD_BYTES * 8 / (time.monotonic() - began) / 1e6
    print(f"download: {megabits:.2f} of {MEGABITS} Mbit/s")
    assert megabits < MEGABITS * 1.05, megabits
    shop.site.bob.run("job", "run", "blog.copy", "--image=plain", "--bandwidth=50", "--", "true")


def check_quota(site: Site) -> None:
    """The namespace has two CPUs, and each instance reserves 0.9."""
    [cause] = eventually("the quota", lambda: limits(site.vic))
    assert "2 instances" in cause and "cpus quota of role 'zebra'" in cause, cause
    [step] = steps(site.vic)
    assert (step["service"], step["instances"], step["metric"]) == ("/zebra/worker", 2, "cpus") and float(step["measured"]) > 0.002, step
    show(site.vic, "top", "zebra")
    show(site.vic, "top", "zebra", "--by", "workload")
    [row] = json.loads(site.vic.run("top", "--by=workload", "--json").stdout)
    assert row["reserved"] == {"instances": 2, "cpus": 1.8, "memoryBytes": 256 << 20}, row
    assert 0.01 <= row["recommended"]["cpus"] < 0.9 and row["memoryPeakBytes"] < row["recommended"]["memoryBytes"] < 128 << 20, row
    assert json.loads(site.vic.run("top", "--by=host", "--json").stdout)[0]["reserved"] == row["reserved"], "other teams stay hidden"
    site.ann.run("service", "update", "zebra/worker", "--autoscale=off")
    assert site.healthy("zebra/worker")["desired"] == 2
    site.ann.run("service", "scale", "zebra/worker", "0")


def check_releases(shop: Shop) -> None:
    """Neither an unchanged file, a new release nor a rollback changes the count, and no step is a release."""
    changes = [(lambda: shop.up("one"), b"one\n"), (lambda: shop.up("two"), b"two\n"), (lambda: shop.compose("rollback"), b"one\n")]
    for releases, (change, page) in enumerate(changes, 1):
        change()
        assert (shop.counts(), shop.get()[1]) == ((3, 3), page)
        assert len(shop.site.bob.workloads("GET", "releases/blog/shop")["releases"]) == releases
    assert "scales itself" in shop.site.bob.run("service", "scale", "blog/shop/web", "2", status=1).stderr


def run(mesolith: str, _: random.Random) -> None:
    if not shutil.which("busybox"):
        raise SkipTest("needs busybox-static")
    with Hosts(mesolith, 1) as hosts:
        site = Site(mesolith, hosts, "cpus:8;mem:8192;disk:4096;network_bandwidth:100")
        site.admin.call("PUT", "/api/ingress/hosts/shop.test", {"namespace": "blog"})
        shop = Shop(site)
        assert "compose.yaml:11:" in shop.up("one", maximum=0, status=1).stderr
        shop.up("one")
        check_bandwidth(shop)
        site.ann.run(
            "service", "run", "zebra/worker", "--image=plain", "--cpus=0.9", "--autoscale=1-9", "--target-cpus=0.002", "--", WORKER
        )
        with shop.visited():
            shop.rate = 8
            eventually("three instances", lambda: shop.counts() == (3, 3))
            assert "its maximum" in eventually("the maximum", lambda: limits(site.bob))[0]
            assert "Last scaled" in show(site.bob, "service", "show", "blog/shop/web")
            show(site.bob, "status")
            check_quota(site)
            check_releases(shop)
            shop.rate = 0.5
            eventually("one instance", lambda: shop.counts() == (1, 1))
            eventually("the end of both conditions", lambda: not limits(site.admin))
        show(site.bob, "events", "--event", "ServiceAutoscaled")
        counts = [step["instances"] for step in steps(site.bob)]
        assert [count for count in counts if count != 2] == [3, 1] and len(counts) <= 4, counts
        replayed = json.loads(hosts.cli("replay", "what-if", site.host.work_dir / "master", "--from=1", "--json"))
        assert not replayed["rejected_requests"], replayed
        assert all(workload["happened"]["launched"] == workload["would_have"]["launched"] for workload in replayed["workloads"]), replayed
