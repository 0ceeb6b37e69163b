"""Storm: a topology whose supervisor is the framework's own executor."""

import json
from pathlib import Path

from testbed import Testbed, classpath


def run(testbed: Testbed, location: Path) -> None:
    """`location` is the storm-mesos archive, which Nimbus and the executors both use."""
    testbed.execute(["tar", "xf", location])
    (home,) = testbed.directory.glob("storm-mesos*")
    settings = {
        "mesos.master.url": testbed.zookeeper.url(),
        "mesos.executor.uri": str(location),
        "mesos.framework.checkpoint": True,
        "mesos.logviewer.sidecar.enabled": False,
        "storm.zookeeper.servers": ["127.0.0.1"],
        "storm.zookeeper.port": testbed.zookeeper.port,
        "storm.local.hostname": "localhost",
        "nimbus.seeds": ["localhost"],
        "nimbus.monitor.freq.secs": 2,
        "nimbus.task.launch.secs": 300,
        "worker.childopts": "-Xmx384m",
    }
    (home / "conf" / "storm.yaml").write_text(json.dumps(settings))
    jar = testbed.compile("SquaresTopology.java", classpath(home))
    testbed.start_scheduler([home / "bin" / "storm", "nimbus", "storm.mesos.MesosNimbus"])
    if testbed.programs.apache_libmesos:
        # A new leader causes a second `registered` callback, as in Mesos. Nimbus then crashes when it next schedules a topology.
        testbed.allowed_restarts = 1
    client = ["java", f"-Dstorm.jar={jar}", "-cp", f"{home}/conf:{jar}:{classpath(home)}", "SquaresTopology"]

    def submit(name: str) -> Path:
        output = testbed.write(name, "")
        testbed.execute([*client, "submit", name, output])
        wait_for_tuples(testbed, output)
        return output

    output = submit("first")
    testbed.wait_for_tasks(1)
    for _ in testbed.faults():
        wait_for_tuples(testbed, output)

    testbed.execute([*client, "kill", "first"])
    testbed.wait_for_tasks(0)
    submit("second")


def wait_for_tuples(testbed: Testbed, output: Path) -> None:
    """Waits for more output. A restarted worker would begin again at zero, and break the sequence."""
    count = len(output.read_text().split()) + 20
    testbed.wait("the topology processes 20 more tuples", lambda: len(output.read_text().split()) > count)
    assert output.read_text().split()[:count] == [str(number**2) for number in range(count)]
