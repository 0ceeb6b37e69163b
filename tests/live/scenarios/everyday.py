"""Everyday commands: `service update`, short task names, completion, and what remains without a network or a leader."""

import json
import os
import random
import subprocess
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import Cluster
from daemons import TIMEOUT, cli

COMMAND = "echo $A$B; exec sleep 1000"


def show(cluster: Cluster, *words: str) -> Any:
    return json.loads(cluster.cli("--json", *words).stdout)


def check_update(cluster: Cluster) -> None:
    cluster.cli("service", "run", "shop/web", "-e", "A=a", "-e", "C=c", "--label=team=x", "--health-command=true", "--", COMMAND)
    expected = show(cluster, "service", "show", "shop/web")["spec"]
    changes = ["--mem=0.25G", "-e", "B=b", "--env-rm=C"]
    cluster.cli("service", "update", "shop/web", *changes)
    [container] = expected["template"]["containers"]
    container["resources"]["mem"], container["environment"] = 256, {"A": "a", "B": "b"}
    for flags, cause in (([], "no setting"), (["--env-rm=C"], "no variable C"), (["--image=x"], "no image"), (["--mem=1x"], "size")):
        result = cluster.cli("service", "update", "shop/web", *flags, check=False)
        assert result.returncode and cause in result.stderr, result
    assert show(cluster, "service", "show", "shop/web")["spec"] == expected

    app = Path(cluster.path("app.json"))
    app.write_text(json.dumps({"id": "app", "cmd": COMMAND, "cpus": 0.1, "env": {"A": "a", "C": "c"}, "backoffSeconds": 7}))
    cluster.cli("service", "apply", app)
    cluster.cli("service", "scale", "app", "0")
    expected = show(cluster, "service", "show", "app")["definition"] | {"mem": 256, "env": {"A": "a", "B": "b"}}
    cluster.cli("service", "update", "app", *changes)
    updated = show(cluster, "service", "show", "app")
    assert (updated["hasDocument"], updated["desired"], updated["definition"]) == (True, 0, expected), updated
    assert [it["state"] for it in show(cluster, "service", "deployments", "shop")] == ["succeeded"] * 2


def check_names(cluster: Cluster) -> None:
    [[name, workload, *_]] = [it.split() for it in cluster.cli("ps", "shop").stdout.splitlines() if "running" in it]
    assert (name[:-6], workload) == ("web-", "/shop/web")
    for words in (["service", "show", "shop/web"], ["task", "list", "--service=shop/web"], ["task", "show", name]):
        assert name in cluster.cli(*words).stdout, words
    assert cluster.cli("task", "log", name).stdout == "ab\n"
    for words in (["events", "--task", name], ["replay", "why", name]):
        assert name[-6:] in cluster.cli(*words).stdout, words
    cluster.cli("job", "run", "sweep", "--count=12", "--parallelism=1", "--", "echo $MESOLITH_JOB_INDEX")
    assert [cluster.cli("task", "log", f"sweep-1.{it}").stdout for it in (1, 11)] == ["1\n", "11\n"]
    assert show(cluster, "agent", "show", "S0")["release"] in cluster.cli("version").stdout
    complete = 'source <("$0" completions bash); COMP_WORDS=(m top s) COMP_CWORD=2; _mesolith_with_names "$0" s; echo "${COMPREPLY[*]}"'
    environment = os.environ | {"MESOLITH_MASTER": ",".join(cluster.addresses())}
    cluster.wait("completions", lambda: cli("bash", "-c", complete, cluster.mesolith, env=environment).stdout == "shop/web sweep\n")


def check_without_network(cluster: Cluster) -> None:
    file = Path(cluster.path("compose.yaml"))
    file.write_text("services: {web: {image: plain}}")
    result = cluster.cli("compose", "-f", file, "-p", "site", "up", "-d", check=False)
    assert result.returncode == 1 and "no host can join" in result.stderr and "--no-cluster-network" in result.stderr, result


def check_without_leader(cluster: Cluster) -> None:
    leader = cluster.wait_leader()
    cluster.wait_equal()
    survivor, other = (it for it in cluster.masters if it != leader)
    cluster.kill(other)
    cluster.kill(leader)
    prefix = [cluster.mesolith, "--master", cluster.masters[survivor]["address"]]
    commands = [subprocess.Popen([*prefix, *it], stdout=subprocess.PIPE, text=True) for it in (["status"], ["service", "list"])]
    status, listing = (it.communicate(timeout=TIMEOUT)[0] for it in commands)
    assert status.count("UNREACHABLE") == 2 and "/shop/web" in status and "/shop/web" in listing, (status, listing)
    assert [it.returncode for it in commands] == [1, 1]


def run(mesolith: str, rng: random.Random) -> None:
    with mock.patch.dict(os.environ, MESOLITH_NO_CLUSTER_NETWORK="true"), Cluster(mesolith, masters=3, agents=1) as cluster:
        check_update(cluster)
        check_names(cluster)
        check_without_network(cluster)
        check_without_leader(cluster)
