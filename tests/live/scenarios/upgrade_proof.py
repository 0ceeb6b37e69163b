"""A managed cluster with an application, a running array and Spark is upgraded from MESOLITH_PREVIOUS, and nothing restarts.

After each host, the cluster must have the same tasks and processes, serve the application, and run further indexes.
"""

import filecmp
import json
import subprocess
from random import Random

from cluster import is_running
from daemons import require, wait
from jvm import HERE, pyspark_runtime
from jvm.managed_spark import driver_environment
from managed import Host, Hosts
from released.application import processes
from released.history import get
from released.rolling import RollingCluster
from released.versions import PREVIOUS_LEVEL, require_previous

INDEXES, PARALLELISM = 100, 4
SPARK_SECONDS = 300


class Array:
    """Each index logs its start, and runs until the scenario lets it end. Index 0 runs throughout."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.directory = hosts, hosts.directory / "array"
        self.directory.mkdir()
        command = f"cd {self.directory}; echo $MESOLITH_JOB_INDEX $$ >>starts; until [ -e end-$MESOLITH_JOB_INDEX ]; do sleep 1; done"
        flags = [f"--count={INDEXES}", f"--parallelism={PARALLELISM}", "--cpus=0.05", "--mem=32", "--retries=0"]
        hosts.cli("job", "run", "sweep", "--detach", *flags, "--", command)
        self.check()

    def starts(self) -> list[tuple[int, int]]:
        """Returns the indexes with their pids."""
        return sorted(tuple(map(int, line.split())) for line in (self.directory / "starts").read_text().splitlines())

    def waiting(self) -> list[tuple[int, int]]:
        return [(index, pid) for index, pid in self.starts() if not (self.directory / f"end-{index}").exists()]

    def advance(self) -> None:
        """Lets all running indexes but the first end, so that others start."""
        for index, _ in self.waiting()[1:]:
            (self.directory / f"end-{index}").touch()
        self.check()

    def check(self) -> None:
        wait("the next indexes", lambda: len(self.waiting()) == PARALLELISM)
        assert all(is_running(pid) for _, pid in self.waiting()), self.waiting()

    def finish(self) -> None:
        for index in range(INDEXES):
            (self.directory / f"end-{index}").touch()
        self.hosts.cli("job", "wait", "sweep")
        assert [index for index, _ in self.starts()] == list(range(INDEXES))
        run = get(self.hosts, "/api/workloads/runs/sweep/1")
        assert (run["succeeded"], run["failed"]) == (INDEXES, 0), run


class Spark:
    """A job whose only executor holds the output of a shuffle, and runs one task throughout."""

    def __init__(self, hosts: Hosts, mesolith: str) -> None:
        self.directory = hosts.directory / "spark"
        self.directory.mkdir()
        command = [pyspark_runtime.PYTHON, HERE / "spark_gated.py", "mesos://" + ",".join(host.address for host in hosts.masters())]
        with open(self.directory / "driver.log", "wb") as log:
            environment = driver_environment(hosts, mesolith)
            self.driver = subprocess.Popen(command, env=environment, cwd=self.directory, stdout=log, stderr=log)
        wait("Spark's task", lambda: self.check_alive() and (self.directory / "started").exists(), SPARK_SECONDS)

    def log(self) -> str:
        return (self.directory / "driver.log").read_text(errors="replace")[-4000:]

    def check_alive(self) -> bool:
        assert self.driver.poll() is None, self.log()
        return True

    def finish(self) -> None:
        (self.directory / "resume").touch()
        assert self.driver.wait(SPARK_SECONDS) == 0, self.log()
        assert (self.directory / "started").read_text() == "attempt\n"


class Upgrade(RollingCluster):
    def __init__(self, hosts: Hosts, mesolith: str) -> None:
        super().__init__(hosts)
        self.spark, self.array = Spark(hosts, mesolith), Array(hosts)
        self.processes, self.tasks = processes(), self.running_tasks()
        assert len(self.tasks) == sum(map(len, self.processes.values())) + 1, self.tasks
        hosts.mesolith = mesolith

    def running_tasks(self) -> set[str]:
        """Returns the tasks of the application and of Spark."""
        tasks = json.loads(self.hosts.cli("task", "list", "--json"))
        return {task["task_id"] for task in tasks if "sweep" not in task["task_id"]}

    def upgrade(self, host: Host) -> None:
        self.restart(host)
        daemon = host.daemon("master" if host in self.masters else "agent")
        assert filecmp.cmp(f"/proc/{daemon}/exe", self.hosts.mesolith, shallow=False)

    def check(self, state: str) -> None:
        self.wait_for_agents()
        self.application.wait_healthy()
        self.array.check()
        self.array.advance()
        self.spark.check_alive()
        for host in self.agents:
            self.application.check_reachable(host)
        assert (processes(), self.running_tasks()) == (self.processes, self.tasks)
        print(f"  {state}: level {self.level()}, the same {len(self.tasks)} tasks, {len(self.array.starts())} indexes started", flush=True)

    def upgrade_masters(self) -> None:
        first, second, third = self.masters
        self.upgrade(third)
        self.hosts.lead(third)
        self.check("a new leader with old followers")
        self.upgrade(second)
        self.hosts.lead(first)
        self.check("an old leader with new followers")
        assert self.level() == PREVIOUS_LEVEL
        self.upgrade(first)
        self.wait_for_latest_level()
        self.check("the masters are upgraded")

    def upgrade_agents(self) -> None:
        for host in self.agents:
            self.upgrade(host)
            self.check(f"the agent of {host.name} is upgraded")

    def finish(self) -> None:
        self.application.client = self.hosts.mesolith
        self.application.check_instances()
        self.application.check_unchanged_up()
        self.check("the unchanged file is deployed")
        self.spark.finish()
        self.array.finish()
        self.verify_journals()


def run(mesolith: str, agents_first: bool) -> None:
    previous = require_previous()
    require(busybox="busybox-static", nft="nftables")
    pyspark_runtime.install()
    with Hosts(previous, 5) as hosts:
        upgrade = Upgrade(hosts, mesolith)
        steps = [upgrade.upgrade_masters, upgrade.upgrade_agents]
        for step in reversed(steps) if agents_first else steps:
            step()
        upgrade.finish()


def run_masters_first(mesolith: str, _: Random) -> None:
    run(mesolith, agents_first=False)


def run_agents_first(mesolith: str, _: Random) -> None:
    run(mesolith, agents_first=True)
