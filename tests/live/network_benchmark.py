"""Measures the cluster network on three hosts in network namespaces. Needs root, iperf3 and a C compiler."""

import argparse
import contextlib
import functools
import json
import socket
import statistics
import subprocess
import sys
import threading
import time
import timeit
from collections.abc import Callable, Iterator

from daemons import wait
from docker_run.images import save_all
from managed import Host, Hosts, ip
from overlay import HERE, define, overview, service, wait_joined, within

ROUNDS = 11
BATCH = 500
PROPAGATION_SECONDS_MAX = 80


def namespace_of(host: Host, name: str) -> str:
    """Returns the network namespace of a service's container. The measuring programs run there, outside its cgroups."""
    records = (json.loads(it.read_text()) for it in (host.work_dir / "agent/cluster-network/containers").glob("*"))
    return next((it["namespace"] for it in records if it["workload"] == name), "")


def enter(namespace: str) -> list[str]:
    return ["nsenter", f"--net={namespace}"]


def compare(what: str, measurements: dict[str, Callable[[], float]]) -> None:
    """Takes the measurements in alternation. Prints their medians, and the ratios of the first to the others within a round."""
    rounds = [[measure() for measure in measurements.values()] for _ in range(ROUNDS)]
    for index, name in enumerate(measurements):
        ratios = sorted(it[0] / it[index] for it in rounds)
        ratio = f"; ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f}–{ratios[-1]:.2f})" if index else ""
        print(f"{what}, {name}: {statistics.median(it[index] for it in rounds):,.2f}{ratio}", flush=True)


def connect_manually(own: Host, other: Host, number: int) -> str:
    """Sets up one end of a VXLAN link without any rule, and returns a network namespace that is routed through it."""
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
    holder.stdout.readline()
    namespace, peer = f"/proc/{holder.pid}/ns/net", 3 - number
    ip(f"link add manual type vxlan id 7 dstport 4789 local {own.ip} remote {other.ip} dev eth0 udpcsum", *own.enter)
    ip(f"address add 10.78.0.{number}/24 dev manual; link set manual up; route add 10.78.{peer}.0/24 via 10.78.0.{peer}", *own.enter)
    ip(f"link add inner mtu 1450 type veth peer eth0 mtu 1450 netns {holder.pid}", *own.enter)
    ip(f"address add 10.78.{number}.1/24 dev inner; link set inner up", *own.enter)
    ip(f"address add 10.78.{number}.2/24 dev eth0; link set eth0 up; route add default via 10.78.{number}.1", *enter(namespace))
    own.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    return namespace


def iperf(namespace: str, target: str) -> float:
    command = [*enter(namespace), "iperf3", "--client", target, "--time=1", "--json"]
    report = wait("iperf3", lambda: json.loads(subprocess.run(command, capture_output=True, check=False).stdout)["end"])
    return report["sum_received"]["bits_per_second"] / 1e9


