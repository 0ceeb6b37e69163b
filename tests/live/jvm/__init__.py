"""Runs JVM programs on libmesos.so, and injects the faults that they request.

A program prints `request <fault>` and then reads one line, which arrives when the fault has been injected.
"""

import functools
import json
import os
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest import mock

from builtin import User
from cluster import Cluster
from zookeeper import ZooKeeper

HERE = Path(__file__).resolve().parent
CACHE = HERE.parents[2] / "target" / "live-jvm"
OLD_JAR, NEW_JAR = "0.22.0", "1.11.0"
PROTOBUF = {OLD_JAR: "2.5.0", NEW_JAR: "3.5.0"}
# These options minimize the startup time.
JVM_OPTIONS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
WAIT_SECONDS = 120
PROGRAM_SECONDS = 900


def wait[T](what: str, condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError):
            if result := condition():
                return result
        time.sleep(0.05)
    raise AssertionError(f"timed out waiting for {what}")


def get(cluster: Cluster, path: str) -> dict:
    """Reads a JSON endpoint of the leader."""

    def attempt() -> dict:
        address = cluster.member(wait("a leader", cluster.leader))["address"]
        with urllib.request.urlopen(f"http://{address}{path}", timeout=30) as response:
            return json.load(response)

    return wait(path, attempt)


def python_package(requirement: str) -> Path:
    """Installs a PyPI package once, and returns the directory to import it from."""
    directory = CACHE / requirement.replace("==", "-")
    if not directory.exists():
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", directory, requirement], check=True)
    return directory


def jar(group: str, name: str, version: str) -> str:
    path = CACHE / f"{name}-{version}.jar"
    if not path.exists():
        command = ["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={group}:{name}:{version}", f"-DoutputDirectory={CACHE}"]
        subprocess.run(command, check=True)
    return str(path)


@functools.cache
def java(version: str) -> tuple[str, ...]:
    """Compiles the test programs against a Mesos jar, and returns the command that precedes a class name."""
    classes = CACHE / f"classes-{version}"
    jars = [jar("org.apache.mesos", "mesos", version), jar("com.google.protobuf", "protobuf-java", PROTOBUF[version])]
    classpath = ":".join([str(classes), *jars])
    sources = [path for path in HERE.glob("*.java") if version == NEW_JAR or path.stem != "NewApiTest"]
    subprocess.run(["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-cp", classpath, "-d", classes, *sources], check=True)
    return ("java", *JVM_OPTIONS, "-Xcheck:jni", "-cp", classpath)


def library(mesolith: str) -> str:
    path = Path(mesolith).resolve().with_name("libmesos.so")
    assert path.exists(), f"{path} is missing: cargo build"
    return str(path)


@contextmanager
def published_cluster(mesolith: str, **variables: str) -> Iterator[Faults]:
    """Starts ZooKeeper, three masters with --zk and an agent."""
    with ZooKeeper() as zookeeper:
        # The long timeouts keep a loaded machine from looking like an outage.
        variables |= {
            "MESOLITH_ZK": zookeeper.url(),
            "MESOLITH_EXECUTOR_REGISTRATION_TIMEOUT": "5mins",
            "MESOLITH_EXECUTOR_REREGISTRATION_TIMEOUT": "15secs",
            "MESOLITH_FAILOVER_GRACE_PERIOD": "2mins",
        }
        with mock.patch.dict(os.environ, variables), Cluster(mesolith, masters=3, agents=1) as cluster:
            yield Faults(cluster, zookeeper)


class Faults:
    """Each method without parameters is a fault that a program can request."""

    def __init__(self, cluster: Cluster, zookeeper: ZooKeeper) -> None:
        self.cluster, self.zookeeper = cluster, zookeeper

    def run(self, *command: str, **variables: str) -> str:
        return run(self.cluster, command, variables, self)

    def kill_leader(self) -> int:
        """Returns the time of the kill on the clock of System.nanoTime."""
        leader = wait("a leader", self.cluster.leader)
        killed = time.monotonic_ns()
        self.cluster.kill(leader)
        return killed

    def freeze_leader(self) -> None:
        os.kill(self.cluster.member(wait("a leader", self.cluster.leader))["pid"], signal.SIGSTOP)

    def kill_masters(self) -> None:
        for name in self.cluster.masters:
            self.cluster.kill(name)

    def kill_agent(self) -> None:
        self.cluster.kill("agent-1")

    def kill_zookeeper(self) -> None:
        self.zookeeper.kill()

    def start_urgent_service(self) -> None:
        """Waits until the role `batch` uses every CPU, and then runs a service that needs one."""
        wait("a full cluster", lambda: get(self.cluster, "/metrics/snapshot")["master/cpus_percent"] == 1)
        user = User(self.cluster)
        user.run("preemption", "allow", "batch")
        user.run("service", "run", "urgent", "--priority", "5", "--cpus", "1", "--", "sleep 600")

    def recover(self) -> None:
        """Restarts or resumes every process, and waits for the agent to register."""
        if self.zookeeper.process.poll() is not None:
            self.zookeeper.start()
        for name, member in (self.cluster.masters | self.cluster.agents).items():
            if member["pid"] is None:
                self.cluster.start(name)
            os.kill(member["pid"], signal.SIGCONT)
        wait("the agent", lambda: any(agent["active"] for agent in get(self.cluster, "/slaves")["slaves"]))


def run(cluster: Cluster, command: tuple[str, ...], variables: dict[str, str], faults: Faults | None = None) -> str:
    """Runs a program to its successful end, and returns its output."""
    environment = os.environ | {"MESOS_NATIVE_JAVA_LIBRARY": library(cluster.mesolith)} | variables
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    process = subprocess.Popen(command, env=environment, cwd=cluster.directory, text=True, start_new_session=True, **pipes)
    watchdog = threading.Timer(PROGRAM_SECONDS, os.killpg, (process.pid, signal.SIGKILL))
    watchdog.start()
    log = Path(cluster.directory) / "jvm.log"
    try:
        with log.open("w", buffering=1) as copy:
            for line in process.stdout:
                copy.write(line)
                if line.startswith("request "):
                    print(getattr(faults, line.split()[1])(), file=process.stdin, flush=True)
    finally:
        watchdog.cancel()
    output = log.read_text()
    assert process.wait() == 0, output[-8000:]
    assert "WARNING in native method" not in output and "panicked" not in output, output[-8000:]
    return output
