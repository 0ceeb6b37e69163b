"""Registers Spark with a managed cluster."""

import json
import os

from managed import GATEWAY, Hosts

from jvm import JVM_OPTIONS, library, pyspark_runtime


def driver_environment(hosts: Hosts, mesolith: str) -> dict[str, str]:
    """Creates the framework's credential, and returns the variables of a PySpark driver that uses one core."""
    credential = json.loads(hosts.cli("framework", "create", "spark", "--user", "root"))
    settings = {f"mesos.{key}": value for key, value in credential.items()}
    settings |= {"mesos.role": "spark", "cores.max": 1, "ui.enabled": "false"}
    settings |= {"driver.host": GATEWAY, "executorEnv.SPARK_LOCAL_IP": "0.0.0.0"}
    names = hosts.directory / "hosts"
    names.write_text("".join(f"{host.ip} {host.name}\n" for host in hosts) + f"127.0.0.1 localhost {os.uname().nodename}\n")
    java = " ".join([*JVM_OPTIONS, f"-Djdk.net.hosts.file={names}"])
    settings |= {f"{side}.extraJavaOptions": java for side in ("driver", "executor")}
    return os.environ | {
        "MESOS_NATIVE_JAVA_LIBRARY": library(mesolith),
        "LIBPROCESS_SSL_ENABLED": "1",
        "LIBPROCESS_SSL_CA_FILE": str(hosts.masters()[0].work_dir / "node/ca.pem"),
        **pyspark_runtime.variables(settings),
        "SPARK_LOCAL_IP": GATEWAY,
    }
