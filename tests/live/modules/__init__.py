"""Helpers for the module scenarios."""

import contextlib
import http.client
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import descendants
from daemons import request
from jvm import python_package

EXAMPLES = Path(__file__).parents[3] / "docs" / "examples" / "modules"
PROBE = Path(__file__).with_name("probe.py")


@contextlib.contextmanager
def environment(**flags: str) -> Iterator[None]:
    """Lets child processes run Python modules, and passes flags to all daemons."""
    variables = {f"MESOLITH_{name.upper()}": value for name, value in flags.items()}
    variables["PYTHONPATH"] = ":".join(str(python_package(it)) for it in ("grpcio==1.86.1", "protobuf==7.37.1"))
    variables["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    with mock.patch.dict(os.environ, variables):
        yield


def status(address: str, path: str, **headers: str) -> int:
    return request(http.client.HTTPConnection(address, timeout=60), path, **headers)[0]


def get(address: str, path: str, **headers: str) -> Any:
    code, body, _ = request(http.client.HTTPConnection(address, timeout=60), path, **headers)
    if code != 200:
        raise http.client.HTTPException(f"{path}: {code} {body}")
    return json.loads(body)


def module_pid(daemon: int, name: str) -> int | None:
    for pid in descendants(daemon):
        with contextlib.suppress(OSError):
            if f"MESOLITH_MODULE_NAME={name}\0".encode() in Path(f"/proc/{pid}/environ").read_bytes():
                return pid
    return None
