"""ZooKeeper, three masters, one agent and one framework's scheduler, with the faults that every scenario goes through."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from cluster import Cluster
from rest import get
from zookeeper import ZooKeeper

WAIT_SECONDS = 300
AGENT = "agent-1"
# Singularity assumes this port.
AGENT_PORT = 5051
# Cassandra needs its standard ports, from 7000 to 9160.
RESOURCES = "cpus:8;mem:8192;disk:16384;ports:[7000-9200,31000-32000]"
# The first option shortens start-up. Cassandra's health check needs the second on a current JDK 8.
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -Dcom.sun.jndi.rmiURLParsing=legacy"

T = TypeVar("T")
Command = Sequence[str | Path]


@dataclass(frozen=True)
class Programs:
    mesolith: Path
    java_home: Path
    libmesos: Path
    apache_libmesos: Path | None


class Testbed:
    def __init__(self, programs: Programs, zookeeper: ZooKeeper, cluster: Cluster) -> None:
        self.programs = programs
        self.zookeeper = zookeeper
        self.cluster = cluster
        self.directory = Path(cluster.directory) / "framework"
        self.directory.mkdir()
        self.registry = self.directory.parent / "registry"
        self.registry.mkdir(0o755)
        # Elasticsearch runs as an unprivileged user.
        self.directory.parent.chmod(0o755)
        self.environment = {
            "PATH": f"{programs.java_home}/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "JAVA_HOME": str(programs.java_home),
            "JAVA_TOOL_OPTIONS": JAVA_OPTIONS,
            "LIBPROCESS_IP": "127.0.0.1",
            "MESOS_NATIVE_JAVA_LIBRARY": str(programs.libmesos),
        }
        self.scheduler: subprocess.Popen[bytes] | None = None
        self.scheduler_environment: dict[str, str] = {}
        # An exit of the scheduler fails the scenario, unless the scenario allows a restart here.
        self.allowed_restarts = 0

    def start_agent(self) -> None:
        work_dir = self.directory.parent / AGENT
        masters = ",".join(self.cluster.addresses())
        command = [self.programs.mesolith, "agent", "--master", masters, "--work-dir", work_dir, "--resources", RESOURCES]
        command += ["--ip", "127.0.0.1", "--hostname", "localhost", "--port", str(AGENT_PORT)]
        command += ["--isolation", "cgroups/all,filesystem/linux", "--docker-registry", self.registry]
        command += ["--containerizers", "docker,mesos"]
        command += ["--executor-environment-variables", json.dumps(self.environment)]
        command += ["--executor-registration-timeout", f"{WAIT_SECONDS}secs", "--executor-reregistration-timeout", "15secs"]
        self.cluster.agents[AGENT] = {"command": command, "log": f"{work_dir}.log"}
        self.cluster.start(AGENT)
        self.wait("the agent registers", lambda: self.state()["slaves"])

    def start_scheduler(self, command: Command, environment: dict[str, str] | None = None) -> None:
        """Starts the scheduler in `directory`, and waits until it subscribes."""
        library = {"MESOS_NATIVE_JAVA_LIBRARY": str(self.programs.apache_libmesos or self.programs.libmesos)}
        self.scheduler_environment = self.environment | library | (environment or {})
        self.scheduler = self.spawn("scheduler", command)
        self.wait("the scheduler subscribes", self.is_subscribed)

    def restart_scheduler(self) -> None:
        """Kills and restarts the scheduler, which must find its framework ID in its own storage."""
        framework_id = self.framework()["id"]
        process, self.scheduler = self.scheduler, None
        process.kill()
        process.wait()
        self.wait("the killed scheduler is disconnected", lambda: not self.is_subscribed())
        # Marathon exits while its own election still lists the killed instance, until that ZooKeeper session expires.
        allowed, self.allowed_restarts = self.allowed_restarts, 5
        self.start_scheduler(process.args, self.scheduler_environment)
        self.allowed_restarts = allowed
        assert self.framework()["id"] == framework_id

    def spawn(self, name: str, command: Command) -> subprocess.Popen[bytes]:
        """Starts a process with the scheduler's environment, logging to NAME.log. The cluster kills it when it stops."""
        with open(self.directory / f"{name}.log", "ab") as log:
            environment = self.environment | self.scheduler_environment
            return subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def execute(self, command: Command, stdin: str = "") -> str:
        """Runs a client program, which must succeed, and returns its output."""
        environment = self.environment | self.scheduler_environment
        result = subprocess.run(
            command, cwd=self.directory, env=environment, input=stdin, capture_output=True, text=True, check=False, timeout=WAIT_SECONDS
        )
        assert result.returncode == 0, f"{command} exited with {result.returncode}:\n{result.stdout}{result.stderr}"
        return result.stdout

    def compile(self, source: str, classpath: str) -> Path:
        """Compiles a Java file from workloads/ and returns its jar."""
        classes, jar = self.directory / "classes", self.directory / "workload.jar"
        classes.mkdir()
        self.execute(["javac", "-proc:none", "-cp", classpath, "-d", classes, Path(__file__).parent / "workloads" / source])
        self.execute(["jar", "cf", jar, "-C", classes, "."])
        return jar

    def write(self, name: str, content: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
        return path

    def wait(self, description: str, condition: Callable[[], T]) -> T:
        """Polls until the condition returns a true value, and returns that value. Retries after I/O errors."""
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            self.supervise_scheduler()
            try:
                if last := condition():
                    print(f"  {description}", flush=True)
                    return last
            except OSError as error:
                last = error
            assert time.monotonic() < deadline, f"timed out waiting until {description}; last result: {last!r}"
            time.sleep(1)

    def supervise_scheduler(self) -> None:
        if self.scheduler and self.scheduler.poll() is not None:
            assert self.allowed_restarts, f"the scheduler exited with {self.scheduler.returncode}"
            print(f"  the scheduler exited with {self.scheduler.returncode}; restarting it", flush=True)
            self.allowed_restarts -= 1
            self.scheduler = self.spawn("scheduler", self.scheduler.args)

    def state(self) -> dict[str, Any]:
        running = next(master for master in self.cluster.masters.values() if master["pid"])
        return get(f"http://{running['address']}/state")

    def is_subscribed(self) -> bool:
        return any(framework["connected"] and framework["active"] for framework in self.state()["frameworks"])

    def framework(self) -> dict[str, Any]:
        (framework,) = self.state()["frameworks"]
        return framework

    def running_tasks(self) -> set[str]:
        return {task["id"] for task in self.framework()["tasks"] if task["state"] == "TASK_RUNNING"}

    def wait_for_tasks(self, count: int) -> None:
        """Waits until exactly `count` tasks exist, all running. A terminal task exists until its update is acknowledged."""
        self.wait(f"running tasks: {count}", lambda: [task["state"] for task in self.framework()["tasks"]] == ["TASK_RUNNING"] * count)

    def faults(self, scheduler_restart: bool = False) -> Iterator[str]:
        """Injects each fault and yields its name. The tasks that run now must survive every fault and the loop body."""
        framework_id, tasks = self.framework()["id"], self.running_tasks()
        assert tasks, "no task is running"
        faults = {"leader-kill": self.kill_leader, "agent-restart": self.restart_agent}
        if scheduler_restart:
            faults["scheduler-restart"] = self.restart_scheduler
        for name, inject in faults.items():
            inject()
            yield name
            assert self.framework()["id"] == framework_id
            assert tasks <= self.running_tasks(), f"lost in the {name}: {tasks - self.running_tasks()}"
            print(f"  every task survived the {name}", flush=True)

    def kill_leader(self) -> None:
        leader = self.wait("a master leads", self.cluster.leader)
        self.cluster.kill(leader)
        self.wait("another master takes over", self.cluster.leader)
        self.wait("the scheduler subscribes to the new leader", self.is_subscribed)

    def restart_agent(self) -> None:
        self.cluster.kill(AGENT)
        self.wait("the killed agent is inactive", lambda: not self.state()["slaves"][0]["active"])
        self.cluster.start(AGENT)
        self.wait("the agent reregisters", lambda: [agent["active"] for agent in self.state()["slaves"]] == [True])


@contextmanager
def start_testbed(programs: Programs) -> Iterator[Testbed]:
    """Starts the cluster. After a successful scenario, also verifies the leader's journal."""
    with ZooKeeper() as zookeeper:
        os.environ["MESOLITH_ZK"] = zookeeper.url()
        with Cluster(str(programs.mesolith), masters=3, agents=0) as cluster:
            testbed = Testbed(programs, zookeeper, cluster)
            testbed.start_agent()
            yield testbed
            leader = testbed.wait("a master leads", cluster.leader)
            cluster.stop()
            cluster.verify(leader)


def classpath(location: Path) -> str:
    """Returns the class path of an installation: a single jar, or a directory with jars in lib/."""
    return str(location) if location.is_file() else f"{location}/lib/*"
