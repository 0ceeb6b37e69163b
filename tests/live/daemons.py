"""Starts masters and agents with arbitrary flags, for scenarios that `mesolith local` cannot set up."""

import contextlib
import ctypes
import http.client
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import SkipTest

from cluster import PR_SET_CHILD_SUBREAPER, TIMEOUT, Cluster, wait

__all__ = ["TIMEOUT", "cli", "get", "request", "require", "start", "wait", "workspace"]


def require(**packages: str) -> None:
    """Skips the scenario unless these programs are installed. The values are their Debian packages."""
    if missing := [package for program, package in packages.items() if not shutil.which(program)]:
        raise SkipTest(f"needs {', '.join(missing)}")


@contextlib.contextmanager
def workspace(mesolith: str) -> Iterator[Path]:
    """Yields a directory, and afterwards stops all descendant processes."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    cluster = Cluster(mesolith, masters=0, agents=0)
    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        yield Path(cluster.directory)


def start(directory: Path, port: int, *command: str) -> subprocess.Popen:
    """Starts a daemon that logs to PORT.log."""
    with open(directory / f"{port}.log", "ab") as log:
        flags = ["--port", str(port), "--work-dir", str(directory / str(port))]
        return subprocess.Popen([*command, *flags], cwd=directory, stdout=log, stderr=log)


def request(connection: http.client.HTTPConnection, path: str, call: dict | None = None, **headers: str) -> tuple[int, str, dict]:
    """Sends a GET, or a POST of the call, and returns status, body and headers."""
    with contextlib.closing(connection):
        connection.request("POST" if call else "GET", path, call and json.dumps(call), {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        return response.status, response.read().decode(), dict(response.getheaders())


def cli(*command: str | Path, status: int = 0, **options: Any) -> subprocess.CompletedProcess:
    """Runs a command and checks its exit status."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False, **options)
    assert result.returncode == status, result
    return result


def get(port: int, path: str, call: dict | None = None, **headers: str) -> str:
    """Returns the body of a successful request to a daemon on loopback."""
    status, body, _ = request(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT), path, call, **headers)
    if status >= 300:
        raise http.client.HTTPException(f"{path} returned {status}: {body}")
    return body
