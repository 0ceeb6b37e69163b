"""Published UDP ports, the names of a host whose resolver listens on loopback, and the network keys of a Compose file."""

import contextlib
import random
import shutil
import socket
import threading
from typing import Any
from unittest import SkipTest

from daemons import wait
from docker_run.images import save_all
from managed import GATEWAY, Host, Hosts
from overlay import define, service, wait_joined, within

# The host's resolver answers every name with the first address, and the server at the gateway with the second.
FROM_HOST, FROM_GATEWAY = "192.0.2.53", "192.0.2.54"
RESOLVER_FILES = "/etc/resolv.conf /run/systemd/resolve/resolv.conf /run/NetworkManager/no-stub-resolv.conf"
UDP_SERVER = """exec /usr/bin/python3 -Sc 'import socket
own = socket.socket(type=socket.SOCK_DGRAM)
own.bind(("", 9000))
while True: own.sendto(b"%s", own.recvfrom(99)[1])'"""
FILE = f"""
name: shop
x-common: &common {{image: plain, init: true, command: httpd -f -p 80 -h /home/app}}
services:
  db: {{<<: *common, networks: [back], hostname: primary, healthcheck: {{test: "netstat -ltn | grep :80", interval: 200ms}}}}
  web:
    <<: *common
    networks: [back, default]
    links: ["db:store"]
    dns: {GATEWAY}
    extra_hosts: ["legacy:192.0.2.7", "host.docker.internal:host-gateway"]
  offline: {{<<: *common, network_mode: none}}
networks: {{back: {{internal: true}}}}
"""


def run(mesolith: str, rng: random.Random) -> None:
    if missing := [it for it in ("nft", "iptables", "busybox") if not shutil.which(it)]:
        raise SkipTest(f"needs {', '.join(missing)}")
    with Hosts(mesolith, 2) as hosts:
        a, b = hosts
        save_all(hosts.registry)
        for host in hosts:
            use_loopback_resolver(host)
        serve_names(name_server(GATEWAY, "lan"), FROM_GATEWAY)
        token, _ = a.init()
        b.join(token)
        wait_joined(hosts)
        for network in ("bridge", "cluster"):
            assert FROM_HOST in hosts.cli("job", "run", network, "--image=plain", f"--network={network}", "--", "nslookup -type=a a.test")
        check_udp(hosts)
        check_compose(hosts)


def name_server(address: str, interface: str) -> socket.socket:
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
    server.bind((address, 53))
    return server


def serve_names(server: socket.socket, answer: str) -> None:
    def serve() -> None:
        record = bytes([0xC0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4]) + socket.inet_aton(answer)
        while True:
            query, client = server.recvfrom(512)
            server.sendto(query[:2] + bytes([0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]) + query[12 : query.index(0, 12) + 5] + record, client)

    threading.Thread(target=serve, daemon=True).start()


def use_loopback_resolver(host: Host) -> None:
    """Gives a host only a resolver that, like systemd-resolved, is bound to the loopback interface."""
    stub = host.work_dir.with_suffix(".resolv")
    stub.write_text("nameserver 127.0.0.53\n")
    script = f'for file in {RESOLVER_FILES}; do [ ! -e $file ] || mount --bind "$0" $file; done; exec "$@"'
    host.enter += ["unshare", "--mount", "sh", "-ec", script, str(stub)]
    serve_names(within(host.netns, lambda: name_server("127.0.0.53", "lo")).result(), FROM_HOST)


def check_udp(hosts: Hosts) -> None:
    """Both hosts forward the port, and a client that keeps its socket follows an update."""

    def ask(client: socket.socket) -> str:
        client.send(b"?")
        return client.recv(99).decode()

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in hosts]
        for client, host in zip(clients, hosts, strict=True):
            client.settimeout(0.5)
            client.connect((host.ip, 9001))
        network = {"published": [{"port": 9001, "target": 9000, "protocol": "udp"}]}
        for version, host in zip(("one", "two"), hosts, strict=True):
            define(hosts, service(hosts, "/udp", UDP_SERVER % version, on=host, network=network))
            wait(f"responses of version {version}", lambda expected=version: [ask(it) for it in clients] == [expected] * 2)


def check_compose(hosts: Hosts) -> None:
    def compose(*words: str, **options: Any) -> Any:
        return hosts.cli("compose", *words, cwd=hosts.directory, input="", **options)

    def inside(name: str, script: str) -> str:
        return compose("exec", name, "sh", "-c", script).strip()

    (hosts.directory / "compose.yaml").write_text(FILE)
    hosts.cli("namespace", "create", "shop")
    compose("up", "--wait")
    wait("the link", lambda: inside("web", "wget -qO- store/seed primary/seed || true").split() == ["seed"] * 2)
    wait("the way back", lambda: inside("db", "wget -qO- web/seed || true") == "seed")
    assert "Address: 10.208." in inside("web", "nslookup -type=a db. 127.0.0.11")
    assert inside("db", "hostname") == "primary"
    shown = inside("web", "nslookup -type=a a.test; cat /etc/hosts")
    assert FROM_GATEWAY in shown and "192.0.2.7\tlegacy" in shown and ".1\thost.docker.internal" in shown, shown
    assert "NXDOMAIN" in inside("db", "nslookup -type=a a.test || true")
    with socket.create_server((GATEWAY, 0)) as outside:
        threading.Thread(target=lambda: outside.accept()[0].close(), daemon=True).start()
        connect = f"nc {GATEWAY} {outside.getsockname()[1]} 2>&1 && echo connected || true"
        assert "refused" in inside("db", connect) and inside("web", connect) == "connected"
    assert inside("offline", "ip -o link | wc -l; wget -qO- 127.0.0.1/seed").split() == ["1", "seed"]
