"""Frameworks authenticate with the principal and secret of pymesos, and are authorized by the ACLs."""

import json
import os
import tempfile
import urllib.error
import urllib.request

from client import Client
from cluster import Cluster

CREDENTIALS = {"credentials": [{"principal": "live", "secret": "s1"}, {"principal": "guest", "secret": "s2"}]}
ACLS = {"run_tasks": [{"principals": {"values": ["guest"]}, "users": {"type": "NONE"}}]}


def run(mesolith, rng):
    with tempfile.NamedTemporaryFile("w") as credentials:
        json.dump(CREDENTIALS, credentials)
        credentials.flush()
        run_with_authentication(mesolith, credentials.name)


def run_with_authentication(mesolith, credentials):
    flags = {"CREDENTIALS": credentials, "ACLS": json.dumps(ACLS), "AUTHENTICATE_HTTP_FRAMEWORKS": "true"}
    names = {f"MESOLITH_{name}": value for name, value in flags.items()}
    os.environ.update(names)
    try:
        with Cluster(mesolith, masters=1, agents=1) as cluster:
            address = cluster.addresses()[0]
            assert anonymous_status(address) == 401
            with Client([address], secret="s1") as client:
                client.run("allowed", "true")
                client.wait("the end of a task", lambda: client.tasks["allowed"].ended)
                assert client.tasks["allowed"].state == "TASK_FINISHED"
            with Client([address], principal="guest", secret="s2") as guest:
                guest.run("forbidden", "true")
                guest.wait("the end of a task", lambda: guest.tasks["forbidden"].ended)
                state, _, reason = guest.tasks["forbidden"].updates[-1]
                assert (state, reason) == ("TASK_ERROR", "REASON_TASK_UNAUTHORIZED")
    finally:
        for name in names:
            del os.environ[name]


def anonymous_status(address):
    """Returns the status of a call without credentials."""
    headers = {"content-type": "application/json"}
    request = urllib.request.Request(f"http://{address}/api/v1/scheduler", b"{}", headers)
    try:
        return urllib.request.urlopen(request).status
    except urllib.error.HTTPError as error:
        return error.code
