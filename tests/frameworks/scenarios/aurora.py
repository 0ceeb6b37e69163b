"""Aurora on Apache's libmesos, with its replicated log: services that are created and killed.

The executor is workloads/AuroraExecutor.java, a stand-in for Thermos.
"""

from pathlib import Path
from typing import Any

from rest import request
from testbed import Testbed, classpath

PORT = 18081
ROLE = "root"
INSTANCES = 2


def run(testbed: Testbed, location: Path) -> None:
    jar = testbed.compile("AuroraExecutor.java", classpath(location))
    executor = testbed.write("executor", f"#!/bin/sh\nexec java -Xmx64m -cp '{jar}:{classpath(location)}' AuroraExecutor\n")
    log = testbed.directory / "replicated-log"
    testbed.execute([testbed.programs.apache_libmesos.parents[1] / "bin" / "mesos-log", "initialize", f"--path={log}"])
    flags = {
        "mesos_master_address": testbed.zookeeper.url(),
        "zk_endpoints": testbed.zookeeper.address,
        "cluster_name": "test",
        "ip": "127.0.0.1",
        "hostname": "localhost",
        "http_port": PORT,
        "serverset_path": "/aurora/scheduler",
        "native_log_zk_group_path": "/aurora/replicated-log",
        "native_log_file_path": log,
        "native_log_write_timeout": "60secs",
        "backup_dir": testbed.directory / "backups",
        "thermos_executor_path": executor,
    }
    command = ["java", "-Xmx1g", "-cp", classpath(location), "org.apache.aurora.scheduler.app.SchedulerMain"]
    testbed.start_scheduler(command + [f"-{name}={value}" for name, value in flags.items()])
    launches = testbed.write("launches", "")
    jobs = []

    def check_jobs() -> None:
        expected = sorted(f"{job['name']}/{instance}" for job in jobs for instance in range(INSTANCES))
        testbed.wait(f"Aurora reports {len(expected)} running instances", lambda: statuses() == ["RUNNING"] * len(expected))
        testbed.wait("each was launched once", lambda: sorted(launches.read_text().split()) == expected)

    def add_job(name: str) -> None:
        check_jobs()
        jobs.append(create_service(name, f"echo {name}/$INSTANCE >> {launches} && exec sleep 3600"))
        check_jobs()

    add_job("first")
    for fault in testbed.faults(scheduler_restart=True):
        add_job(fault)

    for job in jobs:
        call("killTasks", job=job, instances=[])
    testbed.wait("Aurora reports every instance as killed", lambda: set(statuses()) == {"KILLED"})
    testbed.wait_for_tasks(0)


def create_service(name: str, command: str) -> dict[str, str]:
    """Creates a job and returns its key."""
    key = {"role": ROLE, "environment": "test", "name": name}
    task = {
        "job": key,
        "owner": {"user": ROLE},
        "isService": True,
        "resources": [{"numCpus": 0.1}, {"ramMb": 128}, {"diskMb": 16}],
        "constraints": [],
        "container": {"mesos": {}},
        "executorConfig": {"name": "AuroraExecutor", "data": command},
    }
    call("createJob", description={"key": key, "owner": task["owner"], "taskConfig": task, "instanceCount": INSTANCES})
    return key


def statuses() -> list[str]:
    return [task["status"] for task in call("getTasksWithoutConfigs", query={"role": ROLE})["scheduleStatusResult"]["tasks"]]


def call(method: str, **parameters: object) -> Any:
    response = request("POST", f"http://127.0.0.1:{PORT}/apibeta/{method}", parameters)
    if response["responseCode"] != "OK":
        raise OSError(f"{method}: {response}")
    return response.get("result")
