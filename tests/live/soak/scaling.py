"""A service scales with a load that keeps rising and falling."""

import contextlib
import http.client
import itertools
import json
import threading
import time
from collections.abc import Iterator

from daemons import wait
from data_loss.site import Site

NAME, MINIMUM, MAXIMUM = "front.example.org", 1, 3
SERVICE = {
    "image": "plain",
    "command": "sh -c 'mkdir -p /www; cd /www; echo >index.html; exec httpd -f -p 8080'",
    "stop_grace_period": "0s",
    "x-mesolith": {
        "scratch": ["/www"],
        "ingress": {"host": NAME, "port": 8080, "allow_http": True},
        "autoscale": {"min": MINIMUM, "max": MAXIMUM, "requests": 2, "scale_down_after": "20s"},
    },
}
# Requests per second.
HIGH, LOW = 8, 0.5
PHASE_SECONDS = 120


def await_count(site: Site, count: int) -> None:
    def has_count() -> bool:
        time.sleep(2)
        status, text = site.hosts.request("GET", "/api/workloads/services/guest/guest-bank/front")
        return status == 200 and [json.loads(text)[it] for it in ("desired", "serving")] == [count, count]

    wait(f"{count} instances", has_count, site.timeout)


@contextlib.contextmanager
def visitors(site: Site) -> Iterator[None]:
    """The service must reach its maximum before the block, and return to its minimum afterwards."""
    stop, rates = threading.Event(), [HIGH, HIGH]

    def visit() -> None:
        for address in itertools.cycle([it.ip for it in site.members]):
            if stop.wait(1 / rates[int(time.monotonic() / PHASE_SECONDS) % 2]):
                return
            connection = http.client.HTTPConnection(address, timeout=1)
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
                connection.request("GET", "/", headers={"Host": NAME})
                connection.getresponse().read()

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        await_count(site, MAXIMUM)
        rates = [HIGH, LOW]
        yield
        rates = [LOW, LOW]
        await_count(site, MINIMUM)
        steps = site.admin("events", "--json", "--event=ServiceAutoscaled").splitlines()
        site.step(f"the service has scaled {len(steps)} times")
    finally:
        stop.set()
        thread.join()
