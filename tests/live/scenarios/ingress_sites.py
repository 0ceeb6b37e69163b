"""Django and Socket.IO run on two instances behind two proxies, and each connection goes to the other proxy."""

import asyncio
import hashlib
import importlib
import importlib.util
import itertools
import shutil
import socket
import ssl
import sys
from pathlib import Path
from random import Random
from typing import Any
from unittest import SkipTest, mock

from daemons import TIMEOUT, require, wait
from managed import Hosts

from scenarios.node_changes import RESOURCES

# The PyPI package of each module.
PACKAGES = {"django": "django", "gunicorn": "gunicorn", "uvicorn": "uvicorn", "websockets": "websockets", "requests": "requests"}
PACKAGES |= {"socketio": "python-socketio", "aiohttp": "aiohttp"}
DJANGO, CHAT = "https://django.test", "https://chat.test"


def run(mesolith: str, rng: Random) -> None:
    require(nft="nftables")
    if missing := [package for module, package in PACKAGES.items() if not importlib.util.find_spec(module)]:
        raise SkipTest(f"needs `{sys.executable} -m pip install {' '.join(missing)}`")
    with Hosts(mesolith, 2) as hosts:
        first, second = hosts
        second.join(first.init(RESOURCES)[0], RESOURCES)
        for name in ("django_app.py", "socketio_app.py"):
            shutil.copy(Path(__file__).parents[1] / "web" / name, hosts.directory)
        addresses, resolve = itertools.cycle([first.ip, second.ip]), socket.getaddrinfo

        def alternate(name: str, *rest: Any, **options: Any) -> list:
            return resolve(next(addresses) if name.endswith(".test") else name, *rest, **options)

        with mock.patch("socket.getaddrinfo", alternate):
            check_django(hosts, rng)
            check_socketio(hosts)


def deploy(hosts: Hosts, name: str, server: str, *flags: str) -> None:
    common = ["-n2", "--mem=256", "--network=cluster", "--port=http:8080", f"--host={name}.test", f"-ePYTHONPATH={hosts.directory}"]
    hosts.cli("service", "run", name, *common, *flags, "--", f"HOME=$PWD exec {sys.executable} -m {server}")
    (hosts.directory / "sites.pem").write_text(hosts.cli("ingress", "ca"))


def browser(hosts: Hosts, origin: str) -> Any:
    """Returns a client with a cookie jar, which opens a connection for each request."""
    session = importlib.import_module("requests").Session()
    session.trust_env, session.verify = False, str(hosts.directory / "sites.pem")
    session.headers.update({"Connection": "close", "Origin": origin})
    return session


def check_django(hosts: Hosts, rng: Random) -> None:
    server = "gunicorn --bind=0.0.0.0:8080 django_app"
    flags = ["--sticky=cookie", "--compress", "--health-http=/page/", "--health-host=django.test"]
    deploy(hosts, "django", server, *flags, "-eVERSION=1")
    wait("both instances", lambda: len({browser(hosts, DJANGO).get(f"{DJANGO}/form/").json()["instance"] for _ in range(5)}) == 2)
    for _ in range(4):
        client, content = browser(hosts, DJANGO), rng.randbytes(3 << 20)
        opened = client.get("http://django.test/form").json()
        assert (opened["url"], opened["visits"]) == (f"{DJANGO}/form/", 1), opened
        assert client.post(f"{DJANGO}/form/").status_code == 403
        for visits in range(2, 6):
            sent = client.post(f"{DJANGO}/form/", {"csrfmiddlewaretoken": opened["token"]}, files={"file": content}).json()
            assert (sent["instance"], sent["visits"], sent["files"]) == (opened["instance"], visits, [hashlib.sha256(content).hexdigest()])
    page = client.get(f"{DJANGO}/page/")
    assert (page.headers["Content-Encoding"], page.text) == ("gzip", "text " * 1000), page.headers
    assert client.get(f"{DJANGO}/page/", headers={"If-None-Match": page.headers["ETag"]}).status_code == 304
    # A client whose instance is replaced moves without a failed request, and stays at the new one.
    deploy(hosts, "django", server, *flags, "-eVERSION=2", "--detach")

    def is_updated() -> bool:
        response = client.get(f"{DJANGO}/form/")
        assert response.status_code == 200, response.text
        return response.json()["version"] == "2" and response.json()["visits"] >= 10

    wait("the update", is_updated)


async def chat(hosts: Hosts, transports: list[str]) -> str:
    """Exchanges messages, and returns the instance. Socket.IO's threaded client sometimes hangs on TLS, also behind HAProxy."""
    aiohttp, context = importlib.import_module("aiohttp"), ssl.create_default_context(cafile=hosts.directory / "sites.pem")
    connector = aiohttp.TCPConnector(ssl=context, force_close=True, use_dns_cache=False, resolver=aiohttp.ThreadedResolver())
    async with aiohttp.ClientSession(connector=connector, headers={"Origin": CHAT}) as session:
        client = importlib.import_module("socketio").AsyncClient(reconnection=False, http_session=session, request_timeout=TIMEOUT)
        await client.connect(CHAT, transports=transports, wait_timeout=TIMEOUT)
        try:
            assert client.transport() == transports[-1]
            instances, texts = zip(*[await client.call("echo", text, timeout=TIMEOUT) for text in "abc"], strict=True)
            assert texts == tuple("abc") and len(set(instances)) == 1
            return instances[0]
        finally:
            # An orderly close would wait 30 seconds for the pending poll.
            await client.eio.disconnect(abort=True)


def check_socketio(hosts: Hosts) -> None:
    def instances() -> set[str]:
        choices = (["polling"], ["polling", "websocket"], ["websocket"])
        return {asyncio.run(chat(hosts, transports)) for transports in choices for _ in range(4)}

    server = "uvicorn --host=0.0.0.0 --port=8080 socketio_app:application"
    deploy(hosts, "chat", server, "--health-http=/up", "--sticky=cookie")
    wait("the route", lambda: all(browser(hosts, CHAT).get(f"{CHAT}/up").ok for _ in range(2)))
    assert len(instances()) == 2
    deploy(hosts, "chat", server, "--health-http=/up", "--sticky=address")
    wait("the new route", lambda: not any(browser(hosts, CHAT).get(f"{CHAT}/up").cookies for _ in range(2)))
    assert len(instances()) == 1
