"""Marathon: health checks, scaling, a rolling update, a pod, Docker apps and a persistent volume."""

from pathlib import Path
from typing import Any

from image import MARKER, save_image
from rest import get, request
from testbed import Testbed, classpath

PORT = 18080
API = f"http://127.0.0.1:{PORT}/v2"
SMALL = {"cpus": 0.1, "mem": 64}
SERVE = "exec python3 -m http.server --bind 127.0.0.1"
CHECK = {"gracePeriodSeconds": 300, "intervalSeconds": 3, "timeoutSeconds": 2, "delaySeconds": 1, "maxConsecutiveFailures": 5}

WEB = SMALL | {
    "id": "/web",
    "instances": 2,
    "cmd": f'echo $RELEASE > release && echo \\"$PWD\\" > sandbox && {SERVE} $PORT0',
    "env": {"RELEASE": "1"},
    "healthChecks": [CHECK | {"protocol": "MESOS_HTTP", "portIndex": 0, "path": "/release"}],
    "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0.5},
}
# Counts its launches in the persistent volume.
STORE = SMALL | {
    "id": "/store",
    "cmd": f"echo launch >> data/log && wc -l < data/log > launches && {SERVE} $PORT0",
    "container": {"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 16}}]},
    "healthChecks": [CHECK | {"protocol": "COMMAND", "command": {"value": "test -s data/log"}}],
}
DOCKER = SMALL | {
    "id": "/docker",
    "cmd": f"test -e {MARKER} && exec sleep 3600",
    "container": {"type": "DOCKER", "docker": {"image": "minimal"}},
    "healthChecks": [CHECK | {"protocol": "COMMAND", "command": {"value": f"test -e {MARKER}"}}],
}
# Serves its user ID on port 80 of the default bridge.
BRIDGED = SMALL | {
    "id": "/bridged",
    "cmd": "cd /www && busybox id -u > user && exec busybox httpd -f -p 80",
    "networks": [{"mode": "container/bridge"}],
    "container": {
        "type": "DOCKER",
        "docker": {"image": "minimal", "parameters": [{"key": "user", "value": "1234"}, {"key": "tmpfs", "value": "/www"}]},
        "portMappings": [{"containerPort": 80, "hostPort": 0}],
    },
    "healthChecks": [CHECK | {"protocol": "MESOS_HTTP", "portIndex": 0, "path": "/user"}],
}
# One container serves a file that the other writes to a shared volume.
SHARED = [{"name": "shared", "mountPath": "shared"}]
POD = {
    "id": "/pod",
    "networks": [{"mode": "host"}],
    "volumes": [{"name": "shared"}],
    "containers": [
        {
            "name": "writer",
            "resources": SMALL,
            "volumeMounts": SHARED,
            "exec": {"command": {"shell": "echo 42 > shared/value && exec sleep 3600"}},
        },
        {
            "name": "server",
            "resources": SMALL,
            "volumeMounts": SHARED,
            "exec": {"command": {"shell": f"{SERVE} $ENDPOINT_HTTP"}},
            "endpoints": [{"name": "http", "hostPort": 0, "protocol": ["tcp"]}],
            "healthCheck": CHECK | {"tcp": {"endpoint": "http"}},
        },
    ],
}


def run(testbed: Testbed, location: Path) -> None:
    command = ["java", "-Xmx1g", "-cp", classpath(location), "mesosphere.marathon.Main"]
    command += ["--master", testbed.zookeeper.url(), "--zk", testbed.zookeeper.url("/marathon")]
    command += ["--hostname", "localhost", "--http_address", "127.0.0.1", "--http_port", str(PORT)]
    command += ["--mesos_role", "marathon", "--mesos_authentication_principal", "marathon"]
    testbed.start_scheduler(command)
    if testbed.programs.apache_libmesos:
        # Apache's driver reports a leader change as `disconnected`, and Marathon then exits by design.
        testbed.allowed_restarts = 1
    wait_for_deployments(testbed)
    save_image(testbed.registry / "minimal.tar")
    for app in (WEB, STORE, DOCKER, BRIDGED):
        request("POST", f"{API}/apps", app)
    request("POST", f"{API}/pods", POD)
    check_services(testbed, instances=2)

    for instances, _ in enumerate(testbed.faults(scheduler_restart=True), start=3):
        wait_for_deployments(testbed)
        request("PATCH", f"{API}/apps/web", {"instances": instances})
        check_services(testbed, instances)

    replace_unhealthy_task(testbed)
    rolling_update(testbed)
    request("POST", f"{API}/apps/store/restart", {})
    testbed.wait("the restarted app finds its data", lambda: read("store", "launches") == [2])
    wait_for_deployments(testbed)

    assert reserved_disk(testbed) == 16
    for path in ("apps/web", "apps/store", "apps/docker", "apps/bridged", "pods/pod"):
        request("DELETE", f"{API}/{path}")
    testbed.wait_for_tasks(0)
    testbed.wait("the volume is destroyed and unreserved", lambda: reserved_disk(testbed) == 0)


def check_services(testbed: Testbed, instances: int) -> None:
    wait_for_deployments(testbed)
    testbed.wait(f"{instances} healthy instances respond", lambda: read("web", "release") == [1] * instances)
    testbed.wait("the app with a volume was launched once", lambda: read("store", "launches") == [1])
    testbed.wait("the Docker app is healthy", lambda: healthy_tasks("docker"))
    testbed.wait("the bridged Docker app responds on its host port", lambda: read("bridged", "user") == [1234])
    testbed.wait("the pod is stable", lambda: get(f"{API}/pods/pod::status")["status"] == "STABLE")
    (pod,) = get(f"{API}/pods/pod::status")["instances"]
    (port,) = (endpoint["allocatedHostPort"] for container in pod["containers"] for endpoint in container.get("endpoints", []))
    assert get(f"http://127.0.0.1:{port}/shared/value") == 42


def replace_unhealthy_task(testbed: Testbed) -> None:
    tasks = healthy_tasks("web")
    oldest = min(tasks, key=lambda task: task["stagedAt"])
    Path(get(f"http://127.0.0.1:{oldest['ports'][0]}/sandbox"), "release").unlink()
    testbed.wait("the task that fails its health check is killed", lambda: oldest["id"] not in testbed.running_tasks())
    testbed.wait("its replacement is healthy", lambda: read("web", "release") == [1] * len(tasks))


def rolling_update(testbed: Testbed) -> None:
    instances = len(healthy_tasks("web"))
    request("PATCH", f"{API}/apps/web", {"env": {"RELEASE": "2"}})

    def is_updated() -> bool:
        assert get(f"{API}/apps/web")["app"]["tasksRunning"] >= instances, "the update reduced capacity"
        return read("web", "release") == [2] * instances

    testbed.wait("the rolling update replaces every instance", is_updated)


def wait_for_deployments(testbed: Testbed) -> None:
    testbed.wait("no deployment is pending", lambda: get(f"{API}/deployments") == [])


def healthy_tasks(app: str) -> list[dict[str, Any]]:
    tasks = get(f"{API}/apps/{app}")["app"]["tasks"]
    return [task for task in tasks if task["ports"] and any(result["alive"] for result in task.get("healthCheckResults", []))]


def read(app: str, file: str) -> list[int]:
    return [get(f"http://127.0.0.1:{task['ports'][0]}/{file}") for task in healthy_tasks(app)]


def reserved_disk(testbed: Testbed) -> float:
    return sum(resources["disk"] for resources in testbed.state()["slaves"][0]["reserved_resources"].values())
