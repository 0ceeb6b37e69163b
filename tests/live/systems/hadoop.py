"""The manual's HDFS loses no acknowledged file, and a YARN job that runs while all daemons are replaced has the right result."""

import json
import re
import shutil
import urllib.request
from collections import Counter
from pathlib import Path
from random import Random

from daemons import wait

from .example import Example, deployed
from .images import FRUGAL, StandIn
from .jobs import ELSEWHERE, compile_jar, survive
from .ledger import Ledger

VERSION = "3.5.0"
MODULES = ["common", "hdfs", "hdfs-client", "mapreduce-client-app", "mapreduce-client-jobclient"]
MODULES += [f"yarn-server-{it}" for it in ("resourcemanager", "nodemanager", "timelineservice")]
# The ResourceManager needs this, but its POM leaves it to the distribution.
PROVIDED = "org.bouncycastle:bcpkix-jdk18on:1.82"
DISK_LIMIT = "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage"
NAMENODE_PORT, DATANODE_PORTS = 29870, (29861, 29862, 29863)


def arrange(root: Path) -> None:
    """Adds the other launchers, and moves the jars of MapReduce to where only a job's class path has them."""
    for name in ("hdfs", "yarn"):
        (root / "opt/hadoop/bin" / name).symlink_to("hadoop")
    share = root / "opt/hadoop/share/hadoop"
    (share / "mapreduce").mkdir()
    for jar in list((share / "common").glob("hadoop-mapreduce-*")):
        jar.rename(share / "mapreduce" / jar.name)
    # The jars lack the web pages of HDFS, but its servers need their directories.
    for name in ("hdfs", "datanode", "static"):
        (root / "opt/hadoop/etc/hadoop/webapps" / name).mkdir(parents=True)
    (root / "etc/shadow").write_text("root:*:::::::\nhadoop:*:::::::\n")


IMAGE = StandIn(
    f"apache/hadoop:{VERSION}",
    "hadoop",
    {"/opt/hadoop/share/hadoop/common": [*(f"org.apache.hadoop:hadoop-{it}:{VERSION}" for it in MODULES), PROVIDED]},
    {
        "User": "hadoop",
        "Entrypoint": ["dumb-init", "--", "/opt/starter.sh"],
        "WorkingDir": "/opt/hadoop",
        "Volumes": {"/data": {}},
        "Env": [
            "PATH=/opt/java/openjdk/bin:/usr/bin:/bin:/opt/hadoop/bin",
            "HADOOP_CONF_DIR=/opt/hadoop/etc/hadoop",
            "HADOOP_LOG_DIR=/var/log/hadoop",
        ],
    },
    java=17,
    user="hadoop",
    owned=("/opt/hadoop", "/var/log/hadoop"),
    packages="coreutils curl dumb-init findutils procps sudo",
    finish=arrange,
)


class WebHdfs:
    """A client of HDFS on the published ports."""

    def __init__(self, example: Example) -> None:
        self.example = example

    def send(self, method: str, port: int, target: str, body: bytes | None = None) -> bytes:
        request = urllib.request.Request(f"http://{self.example.addresses()[0]}:{port}{target}", body, method=method)
        with urllib.request.urlopen(request, timeout=15) as response:
            return response.read()

    def call(self, method: str, path: str, operation: str) -> dict:
        return json.loads(self.send(method, NAMENODE_PORT, f"/webhdfs/v1{path}?op={operation}&user.name=hadoop&noredirect=true"))

    def transfer(self, method: str, path: str, operation: str, body: bytes | None = None) -> bytes:
        """Follows the redirect to a DataNode, which the NameNode names by its reverse name."""
        location = self.call(method, path, operation)["Location"]
        match = re.fullmatch(r"http://datanode-(\d)[.\w]*:9864(/.*)", location)
        assert match, location
        return self.send(method, DATANODE_PORTS[int(match[1]) - 1], match[2], body)

    def write(self, path: str, text: str) -> None:
        self.transfer("PUT", path, "CREATE", text.encode())

    def read(self, path: str) -> str:
        return self.transfer("GET", path, "OPEN").decode()

    def names(self, directory: str) -> list[str]:
        return [it["pathSuffix"] for it in self.call("GET", directory, "LISTSTATUS")["FileStatuses"]["FileStatus"]]

    def ledger(self) -> Ledger:
        def read() -> list[int]:
            names = set(self.names("/ledger"))
            return [it for it in ledger.acknowledged if str(it) in names and self.read(f"/ledger/{it}") == f"{it}\n" * 1000]

        ledger = Ledger(lambda it: self.write(f"/ledger/{it}", f"{it}\n" * 1000), read, interval=1)
        return ledger


def run(mesolith: str, random: Random) -> None:
    job, words = compile_jar("WordCount.java", IMAGE), [f"word{random.randrange(100)}" for _ in range(10_000)]
    small = {f"MAPRED-SITE.XML_{it}": f"{FRUGAL} -Xmx200m" for it in ("yarn.app.mapreduce.am.command-opts", "mapred.child.java.opts")}
    overrides = {
        "namenode": ELSEWHERE | {"ports": [f"{NAMENODE_PORT}:9870"], "environment": {"HDFS-SITE.XML_dfs.namenode.safemode.extension": "0"}},
        "datanode": {"ports": [f"{DATANODE_PORTS[0]}-{DATANODE_PORTS[-1]}:9864"]},
        "resourcemanager": dict(ELSEWHERE),
        "nodemanager": ELSEWHERE | {"environment": {f"YARN-SITE.XML_{DISK_LIMIT}": "100"}},
        "client": {"environment": small},
    }
    with deployed(mesolith, "hadoop", IMAGE, masters=1, **overrides) as example:
        site, files = example.site, WebHdfs(example)
        files.write("/input", " ".join(words))
        shutil.copy(job, example.directory)
        example.compose("run", "-T", "-v", "./job.jar:/job.jar:ro", "client", "yarn", "jar", "/job.jar", "WordCount")
        with (ledger := files.ledger()).load():
            wait("the job's mapper", lambda: "started" in files.names("/"), site.timeout)
            site.step("the job runs")
            survive(example, ledger, "namenode", "datanode", "resourcemanager", "nodemanager", single="namenode")
            with example.measured("drain of datanode", ledger):
                example.drain(example.holders("datanode")[-1])
        files.call("PUT", "/finish", "MKDIRS")
        ledger.check(site.timeout)
        site.step(f"all {len(ledger.acknowledged)} acknowledged files are stored")
        wait("the job's result", lambda: "_SUCCESS" in files.names("/output"), site.timeout)
        counts = {word: int(count) for word, count in map(str.split, files.read("/output/part-r-00000").splitlines())}
        assert counts == Counter(words), counts
        site.step("the job has the right result")
