"""The manual's OpenSearch loses no acknowledged document of an index with the default number of replicas."""

import itertools
import json
import subprocess
import urllib.request
from pathlib import Path
from random import Random

from .example import Example, deployed
from .images import StandIn
from .ledger import Ledger

VERSION, PORT, HOME = "3.9.0", 29200, "/usr/share/opensearch"
# The server needs more than its POM requires.
LIBRARIES = [f"org.opensearch:{it}:{VERSION}" for it in ("opensearch", "opensearch-agent-bootstrap", "opensearch-plugin-classloader")]
LIBRARIES += ["org.apache.logging.log4j:log4j-core:2.25.5"]


def finish(root: Path) -> None:
    home = root / HOME[1:]
    subprocess.run(["cc", "-shared", "-fPIC", "-o", "open_files.so", "open_files.c"], cwd=home, check=True)
    # OpenSearch rejects a module with classes that the server has too, or that occur in the jars of several platforms.
    for jar in (home / "modules/transport-netty4").glob("*.jar"):
        if (home / "lib" / jar.name).exists() or "native-quic" in jar.name:
            jar.unlink()


IMAGE = StandIn(
    f"opensearchproject/opensearch:{VERSION}",
    "opensearch",
    {f"{HOME}/lib": LIBRARIES, f"{HOME}/modules/transport-netty4": [f"org.opensearch.plugin:transport-netty4-client:{VERSION}"]},
    {
        "User": "1000",
        "WorkingDir": HOME,
        "Entrypoint": ["./opensearch-docker-entrypoint.sh"],
        "Cmd": ["opensearch"],
        "Env": [f"PATH=/usr/bin:/bin:{HOME}/jdk/bin:{HOME}/bin"],
    },
    java_home=f"{HOME}/jdk",
    user="opensearch",
    owned=tuple(f"{HOME}/{it}" for it in ("config", "data", "logs", "plugins")),
    packages="curl",
    finish=finish,
)


class Client:
    """Sends each request through the published port of the next host."""

    def __init__(self, example: Example) -> None:
        self.example, self.requests = example, itertools.count()

    def request(self, method: str, path: str, body: dict | None = None, seconds: float = 30) -> dict:
        addresses = self.example.addresses()
        url = f"http://{addresses[next(self.requests) % len(addresses)]}:{PORT}/ledger{path}"
        request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=seconds) as response:
            return json.load(response)

    def write(self, number: int) -> None:
        self.request("PUT", f"/_doc/{number}", {"number": number}, seconds=3)

    def read(self) -> list[int]:
        self.request("POST", "/_refresh")
        found = self.request("GET", "/_search?size=100000&_source=false&allow_partial_search_results=false")
        return [int(it["_id"]) for it in found["hits"]["hits"]]


def run(mesolith: str, _: Random) -> None:
    own = {"environment": {"OPENSEARCH_JAVA_OPTS": "-Xms256m -Xmx256m"}, "ports": [f"{PORT}:9200"]}
    # The hosts share a disk, whose free space the test does not control.
    own["environment"]["cluster.routing.allocation.disk.threshold_enabled"] = "false"
    with deployed(mesolith, "opensearch", IMAGE, masters=1, opensearch=own) as example:
        client = Client(example)
        client.request("PUT", "", {"settings": {"number_of_shards": 3, "max_result_window": 100000}})
        example.survive("opensearch", Ledger(client.write, client.read))
