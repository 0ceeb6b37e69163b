"""Runs every query of the Grafana dashboard against Prometheus while it scrapes a live cluster."""

import json
import math
import random
import re
import shutil
import subprocess
from pathlib import Path
from string import Template
from unittest import SkipTest
from urllib.parse import urlencode

from builtin import User, http, user_of
from client import Client
from cluster import Cluster, free_ports
from daemons import get, wait

DASHBOARD = Path(__file__).parents[3] / "cli/package/dashboard.json"
# The values that the workload determines, by panel and legend. Followers must not add to them.
EXPECTED = {
    "Leaders": {"": 1},
    "Masters down": {"": 0},
    "Active agents": {"": 1},
    "Unreachable agents": {"": 0},
    "Unhealthy agents": {"": 0},
    "Running tasks": {"": 2},
    "Degraded services": {"": 1},
    "Failing jobs": {"": 1},
    "Service instances": {"desired": 3, "healthy": 2, "waiting": 1},
    "Missing instances by service": {"web": 0, "huge": 1},
    "Consecutive failures by job": {"works": 0, "fails": 1},
    "Quota consumption": {"eng mem": 0},
}


def run(mesolith: str, rng: random.Random) -> None:
    if not shutil.which("prometheus"):
        raise SkipTest("prometheus is not installed")
    dashboard = json.loads(DASHBOARD.read_text())
    panels = [panel for panel in dashboard["panels"] if panel["type"] != "row"]
    assert len({panel["id"] for panel in dashboard["panels"]}) == len(dashboard["panels"])
    assert set(EXPECTED) <= {panel["title"] for panel in panels}
    with user_of(mesolith, 3, 1) as user, Client(user.cluster.addresses()):
        port = start_prometheus(user.cluster)
        user.run("role", "set", "eng", "--limit=mem:512")
        service = {"cmd": "sleep 1000", "cpus": 0.1, "mem": 32}
        user.apply([service | {"id": "web", "instances": 2}, service | {"id": "huge", "cpus": 10000}], "--detach")
        user.run("job", "run", "works", "--", "true")
        user.run("job", "run", "fails", "--retries=0", "--", "false", status=1)
        variables = resolve_variables(port, dashboard)
        for panel in panels:
            check_panel(user, port, panel, variables)


def start_prometheus(cluster: Cluster) -> int:
    directory, port = Path(cluster.directory), free_ports(1)
    targets = [member["address"] for member in (cluster.masters | cluster.agents).values()]
    job = {"job_name": "live", "metrics_path": "/metrics/prometheus", "scrape_interval": "2s", "static_configs": [{"targets": targets}]}
    (directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus", f"--web.listen-address=127.0.0.1:{port}"]
    with open(directory / "prometheus.log", "wb") as log:
        cluster.started.append(subprocess.Popen(["prometheus", *flags], cwd=directory, stderr=log))
    wait("Prometheus", lambda: get(port, "/-/ready"))
    return port


def api(port: int, path: str, parameters: dict[str, str]) -> list | dict:
    status, body = http(f"127.0.0.1:{port}/api/v1/{path}?{urlencode(parameters)}")
    assert status == 200, (parameters, body)
    return json.loads(body)["data"]


def resolve_variables(port: int, dashboard: dict) -> dict[str, str]:
    """Selects every value of each variable, as Grafana interpolates a selection of several values."""
    variables = {"__rate_interval": "10m"}
    counts = {"job": 1, "agent": 1, "service": 2, "name": 2}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            name = variable["name"]
            selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", Template(variable["query"]).substitute(variables)).groups()

            def values(selector=selector, label=label, count=counts[name]) -> list[str] | None:
                found = api(port, f"label/{label}/values", {"match[]": selector})
                return found if len(found) == count else None

            variables[name] = "|".join(wait(f"the values of ${name}", values))
    return variables


def evaluate(port: int, target: dict, variables: dict[str, str]) -> dict[str, float]:
    """Returns a query's values by legend, without NaN, which Grafana does not draw."""
    result = api(port, "query", {"query": Template(target["expr"]).substitute(variables)})["result"]
    values = {}
    for series in result:
        legend = re.sub(r"\{\{(\w+)\}\}", lambda it, labels=series["metric"]: labels.get(it[1], ""), target.get("legendFormat", ""))
        assert legend not in values and (legend or "legendFormat" not in target), (target, result)
        values[legend] = float(series["value"][1])
    return {legend: value for legend, value in values.items() if math.isfinite(value)}


def check_panel(user: User, port: int, panel: dict, variables: dict[str, str]) -> None:
    results = []

    def has_data() -> bool:
        results[:] = [evaluate(port, target, variables) for target in panel["targets"]]
        values = {legend: value for result in results for legend, value in result.items()}
        if all(results) and values == EXPECTED.get(panel["title"], values):
            return True
        # A quantile needs a commit or an allocation cycle between two scrapes.
        user.run("role", "set", "other", f"--weight={random.randint(1, 1000)}")
        return False

    try:
        wait(f"the panel {panel['title']!r}", has_data)
    except AssertionError as error:
        raise AssertionError(f"{panel['title']}: {results}") from error
