"""Tests `task exec`, `attach` and `log` through ptys and pipes, concurrently, and across an agent crash."""

import fcntl
import hashlib
import os
import pty
import signal
import struct
import subprocess
import termios
import time
from concurrent.futures import ThreadPoolExecutor

from client import Client
from cluster import Cluster, is_running

TIMEOUT_SECONDS = 60
MANY = 200


class Terminal:
    """A command on its own pty, and its output."""

    def __init__(self, command, rows=24, columns=80):
        self.master_fd, slave_fd = pty.openpty()
        self.resize(rows, columns)
        self.process = subprocess.Popen(
            command,
            stdin=slave_fd,
            stdout=slave_fd,
            stderr=slave_fd,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),  # noqa: PLW1509
        )
        os.close(slave_fd)
        os.set_blocking(self.master_fd, False)
        self.output = b""

    def resize(self, rows, columns):
        fcntl.ioctl(self.master_fd, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def type(self, text):
        os.write(self.master_fd, text.encode())

    def expect(self, text):
        """Waits for the text to appear after the previous match."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while text.encode() not in self.output:
            assert time.monotonic() < deadline, f"no {text!r} in {self.output!r}"
            try:
                self.output += os.read(self.master_fd, 65536)
            except BlockingIOError:
                time.sleep(0.01)
            except OSError:  # the slave side is closed
                assert text.encode() in self.output, f"no {text!r} in {self.output!r}"
        self.output = self.output.split(text.encode(), 1)[1]

    def wait(self):
        status = self.process.wait(TIMEOUT_SECONDS)
        os.close(self.master_fd)
        return status


def run(mesolith, rng):
    with Cluster(mesolith, masters=1, agents=1) as cluster:
        masters = ["--master", ",".join(cluster.addresses())]

        def command(verb, *arguments):
            return [mesolith, "task", verb, *masters, *arguments]

        def execute(*arguments, **more):
            return subprocess.run(command("exec", *arguments), check=False, capture_output=True, timeout=TIMEOUT_SECONDS, **more)

        with Client(cluster.addresses()) as client:
            client.wait("a registration", lambda: client.registrations)
            client.run("host-1", "echo $$ > pid; exec sleep 600")
            shell = {"type": "MESOS", "tty_info": {"window_size": {"rows": 24, "columns": 80}}}
            client.run("shell-1", "exec sh -i", container=shell)
            for task_id in ("host-1", "shell-1"):
                client.wait_state(task_id, "TASK_RUNNING")
            pipes(execute, rng)
            terminals(command)
            attach(command, client)
            follow(cluster, command, execute, client)
            many(execute)
            agent_crash(cluster, command, execute)
        cluster.stop()
        cluster.verify("master-1")


def pipes(execute, rng):
    done = execute("host-1", "echo $MESOS_TASK_ID; echo wrong >&2; exit 3")
    assert (done.returncode, done.stdout, done.stderr) == (3, b"host-1\n", b"wrong\n"), done
    done = execute("host", "kill -9 $$")
    assert done.returncode == 137, done
    # Without -i, stdin is empty.
    assert execute("host-1", "cat").returncode == 0
    data = rng.randbytes(20_000_000)
    done = execute("-i", "host-1", "cat", input=data)
    assert hashlib.sha256(done.stdout).digest() == hashlib.sha256(data).digest(), len(done.stdout)
    done = execute("hots-1", "true")
    assert done.returncode == 1 and b"did you mean host-1" in done.stderr, done
    done = execute("host-1", "/no/such/program", "x")
    assert done.returncode == 1 and b"/no/such/program" in done.stderr, done


def terminals(command):
    terminal = Terminal(command("exec", "-it", "host-1", "sh", "-i"), rows=30, columns=100)
    terminal.type("stty size\r")
    terminal.expect("30 100")
    terminal.resize(31, 101)
    # The resize reaches the shell asynchronously.
    terminal.type("until stty size | grep '31 101'; do sleep 0.05; done\r")
    terminal.expect("31 101\r\n")
    terminal.type("trap 'echo inter''rupted' INT; sh -c 'echo sta\"\"rted; exec sleep 600'\r")
    terminal.expect("started")
    terminal.type("\x03")
    terminal.expect("interrupted")
    terminal.type("echo still $((40 + 2))\r")
    terminal.expect("still 42")
    terminal.type("exit 7\r")
    assert terminal.wait() == 7


def attach(command, client):
    terminal = Terminal(command("attach", "shell-1"))
    terminal.type("echo at''tached\r")
    terminal.expect("attached")
    terminal.type("\x10\x11")
    assert terminal.wait() == 0
    assert client.tasks["shell-1"].state == "TASK_RUNNING"
    terminal = Terminal(command("attach", "shell-1"))
    terminal.type("echo ag''ain; exit 5\r")
    terminal.expect("again")
    assert terminal.wait() == 5
    client.wait_state("shell-1", "TASK_FAILED")
    rejected = subprocess.run(command("attach", "host-1"), check=False, capture_output=True, timeout=TIMEOUT_SECONDS)
    assert rejected.returncode == 1 and b"task log --follow" in rejected.stderr, rejected


def follow(cluster, command, execute, client):
    """Checks that `log --follow` shows new output across an agent restart, and exits with the task."""
    client.run("talker-1", "echo first; until [ -e go ]; do sleep 0.02; done; echo second")
    client.wait_state("talker-1", "TASK_RUNNING")
    terminal = Terminal(command("log", "--follow", "talker-1"))
    terminal.expect("first")
    cluster.kill("agent-1")
    time.sleep(0.5)  # long enough for a request to fail
    cluster.start("agent-1")
    retry(execute, "talker-1", "true")
    execute("talker-1", "touch go")  # this may end the task, and the session with it
    terminal.expect("second")
    assert terminal.wait() == 0


def many(execute):
    with ThreadPoolExecutor(16) as pool:
        all_done = list(pool.map(lambda number: execute("host-1", f"echo {number}; exit {number % 100}"), range(MANY)))
    for number, done in enumerate(all_done):
        assert (done.returncode, done.stdout) == (number % 100, f"{number}\n".encode()), done


def agent_crash(cluster, command, execute):
    """Checks that an agent crash ends a session but not its task."""
    session = subprocess.Popen(command("exec", "host-1", "trap '' TERM HUP; echo $$; while :; do sleep 1; done"), stdout=subprocess.PIPE)
    pid = int(session.stdout.readline())
    other = subprocess.Popen(command("exec", "host-1", "echo $$; exec sleep 600"), stdout=subprocess.PIPE)
    other_pid = int(other.stdout.readline())
    other.send_signal(signal.SIGINT)
    assert other.wait(TIMEOUT_SECONDS) == 130
    wait_gone(other_pid)
    cluster.kill("agent-1")
    assert session.wait(TIMEOUT_SECONDS) == 125
    wait_gone(pid)
    cluster.start("agent-1")
    assert is_running(int(retry(execute, "host-1", "cat pid").stdout)), "the task must keep running"


def retry(execute, task, script):
    """Retries a script until the restarted agent runs it."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (done := execute(task, script)).returncode != 0:
        assert time.monotonic() < deadline, done
        time.sleep(0.1)
    return done


def wait_gone(pid):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while is_running(pid):
        assert time.monotonic() < deadline, f"{pid} is still running"
        time.sleep(0.02)
