"""Restored masters create no empty volume until the operator confirms the restore, so a late host keeps its service's data."""

import json
from pathlib import Path
from random import Random

from cluster import wait
from conditions import ConditionedCluster
from stateful import Workload

from .restore import register_again


def apply(cluster: ConditionedCluster, name: str, has_volume: bool) -> None:
    definition = {"id": name, "cmd": "sleep 1000", "cpus": 0.1, "mem": 32}
    if has_volume:
        definition["container"] = {"volumes": [{"containerPath": "data", "persistent": {"size": 10}}]}
    file = Path(cluster.path(f"{name}.json"))
    file.write_text(json.dumps(definition))
    cluster.cli("service", "apply", str(file), "--detach")


def run(mesolith: str, rng: Random) -> None:
    with ConditionedCluster(mesolith, masters=1, agents=2) as cluster, Workload(cluster, rng) as work:

        def read(route: str) -> dict:
            return json.loads(cluster.request("master-1", f"/api/workloads/{route}")[1])

        def volumes() -> list[str]:
            return [volume["persistenceId"] for volume in read("volumes")["volumes"]]

        def wait_serving(name: str) -> None:
            wait(f"{name} to serve", lambda: read(f"services/{name}")["serving"] == 1)

        def wait_held(name: str) -> None:
            wait(f"{name} to name the remedy", lambda: "backup confirm-restore" in json.dumps(read(f"services/{name}")))

        spare, former = work.agent_id("agent-1"), work.agent_id("agent-2")
        backup = cluster.backup()
        cluster.cli("agent", "deactivate", spare)
        register_again(work, "agent-2")
        apply(cluster, "db", has_volume=True)
        wait_serving("db")
        original = volumes()

        cluster.kill("agent-2")
        cluster.restore(backup)
        cluster.cli("agent", "gone", former)
        apply(cluster, "db", has_volume=True)
        apply(cluster, "web", has_volume=False)
        wait_serving("web")
        wait_held("db")
        assert volumes() == []
        cluster.start("agent-2")
        wait_serving("db")
        assert volumes() == original

        apply(cluster, "new", has_volume=True)
        wait_held("new")
        for _ in range(2):
            cluster.cli("backup", "confirm-restore")
        wait_serving("new")
