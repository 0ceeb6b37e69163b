"""Chronos: a repeating job, and a long job with a dependent job. Chronos stores its jobs through ZooKeeperState."""

from pathlib import Path

from rest import get, request
from testbed import Testbed, classpath

PORT = 14400
API = f"http://127.0.0.1:{PORT}/v1/scheduler"
SMALL = {"cpus": 0.1, "mem": 64, "disk": 16}


def run(testbed: Testbed, location: Path) -> None:
    command = ["java", "-Xmx512m", "-cp", classpath(location), "org.apache.mesos.chronos.scheduler.Main"]
    command += ["--master", testbed.zookeeper.url(), "--zk_hosts", testbed.zookeeper.address, "--mesos_checkpoint"]
    command += ["--hostname", "localhost", "--http_address", "127.0.0.1", "--http_port", str(PORT)]
    testbed.start_scheduler(command)
    testbed.wait("the API responds", lambda: get(f"{API}/jobs") == [])
    gate, output = testbed.directory / "gate", testbed.directory / "output"
    long = f"echo long >> {output}; until test -e {gate}; do sleep 1; done"
    request("POST", f"{API}/iso8601", SMALL | {"name": "long", "schedule": "R1//PT24H", "command": long})
    request("POST", f"{API}/dependency", SMALL | {"name": "dependent", "parents": ["long"], "command": f"echo dependent >> {output}"})
    testbed.wait_for_tasks(1)

    for fault in testbed.faults():
        repeat_twice(testbed, fault)

    gate.touch()
    testbed.wait("the dependent job runs", lambda: successes()["dependent"] == 1)
    assert output.read_text().split() == ["long", "dependent"]
    testbed.wait_for_tasks(0)
    before = successes()
    testbed.restart_scheduler()
    testbed.wait("the restarted scheduler loads its jobs", lambda: successes() == before)


def repeat_twice(testbed: Testbed, name: str) -> None:
    output = testbed.directory / name
    request("POST", f"{API}/iso8601", SMALL | {"name": name, "schedule": "R2//PT15S", "command": f"echo run >> {output}"})
    testbed.wait("a new repeating job succeeds twice", lambda: successes().get(name) == 2)
    assert output.read_text().split() == ["run", "run"]


def successes() -> dict[str, int]:
    return {job["name"]: job["successCount"] for job in get(f"{API}/jobs")}
