"""Hadoop MRv1: word counts on a TaskTracker that the JobTracker launches as its executor. Files are local, not in HDFS."""

from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from xml.sax.saxutils import escape

from testbed import WAIT_SECONDS, Testbed, classpath

EXECUTOR = "org.apache.hadoop.mapred.MesosExecutor"
WORDS = [f"word{number * number % 17}" for number in range(1000)]


def run(testbed: Testbed, location: Path) -> None:
    settings = {
        "hadoop.tmp.dir": testbed.directory / "tmp",
        "mapred.job.tracker": "localhost:19001",
        "mapred.job.tracker.http.address": "127.0.0.1:19030",
        "mapred.jobtracker.taskScheduler": "org.apache.hadoop.mapred.MesosScheduler",
        "mapred.mesos.master": testbed.zookeeper.url(),
        "mapred.mesos.checkpoint": "true",
        "mapred.mesos.executor.directory": ".",
        "mapred.mesos.executor.command": f"java -Dhadoop.log.dir=$PWD/logs -cp '{classpath(location)}' {EXECUTOR}",
    }
    properties = "".join(f"<property><name>{name}</name><value>{escape(str(value))}</value></property>" for name, value in settings.items())
    configuration = testbed.write("conf/mapred-site.xml", f"<configuration>{properties}</configuration>").parent
    jar = testbed.compile("GatedWordCount.java", classpath(location))
    java = ["java", f"-Dhadoop.log.dir={testbed.directory}/logs", "-cp", f"{configuration}:{jar}:{classpath(location)}"]
    testbed.start_scheduler([*java, "org.apache.hadoop.mapred.JobTracker"])

    def count_words(name: str, faults: Iterable[str]) -> None:
        directory = testbed.write(f"{name}/input", "\n".join(WORDS)).parent
        heartbeat = directory / "heartbeat"
        client = testbed.spawn(name, [*java, "GatedWordCount", directory])
        testbed.wait("the map task starts", heartbeat.exists)
        for _ in faults:
            heartbeat.unlink()
            testbed.wait("the map task is still running", heartbeat.exists)
        (directory / "gate").touch()
        assert client.wait(WAIT_SECONDS) == 0
        lines = (directory / "output" / "part-r-00000").read_text().splitlines()
        assert {word: int(count) for word, count in map(str.split, lines)} == Counter(WORDS)
        # The scheduler stops a TaskTracker when its jobs are complete.
        testbed.wait_for_tasks(0)

    count_words("first", testbed.faults())
    count_words("second", [])
