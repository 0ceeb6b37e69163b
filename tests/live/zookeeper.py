"""A standalone server from Debian's `zookeeper` package, on a free loopback port."""

import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Self

CLASSPATH = "/usr/share/java/zookeeper.jar"
START_SECONDS = 120


class ZooKeeper:
    """A context manager. `address` is host:port; `url()` is the value for --zk or MESOLITH_ZK.

    Enter it before the `Cluster`, which kills every descendant process when it stops.
    """

    def __enter__(self) -> Self:
        assert Path(CLASSPATH).exists(), "ZooKeeper is missing: apt-get install zookeeper"
        self.directory = Path(tempfile.mkdtemp(prefix="mesolith-zookeeper-"))
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        self.address = f"127.0.0.1:{self.port}"
        settings = {
            "dataDir": self.directory,
            "clientPort": self.port,
            "clientPortAddress": "127.0.0.1",
            "maxClientCnxns": 0,
            "maxSessionTimeout": 600_000,
            "forceSync": "no",
            "preAllocSize": 1024,
            "admin.enableServer": "false",
        }
        (self.directory / "zoo.cfg").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.directory)

    def url(self, path: str = "/mesos", login: str = "") -> str:
        return f"zk://{login}{'@' if login else ''}{self.address}{path}"

    def start(self) -> None:
        """Starts the server on its existing data, and waits until it serves."""
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", CLASSPATH]
        command += ["org.apache.zookeeper.server.ZooKeeperServerMain", str(self.directory / "zoo.cfg")]
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        deadline = time.monotonic() + START_SECONDS
        while not self.is_serving():
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise RuntimeError(f"ZooKeeper did not start:\n{(self.directory / 'log').read_text()}")
            time.sleep(0.1)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def is_serving(self) -> bool:
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=2) as connection:
                connection.sendall(b"srvr")
                return b"Mode: standalone" in connection.makefile("rb").read()
        except OSError:
            return False
