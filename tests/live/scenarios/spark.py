"""PySpark runs on libmesos.so in both scheduling modes, through kill -9 of the leader and of the agent."""

import os
import random

from jvm import HERE, JVM_OPTIONS, get, published_cluster, pyspark_runtime, wait


def run_coarse(mesolith: str, rng: random.Random) -> None:
    tasks = run_job(mesolith, coarse=True)
    assert len(tasks) == 1, f"the Spark executor was replaced: {tasks}"


def run_fine(mesolith: str, rng: random.Random) -> None:
    tasks = run_job(mesolith, coarse=False)
    finished = [task for task in tasks if task["state"] == "TASK_FINISHED" and task["executor_id"]]
    assert len(finished) >= 6, f"each Spark task is a Mesos task: {tasks}"


def run_isolated(mesolith: str, rng: random.Random) -> None:
    """Two executors shuffle on one agent, although filesystem/linux hides their sandboxes from each other. Needs root."""
    two_executors = {"cores.max": 2, "executor.cores": 1}
    tasks = run_job(mesolith, True, "spark_shuffle.py", two_executors, MESOLITH_ISOLATION="filesystem/linux")
    assert len(tasks) == 2, f"expected two Spark executors: {tasks}"


def run_preempted(mesolith: str, rng: random.Random) -> None:
    """Executors fill the cluster, and an urgent service displaces one of them."""
    cpus = len(os.sched_getaffinity(0))
    tasks = run_job(mesolith, True, "spark_preempted.py", {"cores.max": cpus, "executor.cores": 1, "mesos.role": "batch"})
    assert sorted(task["state"] for task in tasks) == ["TASK_FINISHED"] * (cpus - 1) + ["TASK_KILLED"], tasks


def run_job(mesolith: str, coarse: bool, job: str = "spark_job.py", overrides: dict | None = None, **variables: str) -> list[dict]:
    """Runs the job, which checks its own result, and returns the Mesos tasks."""
    pyspark_runtime.install()
    with published_cluster(mesolith, **variables) as faults:
        cluster = faults.cluster
        settings = {
            "mesos.coarse": str(coarse).lower(),
            "mesos.mesosExecutor.cores": 0.5,
            "cores.max": 1,
            "executor.memory": "512m",
            "executor.extraJavaOptions": " ".join(JVM_OPTIONS),
            "executorEnv.SPARK_LOCAL_IP": "127.0.0.1",
            "driver.extraJavaOptions": " ".join(JVM_OPTIONS),
            "driver.host": "127.0.0.1",
            "local.dir": cluster.directory,
            "ui.enabled": "false",
            "ui.showConsoleProgress": "false",
        } | (overrides or {})
        master = faults.zookeeper.url() if coarse else ",".join(cluster.addresses())
        faults.run(
            *(pyspark_runtime.PYTHON, str(HERE / job), f"mesos://{master}", "live"),
            **pyspark_runtime.variables(settings),
            SPARK_LOCAL_IP="127.0.0.1",
        )
        (framework,) = wait("the teardown", lambda: get(cluster, "/frameworks")["completed_frameworks"])
        return framework["completed_tasks"]
