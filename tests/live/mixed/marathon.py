"""Runs Marathon under a supervisor, because it exits at every leader change with Apache's library."""

import json
import os
import subprocess
import threading
from http.client import HTTPException
from pathlib import Path
from typing import Any, Self

from builtin import http
from cluster import free_ports
from daemons import wait

from mixed.site import Site

ROLE = "marathon"


class Marathon:
    """A context manager. Marathon logs to marathon.log."""

    def __init__(self, site: Site, home: Path) -> None:
        self.log = site.directory / "marathon.log"
        port = free_ports(20) + 10
        self.address = f"127.0.0.1:{port}"
        java = Path(os.environ["JAVA_HOME"], "bin/java") if "JAVA_HOME" in os.environ else "java"
        self.command = [java, "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{home}/lib/*", "mesosphere.marathon.Main"]
        self.command += ["--master", site.zk, "--zk", f"{site.zk}-marathon"]
        self.command += ["--zk_session_timeout", "6000", "--zk_connection_timeout", "6000"]
        self.command += ["--hostname", "127.0.0.1", "--http_address", "127.0.0.1", "--http_port", str(port)]
        self.command += ["--mesos_role", ROLE, "--mesos_authentication_principal", "marathon", "--min_revive_offers_interval", "1000"]
        self.stopping = threading.Event()
        self.supervisor = threading.Thread(target=self.supervise, daemon=True)

    def __enter__(self) -> Self:
        self.supervisor.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def supervise(self) -> None:
        # Marathon reads every MARATHON_ variable as a flag.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MARATHON_")}
        environment["LIBPROCESS_IP"] = "127.0.0.1"
        with open(self.log, "ab") as log:
            while not self.stopping.is_set():
                with subprocess.Popen(self.command, cwd=self.log.parent, env=environment, stdout=log, stderr=log) as process:
                    while not self.stopping.wait(0.5) and process.poll() is None:
                        pass
                    process.terminate()

    def stop(self) -> None:
        self.stopping.set()
        self.supervisor.join()

    def request(self, method: str, path: str, body: object = None) -> Any:
        status, text = http(f"{self.address}/v2/{path}", method, body, **{"Content-Type": "application/json"})
        if status >= 300:
            raise HTTPException(f"{method} {path} returned {status}: {text}")
        return json.loads(text or "null")

    def deploy(self, method: str, path: str, body: object = None) -> None:
        self.request(method, path, body)
        wait(f"the deployment of {path}", lambda: self.request("GET", "deployments") == [])
