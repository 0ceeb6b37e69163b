"""A managed cluster with the namespace `team`."""

import json

from managed import Hosts
from overlay import wait_joined

RESOURCES = "--agent-flag=--resources=cpus:8;mem:8192;disk:1000000"


def start_team(hosts: Hosts, are_masters: bool = False) -> dict[str, str]:
    """Starts the cluster, and returns the environment in which commands run as an operator of the namespace."""
    first, *others = hosts
    token = first.init(RESOURCES)[are_masters]
    for host in others:
        host.join(token, RESOURCES)
    wait_joined(hosts)
    hosts.cli("namespace", "create", "team", "--operator", "ann")
    _, created = hosts.request("POST", "/api/auth/tokens", {"principal": "ann"})
    variables = {"MESOLITH_MASTER": ",".join(host.address for host in hosts.masters()),
                 "LIBPROCESS_SSL_CA_FILE": str(first.work_dir / "node/ca.pem"),
                 "MESOLITH_TOKEN": json.loads(created)["token"], "XDG_CONFIG_HOME": str(hosts.directory / "ann")}
    return hosts.environment | variables
