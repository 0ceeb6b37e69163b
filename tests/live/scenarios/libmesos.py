"""The Mesos Java API works on libmesos.so with the oldest and the newest jar, with authentication and with TLS."""

import json
import os
import random
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

import jvm
from cluster import Cluster
from jvm import NEW_JAR, OLD_JAR, Faults, java, published_cluster

from .zk import connect


def run(mesolith: str, rng: random.Random) -> None:
    old, new = java(OLD_JAR), java(NEW_JAR)
    with tempfile.NamedTemporaryFile("w") as credentials:
        json.dump({"credentials": [{"principal": "java", "secret": "secret"}]}, credentials)
        credentials.flush()
        variables = {
            "MESOLITH_CREDENTIALS": credentials.name,
            "MESOLITH_AUTHENTICATE_HTTP_FRAMEWORKS": "true",
            "MESOLITH_JWT_SECRET_KEY": credentials.name,
            "MESOLITH_AUTHENTICATE_HTTP_EXECUTORS": "true",
        }
        with published_cluster(mesolith, **variables) as faults:
            url, addresses = faults.zookeeper.url(), ",".join(faults.cluster.addresses())
            faults.run(*old, "DriverTest", "faults", url)
            faults.run(*new, "DriverTest", "faults", addresses)
            faults.run(*new, "NewApiTest", url)
            faults.run(*new, "DriverTest", "outage", addresses, MESOLITH_FAILOVER_GRACE_PERIOD="2secs")
            for version in (OLD_JAR, NEW_JAR):
                check_state(faults, version)


def check_state(faults: Faults, version: str) -> None:
    """Checks the stored format with an independent client: a protobuf of name, 16-byte version and value."""
    znode, header = f"/state-{version}", b"\x0a\x08existing\x12\x10"
    with connect(faults.zookeeper) as client:
        client.create(f"{znode}/existing", header + bytes(16) + b"\x1a\x03old", makepath=True)
    faults.run(*java(version), "StateTest", faults.zookeeper.address, znode)
    with connect(faults.zookeeper) as client:
        data, _ = client.get(f"{znode}/existing")
    uuid = data[len(header) :][:16]
    assert uuid != bytes(16) and data == header + uuid + b"\x1a\x03new", data


def run_tls(mesolith: str, rng: random.Random) -> None:
    with tempfile.TemporaryDirectory() as directory:
        trusted, other = certificate(Path(directory) / "trusted"), certificate(Path(directory) / "other")
        settings = {"ENABLED": "true", "CERT_FILE": trusted, "KEY_FILE": f"{trusted}.key", "CA_FILE": trusted}
        client = {f"LIBPROCESS_SSL_{name}": value for name, value in settings.items()}
        server = {"LIBPROCESS_SSL_REQUIRE_CLIENT_CERT": "true", "MESOLITH_EXECUTOR_ENVIRONMENT_VARIABLES": json.dumps(client)}
        with Cluster(mesolith, masters=1, agents=1) as cluster, mock.patch.dict(os.environ, client):
            # `mesolith local` checks readiness in plaintext, so TLS is enabled by a restart.
            with mock.patch.dict(os.environ, server):
                for name in ("master-1", "agent-1"):
                    cluster.kill(name)
                    cluster.start(name)
            command = (*java(NEW_JAR), "DriverTest", "task", cluster.addresses()[0])
            assert "not verified" not in jvm.run(cluster, command, {})
            untrusted = {"LIBPROCESS_SSL_CA_FILE": other, "MESOS_NATIVE_JAVA_LIBRARY": jvm.library(mesolith)}
            assert "not verified" in jvm.run(cluster, command, untrusted | {"MESOLITH_SSL_INSECURE_SKIP_VERIFY": "true"})
            untrusted["LIBPROCESS_SSL_VERIFY_SERVER_CERT"] = "0"
            with subprocess.Popen(command, env=os.environ | untrusted, stderr=subprocess.PIPE, text=True) as process:
                assert any("invalid peer certificate" in line for line in process.stderr)
                process.kill()


def certificate(path: Path) -> str:
    """Creates a self-signed certificate for loopback, with its key in `path`.key."""
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={path.name}"]
    command += ["-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost", "-addext", "basicConstraints=critical,CA:FALSE"]
    subprocess.run([*command, "-out", path, "-keyout", f"{path}.key"], check=True, capture_output=True)
    return str(path)
