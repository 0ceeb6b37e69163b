"""Singularity: a health-checked service, scaling, a second deploy and sandbox access, over the v1 API without libmesos."""

import json
from pathlib import Path

from rest import get, request
from testbed import Testbed

PORT = 17099
API = f"http://127.0.0.1:{PORT}/singularity/api"


def run(testbed: Testbed, location: Path) -> None:
    connector = {"type": "http", "bindHost": "127.0.0.1", "port": PORT}
    settings = {
        "server": {"type": "simple", "applicationContextPath": "/singularity", "connector": connector},
        "hostname": "localhost",
        "mesos": {
            "master": ",".join(testbed.cluster.addresses()),
            "frameworkName": "Singularity",
            "frameworkId": "Singularity",
            "frameworkFailoverTimeout": 3600,
        },
        "zookeeper": {"quorum": testbed.zookeeper.address, "zkNamespace": "singularity"},
        "ui": {"baseUrl": f"http://127.0.0.1:{PORT}/singularity"},
    }
    testbed.start_scheduler(["java", "-Xmx1g", "-jar", location, "server", testbed.write("singularity.yaml", json.dumps(settings))])
    testbed.wait("the API responds", lambda: get(f"{API}/requests") == [])
    request("POST", f"{API}/requests", {"id": "web", "requestType": "SERVICE", "instances": 1, "agentPlacement": "GREEDY"})
    deploy(testbed, release=1)
    check_service(testbed, release=1, instances=1)

    for instances, _ in enumerate(testbed.faults(), start=2):
        request("PUT", f"{API}/requests/request/web/scale", {"instances": instances})
        check_service(testbed, release=1, instances=instances)

    deploy(testbed, release=2)
    check_service(testbed, release=2, instances=3)
    task = min(testbed.running_tasks())
    assert get(f"{API}/tasks/task/{task}/statistics")["memLimitBytes"] >= 64 << 20
    testbed.wait("Singularity reads the sandbox", lambda: get(f"{API}/sandbox/{task}/read?path=release&offset=0&length=9")["data"] == "2\n")
    request("DELETE", f"{API}/requests/request/web", {})
    testbed.wait_for_tasks(0)


def deploy(testbed: Testbed, release: int) -> None:
    definition = {
        "requestId": "web",
        "id": str(release),
        "command": f"echo {release} > release && exec python3 -m http.server --bind 127.0.0.1 $PORT0",
        "resources": {"cpus": 0.1, "memoryMb": 64, "numPorts": 1},
        "healthcheck": {"uri": "/release"},
    }
    request("POST", f"{API}/deploys", {"deploy": definition})
    result = testbed.wait(f"deploy {release} ends", lambda: get(f"{API}/history/request/web/deploy/{release}").get("deployResult"))
    assert result["deployState"] == "SUCCEEDED", result


def check_service(testbed: Testbed, release: int, instances: int) -> None:
    def releases() -> list[int]:
        ports = [task["resources"]["ports"].strip("[]").split("-")[0] for task in testbed.framework()["tasks"]]
        return [get(f"http://127.0.0.1:{port}/release") for port in ports]

    testbed.wait(f"instances that serve release {release}: {instances}", lambda: releases() == [release] * instances)
