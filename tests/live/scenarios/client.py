"""The client-only binary runs workloads on a cluster, reads their logs on a terminal and in a pipe, and resolves their names."""

import contextlib
import json
import os
import pty
import random
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest, mock

from cluster import Cluster
from daemons import TIMEOUT, cli, wait

SETTINGS = {
    "MESOLITH_MAX_COMPLETED_TASKS_PER_FRAMEWORK": "2",
    "MESOLITH_AGENT_PING_TIMEOUT": "2secs",
    "MESOLITH_MAX_AGENT_PING_TIMEOUTS": "3",
}
SMALL = ("--cpus=0.01", "--mem=64")


class Client:
    def __init__(self, binary: Path, cluster: Cluster) -> None:
        self.binary, self.directory = binary, Path(cluster.directory)
        self.environment = os.environ | {"MESOLITH_MASTER": ",".join(cluster.addresses())}

    def run(self, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return cli(self.binary, *words, status=status, env=self.environment, errors="surrogateescape")

    def json(self, *words: str):
        return json.loads(self.run(*words, "--json").stdout)

    def start(self, *words: str, output) -> subprocess.Popen:
        return subprocess.Popen([self.binary, *words], env=self.environment, stdout=output, stderr=output)

    def on_terminal(self, *words: str, prompt: str = "") -> list[str]:
        """Returns the lines that a terminal receives, without the client's own. The text `prompt` opens the gate of that name."""
        primary, secondary = pty.openpty()
        process, received = self.start(*words, output=secondary), bytearray()
        os.close(secondary)
        with open(primary, "rb", buffering=0) as terminal, contextlib.suppress(OSError):
            while chunk := terminal.read(4096):
                received += chunk
                if prompt and prompt.encode() in received:
                    (self.directory / prompt).touch()
        assert process.wait(TIMEOUT) == 0, received
        return task_lines(received.decode())

    def gate(self, name: str) -> str:
        """Returns a shell command that waits for a file."""
        return f"until test -e {self.directory}/{name}; do sleep 0.05; done"


def task_lines(text: str) -> list[str]:
    return [line for line in text.splitlines() if not line.startswith("mesolith: ")]


def run(mesolith: str, rng: random.Random) -> None:
    binary = Path(mesolith).with_name("mesolith-client")
    if not binary.exists():
        raise SkipTest(f"{binary} is not built")
    with mock.patch.dict(os.environ, SETTINGS), Cluster(mesolith, masters=1, agents=1) as cluster:
        client = Client(binary, cluster)
        replaced = check_commands(client, cluster)
        check_terminal(client)
        check_unfinished_line(client)
        check_burst(client)
        check_pipe(client, rng)
        check_array(client)
        assert replaced["task_id"] not in client.run("task", "list", "--all", "--json").stdout
        for name in replaced["task_id"], replaced["short_name"]:
            assert client.run("task", "log", name).stdout == "first\n"
        assert "unknown task" in client.run("task", "log", "web-zzzzzz", status=1).stderr
        check_lost_host(client, cluster)


def check_commands(client: Client, cluster: Cluster) -> dict:
    """Compares reports with those of the whole binary, and returns a task that an update has replaced."""
    client.run("service", "run", "shop/web", *SMALL, "--", "echo first; exec sleep 1000")
    (task,) = client.json("task", "list")
    assert client.run("task", "exec", task["short_name"], "echo", "inside").stdout == "inside\n"
    for words in ("task", "list"), ("framework", "list"), ("logs", "shop"):
        assert client.run(*words).stdout == cluster.cli(*words).stdout, words
    assert "TaskLaunched" in client.run("events", "--service=shop").stdout
    assert "/shop/web" in client.run("why").stdout
    client.run("service", "run", "shop/web", *SMALL, "--", "echo second; exec sleep 1000")
    return task


def check_terminal(client: Client) -> None:
    """A terminal receives both streams in their order, with colors and no other control sequence."""
    steps = [r"printf '\033[31ma\n'", "echo b >&2", r"printf '\033[2Jc\n'"]
    script = "; ".join(f"{step}; {client.gate(f'step-{count}')}" for count, step in enumerate(steps, 1))
    client.run("job", "run", "mixed", *SMALL, "--detach", "--", script)
    for count in range(1, len(steps) + 1):
        wait("the stored line", lambda count=count: client.run("logs", "mixed").stdout.count("\n") == count)
        (client.directory / f"step-{count}").touch()
    for words in ("job", "logs", "mixed", "-f"), ("job", "logs", "mixed"), ("task", "log", "mixed-1.0"):
        lines = client.on_terminal(*words)
        assert lines == ["\x1b[31ma\x1b[0m", "b", r"\u{1b}[2Jc"], (words, lines)
    assert client.on_terminal("task", "log", "mixed-1.0", "--raw") == ["\x1b[31ma", "\x1b[2Jc", "b"]


def check_unfinished_line(client: Client) -> None:
    """A terminal receives the start of a line before its end, and only once."""
    script = f"printf 'first\\nloading'; timeout {TIMEOUT} sh -c '{client.gate('loading')}' && echo ' done'"
    client.run("job", "run", "slow", *SMALL, "--detach", "--", script)
    wait("the stored line", lambda: "first" in client.run("logs", "slow").stdout)
    assert client.on_terminal("task", "log", "slow-1.0") == ["first", "loading"]
    assert client.on_terminal("job", "logs", "slow", "-f", prompt="loading") == ["first", "loading done"]


def check_burst(client: Client) -> None:
    """A terminal receives output that was too large for the store."""
    (client.directory / "burst").write_text("first\n" + ("x" * 65_535 + "\n") * 260)
    client.run("job", "run", "burst", *SMALL, "--detach", "--", f"cp {client.directory}/burst . && mv burst stdout")
    client.run("job", "wait", "burst")
    lines = client.on_terminal("job", "logs", "burst")
    assert (lines[0], len(lines)) == ("first", 261), (lines[0][:80], len(lines))


def check_pipe(client: Client, rng: random.Random) -> None:
    """A pipe receives the exact bytes while the sandbox exists, and the stored lines afterwards."""
    source = client.directory / "bytes"
    source.write_bytes(rng.randbytes(100_000).replace(b"\r", b"") + b"\xff")
    start = ("job", "run", "binary", *SMALL, "--", f"cat {source}")
    for words in start, ("job", "logs", "binary"), ("task", "log", "binary-1.0"):
        assert client.run(*words).stdout.encode(errors="surrogateescape") == source.read_bytes(), words
    printed = client.run("job", "run", "collected", *SMALL, "--", "pwd -P").stdout
    sandbox = Path(printed.strip())
    assert sandbox.is_relative_to(client.directory.resolve()), sandbox
    shutil.rmtree(sandbox)
    for words in ("job", "logs", "collected"), ("task", "log", "collected-1.0"):
        assert client.run(*words).stdout == printed, words


def check_array(client: Client) -> None:
    """Following an array splits, repeats and loses no line, also of the indexes that start later."""
    index, path = "$MESOLITH_JOB_INDEX", client.directory / "followed"
    script = rf"printf 'begin\n%s-' {index}; {client.gate('array')}; echo {index}"
    client.run("job", "run", "array", *SMALL, "--count=2", "--detach", "--", script)
    with path.open("wb") as output:
        follower = client.start("job", "logs", "array", "-f", output=output)
    wait("both indexes", lambda: path.read_text().count("begin") == 2)
    (client.directory / "array").touch()
    assert follower.wait(TIMEOUT) == 0 and sorted(task_lines(path.read_text())) == ["0-0", "1-1", "begin", "begin"], path.read_text()
    script = f"printf {index}-; sleep 0.4; echo {index}"
    client.run("job", "run", "waves", *SMALL, "--count=8", "--parallelism=2", "--detach", "--", script)
    lines = client.on_terminal("job", "logs", "waves", "-f")
    assert sorted(lines) == [f"{number}-{number}" for number in range(8)], lines


def check_lost_host(client: Client, cluster: Cluster) -> None:
    """A task keeps its hostname, and the hostname selects its agent, while that is unreachable and once it is gone."""
    (task,) = (task for task in client.json("task", "list") if task["workload"] == "/shop/web")
    cluster.kill("agent-1")
    wait("the unreachable task", lambda: client.json("task", "show", task["task_id"])["state"] == "TASK_UNREACHABLE")
    assert client.json("task", "show", task["short_name"])["hostname"] == task["hostname"]
    assert task["short_name"] in client.run("ps", "--agent", task["hostname"].upper()).stdout
    client.run("agent", "gone", "--yes", task["hostname"])
    assert client.json("task", "show", task["task_id"])["hostname"] == task["hostname"]
