"""The manual's HAProxy, Traefik and Prometheus configurations, against a service that is updated and drained."""

import json
import random
import re
import shutil
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path
from unittest import SkipTest

from builtin import User, http, user_of
from cluster import free_ports
from daemons import cli, wait
from jvm import CACHE

MANUAL = Path(__file__).parents[3] / "docs/reference/network/load-balancing.md"
LABELS = {"traefik.enable": "true", "traefik.http.routers.web.rule": "PathPrefix(`/`)"}


def run(mesolith: str, rng: random.Random) -> None:
    missing = [it for it in ("haproxy", "prometheus", "micromamba") if not shutil.which(it)]
    if missing:
        raise SkipTest(f"{', '.join(missing)} is not installed")
    traefik = CACHE / "traefik/bin/traefik"
    if not traefik.exists():
        cli("micromamba", "create", "-q", "-y", "-p", traefik.parents[1], "-c", "conda-forge", "traefik=2.11")
    with user_of(mesolith, 3, 2, dns=True) as user:

        def web(version: str) -> dict:
            # More than the default, because a loaded machine can stall the proxy.
            return user.web(version, instances=2, labels=LABELS, mesolith={"withdrawalSeconds": 8})

        user.apply(web("v1"))
        haproxy, proxy, prometheus = (f"127.0.0.1:{port}" for first in [free_ports(3)] for port in range(first, first + 3))
        start(user, "haproxy", haproxy, "haproxy", "-db", "-f")
        start(user, "toml", proxy, str(traefik), "--configFile")
        start(user, "yaml", "", "prometheus", f"--web.listen-address={prometheus}", "--config.file")
        for address in (haproxy, proxy):
            wait(f"a response from {address}", lambda address=address: http(address) == (200, "v1"))

        responses, done = Counter(), threading.Event()
        caller = threading.Thread(target=call, args=(haproxy, responses, done), daemon=True)
        caller.start()
        user.apply(web("v2"), "--detach")
        leader = user.leader()
        user.cluster.kill(leader)
        wait("the update", lambda: user.show("service", "web")["state"] == "healthy")
        user.cluster.start(leader)
        drained = user.serving("web")[0]["agentId"]
        user.run("agent", "drain", drained, "--wait")
        done.set()
        caller.join()
        assert set(responses) == {(200, "v1"), (200, "v2")}, responses
        instances = user.serving("web")
        assert [it["agentId"] != drained for it in instances] == [True, True], instances

        wait("Traefik's routes", lambda: {http(proxy) for _ in range(10)} == {(200, "v2")})
        wait("the scrape targets", lambda: targets(prometheus) == {("/web", f"127.0.0.1:{it['ports'][0]}") for it in instances})


def start(user: User, language: str, address: str, *command: str) -> None:
    """Starts a program with the manual's configuration in this language."""
    text = re.search(rf"(?s)```{language}\n(.*?)```", MANUAL.read_text())[1]
    for number, master in enumerate(user.cluster.masters.values(), 1):
        dns_port = master["command"][master["command"].index("--dns-port") + 1]
        text = text.replace(f"10.0.0.{number}:5050", master["address"]).replace(f"10.0.0.{number}:8053", f"127.0.0.1:{dns_port}")
    # Retries would hide a request that reached a stopped instance.
    text = text.replace(":8080", address).replace("retries 3", "retries 0")
    if language == "toml":
        text += "[global]\ncheckNewVersion = false\nsendAnonymousUsage = false\n"
    path = user.directory / f"config.{language}"
    path.write_text(text)
    with open(user.directory / f"{language}.log", "wb") as log:
        user.cluster.started.append(subprocess.Popen([*command, path], cwd=user.directory, stdout=log, stderr=log))


def call(address: str, responses: Counter, done: threading.Event) -> None:
    while not done.is_set():
        try:
            responses[http(address)] += 1
        except Exception as error:  # noqa: BLE001 - every failure counts
            responses[repr(error)] += 1
        time.sleep(0.02)


def targets(prometheus: str) -> set[tuple[str, str]]:
    status, body = http(f"{prometheus}/api/v1/targets")
    active = json.loads(body)["data"]["activeTargets"] if status == 200 else []
    return {(it["labels"]["service"], it["labels"]["instance"]) for it in active}
