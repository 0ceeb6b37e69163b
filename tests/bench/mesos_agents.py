"""Measures a takeover: from the start of three masters until all emulated Mesos agents are adopted and offered."""

import argparse
import asyncio
import contextlib
import json
import random
import resource
import struct
import sys
import time
import urllib.request
import uuid
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from cluster import free_ports
from daemons import TIMEOUT, get, start, wait, workspace

FRAMEWORK = "mesos-0000"
TASK_RUNNING = 1
# Mesos's --registration_backoff_factor, and its maximum interval between retries.
BACKOFF_SECONDS, BACKOFF_SECONDS_MAX = 1, 60


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(tag: int, value: float | str | bytes) -> bytes:
    """Encodes one protobuf field."""
    if isinstance(value, int):
        return varint(tag << 3) + varint(value)
    if isinstance(value, float):
        return varint(tag << 3 | 1) + struct.pack("<d", value)
    data = value.encode() if isinstance(value, str) else value
    return varint(tag << 3 | 2) + varint(len(data)) + data


def identifier(tag: int, value: str) -> bytes:
    return field(tag, field(1, value))


def resources(tag: int, cpus: float, mem: float, allocation: bytes = b"") -> bytes:
    amounts = {"cpus": cpus, "mem": mem}.items()
    return b"".join(field(tag, field(1, name) + field(2, 0) + field(3, field(1, amount)) + allocation) for name, amount in amounts)


def registration(number: int, tasks: int) -> bytes:
    """Returns the ReregisterSlaveMessage of an agent with running command tasks."""
    agent_id, used = f"mesos-S{number}", resources(7, 0.1, 64.0, identifier(11, "*"))
    message = field(2, field(1, f"host-{number}") + resources(3, float(tasks), 128.0 * tasks) + identifier(6, agent_id))
    for name in (f"task-{number}-{index}" for index in range(tasks)):
        status = identifier(1, name) + field(2, TASK_RUNNING) + field(11, uuid.uuid4().bytes)
        ids = field(1, name) + identifier(2, name) + identifier(3, FRAMEWORK) + identifier(5, agent_id)
        message += field(3, ids + field(6, TASK_RUNNING) + used + field(8, status))
    framework = field(1, "root") + field(2, "bench") + identifier(3, FRAMEWORK) + field(8, "live")
    return message + field(6, "1.11.0") + field(8, framework)


async def run_agent(leader: int, message: bytes, servers: list[asyncio.Server], verb: str = "Reregister") -> None:
    """Registers with the random delays of a Mesos agent, and keeps responding to pings."""
    registered = asyncio.Event()

    def send(to: str, name: str, body: bytes) -> None:
        head = f"POST /{to}/mesos.internal.{name} HTTP/1.1\r\nLibprocess-From: {pid}\r\nContent-Length: {len(body)}\r\n\r\n"
        connection.write(head.encode() + body)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError, ConnectionError):
            await receive(reader)

    async def receive(reader: asyncio.StreamReader) -> None:
        # Closes the connection on the master's GET of the flags.
        while (request := (await reader.readline()).decode()).startswith("POST"):
            headers = dict(line.split(": ") for line in (await reader.readuntil(b"\r\n\r\n")).decode().strip().splitlines())
            await reader.readexactly(int(headers["Content-Length"]))
            if "PingSlaveMessage" in request:
                send(headers["Libprocess-From"].split("@")[0], "PongSlaveMessage", b"")
            if f"Slave{verb}edMessage" in request:
                registered.set()

    servers.append(server := await asyncio.start_server(serve, "127.0.0.1", 0))
    pid = f"slave(1)@127.0.0.1:{server.sockets[0].getsockname()[1]}"
    await asyncio.sleep(random.uniform(0, BACKOFF_SECONDS))
    _, connection = await asyncio.open_connection("127.0.0.1", leader)
    backoff = BACKOFF_SECONDS
    while not registered.is_set():
        send("master", f"{verb}SlaveMessage", message)
        backoff = min(2 * backoff, BACKOFF_SECONDS_MAX)
        await asyncio.wait([asyncio.create_task(registered.wait())], timeout=random.uniform(0, backoff))


def wait_for_offers(leader: int, agents: int) -> None:
    """Subscribes the adopted framework, and holds its offers until every agent is offered."""
    framework_id = {"value": FRAMEWORK}
    info = {"id": framework_id, "user": "root", "name": "bench", "principal": "live", "failover_timeout": 3600}
    call = json.dumps({"type": "SUBSCRIBE", "framework_id": framework_id, "subscribe": {"framework_info": info}})
    request = urllib.request.Request(f"http://127.0.0.1:{leader}/api/v1/scheduler", call.encode(), {"Content-Type": "application/json"})
    offered = set()
    with urllib.request.urlopen(request, timeout=TIMEOUT) as events:
        while len(offered) < agents:
            event = json.loads(events.read(int(events.readline())))
            offered.update(it["agent_id"]["value"] for it in event.get("offers", {}).get("offers", []))


async def measure(mesolith: str, directory: Path, agents: int, tasks: int) -> None:
    messages = [registration(number, tasks) for number in range(agents)]
    first = free_ports(3)
    ports = range(first, first + 3)
    masters = ",".join(f"127.0.0.1:{port}" for port in ports)
    started = time.monotonic()
    for port in ports:
        start(directory, port, mesolith, "master", "--ip=127.0.0.1", f"--masters={masters}", "--accept-mesos-agents")

    def metric(port: int, name: str) -> float:
        return json.loads(get(port, "/metrics/snapshot"))[f"master/{name}"]

    leader = wait("a leader", lambda: next((port for port in ports if metric(port, "elected")), None))
    servers: list[asyncio.Server] = []
    await asyncio.gather(*(run_agent(leader, message, servers) for message in messages))
    adopted = time.monotonic() - started
    await asyncio.to_thread(wait_for_offers, leader, agents)
    offered = time.monotonic() - started
    assert metric(leader, "tasks_running") == agents * tasks
    print(f"{agents} agents with {agents * tasks} tasks: adopted after {adopted:.1f} s, all offered after {offered:.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=Path, help="the binary")
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks-per-agent", type=int, default=50)
    arguments = parser.parse_args()
    mesolith, (_, open_files) = str(arguments.mesolith.resolve()), resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    with workspace(mesolith) as directory:
        asyncio.run(measure(mesolith, directory, arguments.agents, arguments.tasks_per_agent))


if __name__ == "__main__":
    main()
