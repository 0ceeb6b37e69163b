"""Measures each reading or repeatable command, each read of the API and each page of the web UI, on a small cluster and on a larger one.

It prints the round trips in sequence, the bytes and the daemons' CPU time, worst first. A relay delays each direction, and counts the
longest chain of responses that were followed by a request. TCP's and TLS's handshakes count, except for the API, which uses an open
connection. The CPU time includes the daemons' background work. Needs root and `busybox-static`, and for the pages `npm ci` in master/ui.
"""

import argparse
import asyncio
import contextlib
import json
import os
import re
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "live"))

from managed import Host
from tenants.site import MASTER_PORT, Caller, Site, site_of, template
from translation import cpu_seconds

RELAY_PORT = 5150
UI = Path(__file__).resolve().parents[2] / "master/ui"
# A command whose name ends in one of these words changes nothing.
READING = {"attempts", "ca", "conditions", "copies", "deployments", "events", "explain", "failed", "held", "history", "inspect", "list"}
READING |= {"log", "logs", "ls", "principals", "ps", "queue", "references", "releases", "reservations", "runs", "show", "status", "top"}
READING |= {"volumes", "wait", "whoami", "why"}
# Further command lines, whose words in braces are examples.
REPEATABLE = ["compose up -d", "compose up -d --wait", "compose up --dry-run", "compose exec -T s0 true", "compose cp s0:/bin/sh copy"]
REPEATABLE += ["service exec {service} true", "task exec {task} true", "job fetch {job} stdout", "network explain {service} {service}"]
REPEATABLE += ["ps {service}", "top {service}", "why {service}", "task list --agent {agent}"]
# The queries that some reads require.
QUERIES = {"/api/network/explain": "?from={service}&to={service}", "/api/tasks/{framework}/{task}": "?access=exec"}


@dataclass
class Cost:
    round_trips: int
    connections: int
    bytes: int
    master_ms: float
    agents_ms: float

    def __str__(self) -> str:
        return f"{self.round_trips:5} {self.connections:5} {self.bytes / 1000:8.1f} {self.master_ms:6.0f} {self.agents_ms:6.0f}"


@dataclass
class Connection:
    # The length of the chain that its next response completes.
    depth: int


class Relay:
    """Listens on the master's address, for which its certificate is valid."""

    def __init__(self, host: Host, round_trip_seconds: float) -> None:
        self.host, self.delay = host, round_trip_seconds
        # These only grow. `depth` is the length of the longest chain that has reached the client.
        self.depth = self.connections = self.bytes = 0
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
        # The first bytes wait for TCP's handshake.
        connection, is_first = Connection(self.depth + 2), True
        await asyncio.sleep(self.delay)
        responses, requests = await asyncio.open_connection(self.host.ip, MASTER_PORT)

        def note_request() -> Callable[[], None]:
            nonlocal is_first
            depth, is_first = connection.depth if is_first else self.depth + 1, False
            return partial(setattr, connection, "depth", depth)

        def note_response() -> Callable[[], None]:
            depth = connection.depth
            return lambda: setattr(self, "depth", max(self.depth, depth))

        await asyncio.gather(self.copy(reader, requests, note_request), self.copy(responses, writer, note_response))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, note: Callable[[], Callable[[], None]]) -> None:
        """Delays one direction. `note` is called when a chunk is sent, and its result when the chunk arrives."""
        loop = asyncio.get_running_loop()

        def deliver(chunk: bytes, note_arrival: Callable[[], None]) -> None:
            note_arrival()
            writer.write(chunk)

        with contextlib.suppress(OSError):
            while chunk := await reader.read(1 << 16):
                self.bytes += len(chunk)
                loop.call_later(self.delay / 2, deliver, chunk, note())
        loop.call_later(self.delay / 2, writer.close)


