"""Checks the Prometheus endpoint and the alert rules with promtool, and the request log."""

import json
import random
import re
import shutil
from pathlib import Path
from unittest import SkipTest

from client import Client
from cluster import Cluster
from daemons import cli, get

ALERTS = Path(__file__).parents[3] / "cli/package/alerts.yml"


def run(mesolith: str, rng: random.Random) -> None:
    if not shutil.which("promtool"):
        raise SkipTest("promtool is not installed")
    with Cluster(mesolith, masters=1, agents=1) as cluster, Client(cluster.addresses(), name='a "b"\n', role="eng/webApp") as client:
        cli(mesolith, "role", "set", "eng", "--limit=mem:512", "--master", cluster.addresses()[0])
        cli(mesolith, "service", "run", "idle", "--instances=0", "--master", cluster.addresses()[0], "--", "sleep", "1000")
        cli(mesolith, "job", "run", "yearly", "--schedule=@yearly", "--master", cluster.addresses()[0], "--", "true")
        client.run("fails", "false")
        client.wait_state("fails", "TASK_FAILED", 90)
        text = ""
        for member in (cluster.member("master-1"), cluster.member("agent-1")):
            port = int(member["address"].split(":")[1])
            get(port, "/state/x?token=hidden", **{"User-Agent": "probe/1", "X-Forwarded-For": "192.0.2.1"})
            [line] = [line for line in Path(member["log"]).read_text().splitlines() if "probe/1" in line]
            assert all(part in line for part in ('"/state/x"', "status=200", "client=127.0.0.1", "192.0.2.1")) and "hidden" not in line
            scraped = get(port, "/metrics/prometheus")
            cli("promtool", "check", "metrics", input=scraped)
            text += scraped
        samples = dict(line.removeprefix("mesolith_").rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
        framework = rf'framework="a \"b\"\n",framework_id="{client.driver.framework_id}"'
        expected = {
            f'framework_suppressed{{{framework},role="eng/webApp"}}': 0,
            'master_tasks_terminated_total{state="failed"}': 1,
            'agent_tasks_terminated_total{state="failed"}': 1,
            'role_quota{role="eng",resource="mem",kind="limit"}': 512 << 20,
            'http_request_duration_seconds_count{handler="/state",code="200"}': 1,
        }
        assert {name: float(samples[name]) for name in expected} == expected
        assert float(samples['journal_commit_duration_seconds_bucket{le="+Inf"}']) > 0
        missing = set(re.findall(r"mesolith_(\w+)", ALERTS.read_text())) - {name.split("{")[0] for name in samples}
        # These series exist only during a problem. The scenarios agent-health and problems check them.
        # Those of the ingress exist only with a route. The ingress-local scenario checks them.
        assert {it for it in missing if not it.startswith("ingress_")} == {"master_agent_unhealthy", "conditions_active"}, missing
        check_alerts(Path(cluster.directory))


def check_alerts(directory: Path) -> None:
    """No alert fires until the leader is lost, or requests fail."""
    series = [{"series": 'mesolith_master_elected{job="c"}', "values": "1 1 1 0 0 0"}]
    firing = {"labels": '{alertname="MesolithNoLeader"}', "value": 1}
    expression = 'count by (alertname) (ALERTS{alertstate="firing"})'
    checks = [{"expr": expression, "eval_time": time, "exp_samples": alerts} for time, alerts in (("2m", []), ("5m", [firing]))]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    failing = {"labels": '{alertname="MesolithRequestsFailing"}', "value": 1}
    series = [
        {"series": 'mesolith_master_elected{job="c"}', "values": "1x5"},
        {"series": 'mesolith_ingress_requests_failing{job="c",service="web"}', "values": "0 0 1 1 1 1"},
    ]
    requests = test | {"input_series": series, "promql_expr_test": [checks[0], checks[1] | {"exp_samples": [failing]}]}
    (directory / "test.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [test, requests]}))
    cli("promtool", "test", "rules", directory / "test.yml")
