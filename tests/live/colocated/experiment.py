"""The experiment of the Mesos paper on one core: a web application, Spark and arrays, on static partitions or shared.

Spark requests whole CPUs, so the core is offered as three. A partition is a host with one of them, which is reserved for
its tenant and limited to a third of the core. The shared host has all three, and its arrays are preemptible.
"""

import itertools
import json
import os
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from jvm import CACHE, JVM_OPTIONS, library, pyspark_runtime
from managed import GATEWAY, Host, Hosts
from scenarios.eviction import cgroup
from tenants.site import Site

from colocated import plot, workload
from colocated.testbed import SCALE, confine, cpu_seconds, deploy_site, on_host_core, percentile, send

RESULTS = CACHE.with_name("colocation")


class Spark:
    """A driver outside the cluster, with one executor."""

    def __init__(self, site: Site, host: Host) -> None:
        names = site.directory / "hosts"
        names.write_text(f"{host.ip} {host.name}\n127.0.0.1 localhost {os.uname().nodename}\n")
        credential = json.loads(site.admin.run("framework", "create", "spark", "--user", "root").stdout)
        settings = {f"mesos.{key}": value for key, value in credential.items()}
        settings |= {"mesos.role": "spark", "cores.max": 1, "ui.enabled": "false"}
        settings |= {"driver.host": GATEWAY, "executorEnv.SPARK_LOCAL_IP": host.ip}
        java = " ".join([*JVM_OPTIONS, f"-Djdk.net.hosts.file={names}"])
        settings |= {f"{side}.extraJavaOptions": java for side in ("driver", "executor")}
        variables = {
            "MESOS_NATIVE_JAVA_LIBRARY": library(site.mesolith),
            "LIBPROCESS_SSL_ENABLED": "1",
            "LIBPROCESS_SSL_CA_FILE": str(site.ca),
            **pyspark_runtime.variables(settings),
            "SPARK_LOCAL_IP": GATEWAY,
        }
        command = [pyspark_runtime.PYTHON, Path(__file__).with_name("spark_driver.py"), f"mesos://{site.host.address}"]
        with open(site.directory / "spark.log", "wb") as log:
            self.driver = subprocess.Popen(command, env=os.environ | variables, cwd=site.directory, text=True,
                                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)

    def run(self, tasks: int) -> None:
        print(tasks, SCALE, file=self.driver.stdin, flush=True)
        assert self.driver.stdout.readline() == f"{tasks}\n"


def limit_to_a_third(host: Host) -> None:
    group = cgroup(host, "cpu")
    (group / ("cpu.max" if (group / "cpu.max").exists() else "cpu.cfs_quota_us")).write_text("33333")


def start_hosts(hosts: Hosts, layout: str) -> Site:
    with on_host_core():
        if layout == "shared":
            return Site(hosts.mesolith, hosts, "cpus:3;mem:6144;disk:4096")
        site = Site(hosts.mesolith, hosts, "cpus(zebra):1;mem:2048;disk:4096")
        for host, role in zip(hosts.all[1:], ("blog", "spark"), strict=True):
            host.join(hosts.token(), f"--agent-flag=--resources=cpus({role}):1;mem:2048;disk:4096")
        return site


def play(hosts: Hosts, address: str, spark: Callable[[int], None], array: Callable[[int], None]) -> dict:
    """Runs the workload until its last job ends. The jobs of one tenant run in order."""
    began, before = time.monotonic(), cpu_seconds(hosts)

    def submit(jobs: list[tuple[int, int]], run_job: Callable[[int], None]) -> list[tuple[float, float]]:
        periods = []
        for due, tasks in jobs:
            time.sleep(max(0, began + due * SCALE - time.monotonic()))
            run_job(tasks)
            periods.append((due * SCALE, time.monotonic() - began))
        return periods

    with ThreadPoolExecutor(3) as pool:
        tenants = {"Spark": pool.submit(submit, workload.SPARK_JOBS, spark), "arrays": pool.submit(submit, workload.ARRAYS, array)}

        def is_running(*_: float) -> bool:
            return not all(tenant.done() for tenant in tenants.values())

        requests, cpu = pool.submit(send, address, itertools.takewhile(is_running, workload.arrivals())), [(0, 0)]
        while is_running():
            time.sleep(1)
            cpu.append((time.monotonic() - began, cpu_seconds(hosts) - before))
    return {"cpu": cpu, "requests": requests.result(), "jobs": {name: tenant.result() for name, tenant in tenants.items()}}


def run(hosts: Hosts, layout: str) -> None:
    site = start_hosts(hosts, layout)
    confine(hosts)
    spark, address = Spark(site, hosts.all[-1]), deploy_site(site)

    def array(tasks: int) -> None:
        flags = ["--detach", "--image=work", "--cpus=1", f"--count={tasks}", *(["--preemptible"] if layout == "shared" else [])]
        number = site.bob.run("job", "run", "blog.array", *flags, "--", f"work {SCALE}").stdout.strip()
        while not (state := site.bob.workloads("GET", f"runs/blog.array/{number}"))["endedAt"]:
            time.sleep(0.5)
        assert state["succeeded"] == tasks, state

    # The executor has started and the image is extracted before the clock starts.
    spark.run(1)
    array(1)
    if layout == "static":
        for host in hosts:
            limit_to_a_third(host)
    result = play(hosts, address, spark.run, array)
    (seconds, used), times = result["cpu"][-1], [latency for _, latency in result["requests"]]
    print(f"{layout}: {seconds:.0f} s, {used / seconds:.0%} of the core in use;",
          f"{len(times)} requests, p50 {percentile(times, 50):.1f} ms, p99 {percentile(times, 99):.1f} ms")
    for name, periods in result["jobs"].items():
        print(f"  {name}, from submission to completion:", ", ".join(f"{end - due:.0f} s" for due, end in periods), flush=True)
    RESULTS.mkdir(parents=True, exist_ok=True)
    (RESULTS / f"{layout}.json").write_text(json.dumps(result))
    if layout == "shared":
        print("the plot is", plot.draw(RESULTS))
