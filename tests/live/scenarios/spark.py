"""PySpark runs on libmesos.so in both scheduling modes, through kill -9 of the leader and of the agent."""

import random
import shlex
import sys

from jvm import HERE, JVM_OPTIONS, get, published_cluster, python_package, wait


def run_coarse(mesolith: str, rng: random.Random) -> None:
    tasks = run_job(mesolith, coarse=True)
    assert len(tasks) == 1, f"the Spark executor was replaced: {tasks}"


def run_fine(mesolith: str, rng: random.Random) -> None:
    tasks = run_job(mesolith, coarse=False)
    finished = [task for task in tasks if task["state"] == "TASK_FINISHED" and task["executor_id"]]
    assert len(finished) >= 6, f"each Spark task is a Mesos task: {tasks}"


def run_job(mesolith: str, coarse: bool) -> list[dict]:
    """Runs the job, which checks its own result, and returns the Mesos tasks."""
    packages = python_package("pyspark==3.5.9")
    with published_cluster(mesolith) as faults:
        cluster = faults.cluster
        settings = {
            "mesos.coarse": str(coarse).lower(),
            "mesos.executor.home": packages / "pyspark",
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
        }
        options = [word for name, value in settings.items() for word in ("--conf", f"spark.{name}={value}")]
        master = faults.zookeeper.url() if coarse else ",".join(cluster.addresses())
        faults.run(
            *(sys.executable, str(HERE / "spark_job.py"), f"mesos://{master}", "live"),
            PYTHONPATH=str(packages),
            PYSPARK_PYTHON=sys.executable,
            PYSPARK_SUBMIT_ARGS=shlex.join([*options, "pyspark-shell"]),
            SPARK_LOCAL_IP="127.0.0.1",
        )
        (framework,) = wait("the teardown", lambda: get(cluster, "/frameworks")["completed_frameworks"])
        return framework["completed_tasks"]