def throughput(client: str, server: str, address: str, plain: list[Host]) -> None:
    near, far = connect_manually(*plain, 1), connect_manually(*plain[::-1], 2)
    for namespace in (server, far, plain[1].netns):
        subprocess.Popen([*enter(namespace), "iperf3", "--server"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    compare("iperf3 in Gbit/s", {
        "service address": lambda: iperf(client, address),
        "manual link between containers": lambda: iperf(near, "10.78.2.2"),
        "manual link between the hosts": lambda: iperf(plain[0].netns, "10.78.0.2"),
    })


def encryption(hosts: Hosts, client: str, server: str, address: str) -> None:
    """Compares the tunnels of one cluster, in alternation. The iperf3 server of `throughput` still runs."""
    echo = "import socket\ns = socket.create_server(('', 7))\nwhile c := s.accept()[0]:\n    while c.recv(1): c.send(b'!')"
    subprocess.Popen([*enter(server), sys.executable, "-c", echo])

    def round_trip() -> float:
        with wait("the echo server", lambda: socket.create_connection((address, 7), timeout=10)) as connection:
            times = timeit.repeat(lambda: connection.send(b"?") and connection.recv(1), number=1, repeat=2000)
        return 1e6 * statistics.median(times)

    def through(setting: str, measure: Callable[[], float]) -> float:
        hosts.cli("network", "configure", f"--encryption={setting}")
        return measure()

    measures = {"iperf3 in Gbit/s": lambda: iperf(client, address), "round trip in µs": lambda: within(client, round_trip).result()}
    for what, measure in measures.items():
        compare(what, {"WireGuard": functools.partial(through, "on", measure), "VXLAN": functools.partial(through, "off", measure)})


@contextlib.contextmanager
def endpoints_for(addresses: list[str], *hosts: Host) -> Iterator[None]:
    """Adds an endpoint for each service address to the hosts' maps, because one machine cannot run that many instances."""
    absent = [f"10.223.{index // 250}.{index % 250}" for index in range(len(addresses))]
    elements = {
        "services": [(it, "goto pick_1") for it in addresses],
        "endpoints": [(f"{it} . 0", endpoint) for it, endpoint in zip(addresses, absent, strict=True)],
        "zones": [(it, "1") for it in absent],
    }

    def change(verb: str, text: Callable[[tuple], str]) -> None:
        lines = [f"{verb} element ip mesolith {name} {{ {', '.join(map(text, pairs))} }}\n" for name, pairs in elements.items()]
        for host in hosts:
            host.run("nft", "-f", "-", input="".join(lines))

    change("add", " : ".join)
    yield
    change("delete", lambda pair: pair[0])


def connection_rate(hosts: Hosts, client: str, server: str, address: str, idle: list[str]) -> None:
    program = hosts.directory / "connections"
    subprocess.run(["cc", "-O2", "-o", program, HERE / "connections.c"], check=True)
    subprocess.Popen([*enter(server), program])

    def rate() -> float:
        command = [*enter(client), program, address]
        return float(wait("the server", lambda: subprocess.run(command, capture_output=True, check=False).stdout))

    def with_all() -> float:
        with endpoints_for(idle, *hosts.all[:2]):
            return rate()

    compare("new connections a second", {f"{len(idle)} further services": with_all, "none": rate})


class Health:
    """Responds to a container's HTTP health check, and accepts and closes other connections."""

    def __init__(self, namespace: str) -> None:
        self.is_healthy, self.passed_at = True, 0.0
        for port, handle in ((8080, self.respond), (8081, lambda _: None)):
            listener = within(namespace, lambda port=port: socket.create_server(("", port))).result()
            threading.Thread(target=self.serve, args=(listener, handle), daemon=True).start()

    @staticmethod
    def serve(listener: socket.socket, handle: Callable[[socket.socket], None]) -> None:
        while True:
            with contextlib.suppress(OSError), listener.accept()[0] as connection:
                handle(connection)

    def respond(self, connection: socket.socket) -> None:
        connection.recv(4096)
        is_healthy = self.is_healthy
        if is_healthy and not self.passed_at:
            self.passed_at = time.monotonic()
        connection.sendall(b"HTTP/1.0 %d X\r\n\r\n" % (200 if is_healthy else 500))


def propagation(hosts: Hosts, health: Health, address: str, samples: int) -> None:
    def until(is_reachable: bool) -> float:
        """Returns the time at which the last host got this result."""

        def poll() -> float:
            while True:
                with socket.socket() as connection:
                    connection.settimeout(1)
                    if (connection.connect_ex((address, 8081)) == 0) == is_reachable:
                        return time.monotonic()
                time.sleep(0.002)

        return max(it.result(60) for it in [within(host.netns, poll) for host in hosts.all[:3]])

    delays, deadline = [], time.monotonic() + PROPAGATION_SECONDS_MAX
    while len(delays) < samples and time.monotonic() < deadline:
        health.is_healthy = False
        until(False)
        health.passed_at, health.is_healthy = 0.0, True
        delays.append(1000 * (until(True) - health.passed_at))
    p99 = statistics.quantiles(delays, n=100, method="inclusive")[98]
    print(f"healthy to reachable from all hosts: median {statistics.median(delays):.0f} ms, p99 {p99:.0f} ms, {len(delays)} samples")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", help="the binary")
    parser.add_argument("--services", type=int, default=5000)
    parser.add_argument("--samples", type=int, default=200)
    arguments = parser.parse_args()
    with Hosts(arguments.mesolith, 5) as hosts:
        a, b, c, *plain = hosts
        save_all(hosts.registry)
        token, _ = a.init("--no-encryption")
        b.join(token)
        c.join(token)
        wait_joined(hosts)
        probe = {"http": {"port": {"number": 8080}, "path": "/"}}
        check = {"probe": probe, "interval": 0.1, "timeout": 5, "gracePeriod": 300, "maxFailures": 0}
        define(hosts, service(hosts, "/client", "sleep 1d", on=a), service(hosts, "/server", "sleep 1d", on=b))
        checked = service(hosts, "/checked", "sleep 1d", on=c, healthChecks=[check])
        status, body = hosts.request("PUT", "/api/workloads/services", {"services": [checked]})
        assert status == 200, body
        health = Health(wait("the container", lambda: namespace_of(c, "/checked")))
        for first in range(0, arguments.services, BATCH):
            numbers = range(first, min(first + BATCH, arguments.services))
            define(hosts, *(service(hosts, f"/idle/s{it}", "true", instances=0) for it in numbers))
        wait("the addresses", lambda: sum(bool(it["address"]) for it in overview(hosts)["services"]) == arguments.services + 3)
        address = {it["id"]: it["address"] for it in overview(hosts)["services"]}
        client, server = namespace_of(a, "/client"), namespace_of(b, "/server")
        throughput(client, server, address["/server"], plain)
        encryption(hosts, client, server, address["/server"])
        idle = [it for name, it in address.items() if name.startswith("/idle/")]
        connection_rate(hosts, client, server, address["/server"], idle)
        with endpoints_for(idle, a, b, c):
            propagation(hosts, health, address["/checked"], arguments.samples)


if __name__ == "__main__":
    main()
