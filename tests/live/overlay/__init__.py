"""Defines workloads on the cluster network. They run the host's programs, from a busybox image with the host's /usr."""

import concurrent.futures
import ctypes
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from daemons import wait
from managed import CLONE_NEWNET, Host, Hosts

HERE = Path(__file__).resolve().parent


def shared(hosts: Hosts) -> Path:
    """Returns the directory that all containers have at /shared."""
    path = hosts.directory / "shared"
    path.mkdir(exist_ok=True)
    path.chmod(0o777)
    return path


def service(hosts: Hosts, name: str, command: str, *, on: Host | None = None, instances: int = 1, network: dict | None = None,
            **container: Any) -> dict:
    """Returns a typed definition. Without `network`, it relies on the default."""
    mounts = [{"path": str(it), "source": {"host": str(it)}, "readOnly": True} for it in ["/usr", *Path("/etc").glob("java-*")]]
    mounts += [{"path": "/test", "source": {"host": str(HERE)}, "readOnly": True}]
    mounts += [{"path": "/shared", "source": {"host": str(shared(hosts))}}]
    container = {"sharedPaths": [str(shared(hosts))]} | container
    container = {"image": {"name": "plain"}, "command": {"shell": command}, "mounts": mounts, "killGracePeriod": 1} | container
    template = {"containers": [{"resources": {"cpus": 0.1, "mem": 256}, "limits": {"cpus": "unlimited"}} | container]}
    constraints = [{"field": "hostname", "operator": "IS", "value": on.name}] if on else []
    return {
        "id": name,
        "instances": instances,
        "template": template | ({} if network is None else {"network": {"cluster": network}}),
        "placement": {"constraints": constraints},
    }


def define(hosts: Hosts, *services: dict) -> None:
    """Defines services, and waits until they are deployed."""
    status, body = hosts.request("PUT", "/api/workloads/services", {"services": services})
    assert status == 200, body
    wait("the deployment", lambda: settled(hosts))


def settled(hosts: Hosts) -> bool:
    status, body = hosts.request("GET", "/v2/deployments")
    return status == 200 and not json.loads(body)


def overview(hosts: Hosts) -> dict:
    status, body = hosts.request("GET", "/api/network")
    return json.loads(body) if status == 200 else {"hosts": [], "services": []}


def wait_joined(hosts: Hosts) -> None:
    """Waits until every running host has configured its kernel."""
    wait("the network", lambda: sum(bool(it["mtu"]) for it in overview(hosts)["hosts"]) == sum(bool(it.process) for it in hosts))


def within(namespace: str, work: Callable[[], Any]) -> concurrent.futures.Future:
    """Runs a function on a new thread in a network namespace."""

    def enter() -> Any:
        with open(namespace) as file:
            assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0
        return work()

    pool = concurrent.futures.ThreadPoolExecutor(1)
    future = pool.submit(enter)
    pool.shutdown(wait=False)
    return future