def usages(client: str, words: tuple[str, ...] = ()) -> Iterator[tuple[str, list[str]]]:
    """Yields each command of the help, with its required arguments."""
    text = subprocess.run([client, *words, "--help"], capture_output=True, text=True, check=False).stdout
    usage = next((line for line in text.splitlines() if line.startswith("Usage:")), "")
    if usage.endswith("<COMMAND>") and usage.count("<") == 1:
        for name in re.findall(r"^  ([a-z][a-z-]+)  ", text, re.MULTILINE):
            yield from usages(client, (*words, name)) if name != "help" else ()
    elif usage:
        yield " ".join(words), re.findall(r"<(\S+)>", usage)


class Benchmark:
    def __init__(self, site: Site, client: str, round_trip_seconds: float, pattern: str) -> None:
        self.site, self.client, self.pattern, self.relay = site, client, pattern, Relay(site.host, round_trip_seconds)
        self.project, self.address = site.directory / "shop", f"{site.host.ip}:{RELAY_PORT}"
        self.project.mkdir()
        self.scale, self.examples = 0, dict[str, str]()
        self.costs, self.failures = dict[str, list[Cost]](), dict[str, str]()
        self.commands = dict(usages(client))
        for caller in (site.bob, site.admin):
            login = self.run(caller, "login", self.address, f"--ssl-ca-file={site.ca}", "--token-file=-", stdin=caller.token)
            assert login.returncode == 0, login

    def run(self, caller: Caller, *words: str, stdin: str = "") -> subprocess.CompletedProcess:
        variables = {"XDG_CONFIG_HOME": str(self.site.directory / f"remote-{caller.name}")}
        variables |= {"MESOLITH_NAMESPACE": "blog"} if words[0] == "compose" else {}
        options = {"env": self.site.hosts.environment | variables, "cwd": self.project, "input": stdin, "timeout": 600}
        return subprocess.run([self.client, *words], capture_output=True, text=True, errors="replace", check=False, **options)

    def grow(self, scale: int) -> None:
        """Gives the cluster, for each unit of `scale`, a host, three services in one project, and a job with an array of five."""
        site = self.site
        for host in site.hosts.all[max(self.scale, 1) : scale]:
            host.join(site.hosts.token(), "--agent-flag=--resources=cpus:8;mem:8192;disk:4096")
        service = {"image": "plain", "command": ["sh", "-c", "echo started; exec sleep 10000"]}
        (self.project / "compose.yaml").write_text(json.dumps({"services": {f"s{it}": service for it in range(3 * scale)}}))
        deployed = self.run(site.bob, "compose", "up", "-d")
        assert deployed.returncode == 0, deployed
        for name in (f"blog.batch{number}" for number in range(self.scale, scale)):
            site.bob.workloads("PUT", "jobs", {"jobs": [{"name": name, "count": 5, "template": template("echo done")}]})
            site.bob.workloads("POST", f"jobs/{name}/start")
            site.bob.run("job", "wait", name)
        self.scale, first = scale, site.healthy("blog/shop/s0")
        instance, deployment = first["instances"][0], first["deployments"][0]["id"]
        operation = site.admin.workloads("GET", "operations?all=true")["operations"][0]["id"]
        self.examples = {"service": "/blog/shop/s0", "logs": "blog/shop/s0", "job": "blog.batch0", "run": "blog.batch0/1"}
        self.examples |= {"task": instance["tasks"][0]["id"], "agent": instance["agentId"], "framework": first["frameworkId"]}
        self.examples |= {"namespace": "blog", "deployment": deployment, "operation": operation}
        self.examples |= dict.fromkeys(["project", "release", "compose"], "blog/shop")

    def measure(self, name: str, attempts: list[Callable[[], str | None]]) -> None:
        """Records the cost of the first attempt that returns no error."""
        if not re.search(self.pattern, name):
            return
        hosts, relay = self.site.hosts.all[: self.scale], self.relay
        master, agents = hosts[0].daemon("master"), [host.daemon("agent") for host in hosts]

        def totals() -> list[float]:
            return [relay.depth, relay.connections, relay.bytes, 1000 * cpu_seconds(master), 1000 * sum(map(cpu_seconds, agents))]

        for attempt in attempts:
            before, error, after = totals(), attempt(), totals()
            # The end of its connections must not count for the next.
            time.sleep(1.5 * relay.delay)
            if not error:
                self.costs.setdefault(name, []).append(Cost(*(end - start for start, end in zip(before, after, strict=True))))
                return
        self.failures[name] = error.strip().splitlines()[-1][:100]

    def command_lines(self) -> Iterator[str]:
        for name, required in self.commands.items():
            if name.split()[-1] in READING and not any(line.startswith(f"{name} ") and required for line in REPEATABLE):
                kinds = [name.split()[0] if argument in {"NAME", "ID"} else argument.lower() for argument in required]
                yield " ".join([name, *(f"{{{kind}}}" for kind in kinds)])
        yield from REPEATABLE

    def measure_commands(self) -> None:
        def attempt(caller: Caller, line: str) -> str | None:
            result = self.run(caller, *line.format_map(self.examples).split())
            return result.stderr or f"exit status {result.returncode}" if result.returncode else None

        for line in self.command_lines():
            self.measure(line, [partial(attempt, caller, line) for caller in (self.site.bob, self.site.admin)])

    def measure_reads(self) -> None:
        def attempt(caller: Caller, path: str) -> str | None:
            # The parameters `id` and `name` stand for an object of the collection before them.
            path = re.sub(r"(\w+?)(s?)/\{(id|name)\}", r"\1\2/{\1}", path + QUERIES.get(path, ""))
            status, text = caller.send("GET", path.format_map(self.examples).replace("//", "/"), port=RELAY_PORT)
            return f"{status} {text}" if status != 200 else None

        callers = (self.site.bob, self.site.admin)
        for caller in callers:
            caller.send("GET", "/health", port=RELAY_PORT)
        for path, methods in self.site.admin.call("GET", "/api/openapi.json")["paths"].items():
            if "get" in methods:
                self.measure(f"GET {path}", [partial(attempt, caller, path) for caller in callers])

    def measure_pages(self) -> None:
        if not (UI / "node_modules").exists():
            self.failures["page *"] = "run `npm ci` in master/ui"
            return
        command = ["node", Path(__file__).with_name("pages.mjs"), f"https://{self.address}"]
        environment = self.site.hosts.environment | {"MESOLITH_TOKEN": self.site.admin.token}
        with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as browser:

            def attempt() -> str | None:
                print(file=browser.stdin, flush=True)
                return browser.stdout.readline().strip()

            while name := browser.stdout.readline().strip():
                if re.search(self.pattern, f"page {name}"):
                    self.measure(f"page {name}", [attempt])
                else:
                    attempt()
        assert browser.returncode == 0

    def report(self) -> None:
        print(f"{'small cluster':>34}  {f'{self.scale} times as large':>34}")
        print(*["trips conns       kB master agents"] * 2, "(CPU time in ms)", sep="  ")
        for name, costs in sorted(self.costs.items(), key=lambda it: (it[1][-1].round_trips, it[1][-1].master_ms), reverse=True):
            print(*(f"{cost!s:34}" for cost in [*[""] * (2 - len(costs)), *costs]), name, sep="  ")
        for name, error in self.failures.items():
            print(f"failed: {name}: {error}")
        lines = [f"{line} " for line in self.command_lines()]
        others = [name for name in self.commands if not any(line.startswith(f"{name} ") for line in lines)]
        print("not measured, as changes or local commands:", ", ".join(others))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", type=os.path.abspath)
    parser.add_argument("--client", type=os.path.abspath, help="another binary for the commands")
    parser.add_argument("--scale", type=int, default=10, help="how many times as large the second cluster is")
    parser.add_argument("--round-trip-ms", type=float, default=50, help="raise it on a busy machine, where the counts get too high")
    parser.add_argument("--only", default="", metavar="REGEX", help="measure only the rows whose names match")
    options = parser.parse_args()
    with site_of(options.mesolith, options.scale) as site:
        benchmark = Benchmark(site, options.client or options.mesolith, options.round_trip_ms / 1000, options.only)
        for scale in (1, options.scale):
            benchmark.grow(scale)
            benchmark.measure_commands()
            benchmark.measure_reads()
            if not options.only or "page" in options.only:
                benchmark.measure_pages()
        benchmark.report()


if __name__ == "__main__":
    main()
