"""Counts the connections and the sequential round trips of commands, for a small and a large Compose project.

A relay delays each direction. The round trips are the time that this adds, divided by the delay of one. Needs root and `busybox-static`.
"""

import argparse
import asyncio
import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from managed import Host
from tenants.site import MASTER_PORT, Site, site_of

RELAY_PORT = 5060
# Long beside the commands' own time, whose variation then adds little to the count.
ROUND_TRIP_SECONDS = 0.2
COMMANDS = ["status", "compose ps", "compose exec -T s0 true", "compose up -d", "compose logs"]


class Relay:
    """Listens on the master's address, for which its certificate is valid."""

    def __init__(self, host: Host) -> None:
        self.host, self.delay, self.connections = host, 0.0, 0
        listener = ThreadPoolExecutor(1).submit(self.listen).result()
        threading.Thread(target=asyncio.run, args=[self.serve(listener)], daemon=True).start()

    def listen(self) -> socket.socket:
        with open(self.host.netns) as namespace:
            os.setns(namespace, os.CLONE_NEWNET)
        return socket.create_server((self.host.ip, RELAY_PORT))

    async def serve(self, listener: socket.socket) -> None:
        await (await asyncio.start_server(self.relay, sock=listener)).serve_forever()

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        # This stands for TCP's handshake.
        await asyncio.sleep(self.delay)
        responses, requests = await asyncio.open_connection(self.host.ip, MASTER_PORT)
        await asyncio.gather(self.copy(reader, requests), self.copy(responses, writer))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while chunk := await reader.read(1 << 16):
                loop.call_later(self.delay / 2, writer.write, chunk)
        loop.call_later(self.delay / 2, writer.close)


def measure(site: Site, relay: Relay, client: str, command: str, project: Path) -> str:
    variables = {"MESOLITH_MASTER": f"{site.host.ip}:{RELAY_PORT}", "LIBPROCESS_SSL_CA_FILE": str(site.ca)}
    variables |= {"MESOLITH_TOKEN": site.bob.token, "XDG_CONFIG_HOME": str(project), "MESOLITH_NAMESPACE": "blog"}
    environment = site.hosts.environment | variables
    seconds = []
    for delay in (0, ROUND_TRIP_SECONDS):
        relay.delay, relay.connections, began = delay, 0, time.monotonic()
        subprocess.run([client, *command.split()], env=environment, cwd=project, stdin=subprocess.DEVNULL, capture_output=True, check=True)
        seconds.append(time.monotonic() - began)
    return f"{(seconds[1] - seconds[0]) / ROUND_TRIP_SECONDS:3.0f} round trips, {relay.connections:3} connections"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("clients", nargs="+", type=os.path.abspath, help="the binaries to compare; the first also runs the cluster")
    clients = parser.parse_args().clients
    with site_of(clients[0], hosts=1) as site:
        relay = Relay(site.host)
        for count in (3, 20):
            (project := site.directory / f"of-{count}").mkdir()
            service = {"image": "plain", "command": ["sh", "-c", "echo started; exec sleep 10000"]}
            (project / "compose.yaml").write_text(json.dumps({"services": {f"s{it}": service for it in range(count)}}))
            variables = site.hosts.administrator() | {"MESOLITH_NAMESPACE": "blog"}
            site.hosts.cli("compose", "up", "-d", cwd=project, env=variables)
            for command in COMMANDS:
                results = [measure(site, relay, client, command, project) for client in clients]
                print(f"{count:2} services  {command:24}", *results, sep="    ", flush=True)


if __name__ == "__main__":
    main()
