"""The network between namespaces: a process that forwards, delays or drops packets.

Each namespace has one TUN device, whose packets arrive here. This gives one-way loss and delay on any kernel with
TUN; many kernels lack netem.
"""

import fcntl
import heapq
import json
import os
import random
import select
import socket
import struct
import subprocess
import time
from typing import NamedTuple

TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000
NETWORK = "10.77.0."
NAMES = "/run/netns"
PACKET_BYTES_MAX = 65536
# The offsets of the last byte of the source and destination addresses in an IPv4 header.
SOURCE, DESTINATION = 15, 19


class Impairment(NamedTuple):
    """The loss and delay of packets from one host to another."""

    lost: float = 0.0
    delay_ms: float = 0.0

    def __or__(self, other):
        return Impairment(max(self.lost, other.lost), max(self.delay_ms, other.delay_ms))


CUT = Impairment(lost=1.0)


class Wire:
    """Connects hosts. The first uses the current network namespace, and each other one gets its own."""

    def __init__(self, hosts, seed):
        self.hosts = hosts
        # Each entry maps (source, destination) to an impairment.
        self.impairments = []
        # Named namespaces are files, which must not be left on the host.
        os.makedirs(NAMES, exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", NAMES)
        devices = [self._connect(number, host) for number, host in enumerate(hosts, 1)]
        self.control, control = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.pid = os.fork()
        if self.pid == 0:
            try:
                self.control.close()
                forward(devices, control, random.Random(seed))
            finally:
                os._exit(1)
        control.close()
        for device in devices:
            os.close(device)

    def _connect(self, number, host):
        """Creates a host's TUN device, and returns the descriptor from which its packets are read."""
        device, name = os.open("/dev/net/tun", os.O_RDWR), f"wire{number}"
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        inside = []
        if number > 1:
            run("ip", "netns", "add", host)
            run("ip", "link", "set", name, "netns", host)
            inside = ["-netns", host]
        run("ip", *inside, "link", "set", "lo", "up")
        run("ip", *inside, "address", "add", f"{self.address(host)}/24", "dev", name)
        run("ip", *inside, "link", "set", name, "up")
        return device

    def address(self, host):
        return f"{NETWORK}{self.hosts.index(host) + 1}"

    def impair(self, sources, destinations, impairment):
        """Impairs the packets between these hosts, until `heal` is called with the result."""
        impairments = {(a, b): impairment for a in sources for b in destinations if a != b}
        self.impairments.append(impairments)
        self._publish()
        return impairments

    def heal(self, impairments):
        self.impairments = [known for known in self.impairments if known is not impairments]
        self._publish()

    def _publish(self):
        """Sends the impairments to the forwarding process. Where several apply, the worst counts."""
        worst = {}
        for impairments in self.impairments:
            for route, impairment in impairments.items():
                worst[route] = worst.get(route, Impairment()) | impairment
        number = {host: number for number, host in enumerate(self.hosts, 1)}
        message = [(number[a], number[b], *impairment) for (a, b), impairment in worst.items()]
        self.control.send(json.dumps(message).encode())


def forward(devices, control, rng):
    """Forwards packets until the control socket is closed."""
    for device in devices:
        os.set_blocking(device, False)
    impairments, delayed, count = {}, [], 0
    while True:
        wait = max(0, delayed[0][0] - time.monotonic()) if delayed else None
        readable, _, _ = select.select([*devices, control], [], [], wait)
        if control in readable:
            message = control.recv(PACKET_BYTES_MAX)
            if not message:
                return
            impairments = {(a, b): Impairment(*impairment) for a, b, *impairment in json.loads(message)}
            readable.remove(control)
        now = time.monotonic()
        for packet in map(read, readable):
            # Anything but IPv4 is the kernel's neighbor discovery.
            if not packet or packet[0] >> 4 != 4 or not 0 < packet[DESTINATION] <= len(devices):
                continue
            impairment = impairments.get((packet[SOURCE], packet[DESTINATION]), Impairment())
            if rng.random() < impairment.lost:
                continue
            if impairment.delay_ms:
                count += 1
                delay = impairment.delay_ms * rng.uniform(0.5, 1.5) / 1000
                heapq.heappush(delayed, (now + delay, count, packet))
            else:
                write(devices, packet)
        while delayed and delayed[0][0] <= now:
            write(devices, heapq.heappop(delayed)[2])


def read(device):
    try:
        return os.read(device, PACKET_BYTES_MAX)
    except OSError:
        return None


def write(devices, packet):
    """Delivers a packet, or drops it if the device's queue is full."""
    try:
        os.write(devices[packet[DESTINATION] - 1], packet)
    except OSError:
        pass


def run(*command):
    subprocess.run(command, check=True)
