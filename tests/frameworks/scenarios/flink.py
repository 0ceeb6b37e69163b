"""Flink: a session cluster with a streaming job that keeps a running sum, and a second job after the faults."""

import socket
from pathlib import Path

from rest import get
from testbed import WAIT_SECONDS, Testbed, classpath

PORT = 18081


def run(testbed: Testbed, location: Path) -> None:
    settings = {
        "mesos.master": testbed.zookeeper.url(),
        "mesos.resourcemanager.tasks.cpus": 1,
        "jobmanager.rpc.address": "localhost",
        "jobmanager.memory.process.size": "1g",
        "taskmanager.memory.process.size": "1g",
        "rest.bind-address": "127.0.0.1",
        "rest.port": PORT,
        "akka.ask.timeout": "120s",
        "io.tmp.dirs": testbed.directory,
        "web.tmpdir": testbed.directory,
    }
    configuration = testbed.write("conf/flink-conf.yaml", "".join(f"{name}: {value}\n" for name, value in settings.items())).parent
    testbed.write("conf/log4j.properties", (location / "conf" / "log4j.properties").read_text())
    jar = testbed.compile("RunningSum.java", classpath(location))
    environment = {"FLINK_CONF_DIR": str(configuration), "FLINK_LOG_DIR": str(testbed.directory)}
    testbed.start_scheduler([location / "bin" / "mesos-appmaster.sh"], environment)

    def submit() -> tuple[socket.socket, socket.socket]:
        """Submits a job, and returns the connections of its source and its sink."""
        with socket.create_server(("127.0.0.1", 0)) as source, socket.create_server(("127.0.0.1", 0)) as sink:
            ports = [str(server.getsockname()[1]) for server in (source, sink)]
            testbed.execute([location / "bin" / "flink", "run", "--detached", "--class", "RunningSum", jar, *ports])
            return accept(source), accept(sink)

    first = submit()
    total = add(*first, 7)
    assert total == 7
    for _ in testbed.faults():
        total += 5
        assert add(*first, 5) == total

    # The first job occupies the only slot, so Flink launches another TaskManager.
    second = submit()
    assert add(*second, 3) == 3
    testbed.wait_for_tasks(2)
    for connection in (*first, *second):
        connection.close()
    testbed.wait("both jobs finish", lambda: [job["status"] for job in get(f"http://127.0.0.1:{PORT}/jobs")["jobs"]] == ["FINISHED"] * 2)
    testbed.wait_for_tasks(0)


def accept(server: socket.socket) -> socket.socket:
    server.settimeout(WAIT_SECONDS)
    connection, _ = server.accept()
    connection.settimeout(WAIT_SECONDS)
    return connection


def add(source: socket.socket, sink: socket.socket, number: int) -> int:
    source.sendall(b"%d\n" % number)
    with sink.makefile() as lines:
        return int(lines.readline())
