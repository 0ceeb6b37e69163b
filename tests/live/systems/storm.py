"""A topology on the manual's Storm has the right result for every acknowledged tuple while all daemons are replaced."""

import shutil
from pathlib import Path
from random import Random

from . import feed
from .example import deployed
from .images import FRUGAL, StandIn
from .jobs import compile_jar, survive

VERSION, ZOOKEEPER_VERSION = "2.8.3", "3.9.6"


def link_worker_libraries(root: Path) -> None:
    (root / "apache-storm/lib-worker").symlink_to("lib")


IMAGE = StandIn(
    f"storm:{VERSION}",
    "storm",
    {"/apache-storm/lib": [f"org.apache.storm:storm-server:{VERSION}"]},
    {
        "WorkingDir": "/apache-storm",
        "Env": ["PATH=/opt/java/openjdk/bin:/usr/bin:/bin:/apache-storm/bin", "STORM_CONF_DIR=/conf", f"JAVA_TOOL_OPTIONS={FRUGAL}"],
    },
    java=17,
    user="storm",
    owned=("/conf", "/data", "/logs", "/apache-storm"),
    packages="procps",
    finish=link_worker_libraries,
)
# The server needs these, but its POM leaves them to the distribution.
PROVIDED = ["io.dropwizard.metrics:metrics-core:4.2.37", "org.xerial.snappy:snappy-java:1.1.10.5", "org.slf4j:slf4j-simple:2.0.17"]
ZOOKEEPER = StandIn(
    f"zookeeper:{ZOOKEEPER_VERSION}",
    "zookeeper",
    {"/opt/zookeeper": [f"org.apache.zookeeper:zookeeper:{ZOOKEEPER_VERSION}", *PROVIDED]},
    {
        "Entrypoint": ["/docker-entrypoint.sh"],
        "Cmd": ["zkServer.sh", "start-foreground"],
        "Volumes": {it: {} for it in ("/data", "/datalog", "/logs")},
    },
    java=17,
    user="zookeeper",
    owned=("/conf", "/data", "/datalog", "/logs"),
    packages="gosu",
)


def run(mesolith: str, _: Random) -> None:
    topology = compile_jar("Squares.java", IMAGE)
    with deployed(mesolith, "storm", IMAGE, ZOOKEEPER, masters=1) as example:
        shutil.copy(topology, example.directory)
        with feed.feeding(lambda number: number * number, interval=0.2) as ledger:
            example.compose("run", "-T", "-v", "./job.jar:/job.jar:ro", "client", "storm", "jar", "/job.jar", "Squares", feed.URL)
            survive(example, ledger, "zookeeper", "nimbus", "supervisor")
        ledger.check(example.site.timeout)
        example.site.step(f"all {len(ledger.acknowledged)} acknowledged tuples have the right result")
