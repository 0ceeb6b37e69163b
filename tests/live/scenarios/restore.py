"""Masters are restored from plain copies of their directories, and adopt what the agents have gained since."""

import os
import signal
import subprocess
import tempfile
from pathlib import Path
from random import Random

from cluster import Cluster, is_running, wait
from stateful import Workload, wait_for_log


def run(mesolith: str, rng: Random) -> None:
    with Cluster(mesolith, masters=1, agents=2) as cluster:
        with Workload(cluster, rng) as work:
            early = work.framework()
            work.start("kept", early, "agent-1")
            work.start("destroyed", early, "agent-1")
            backup = copy_masters(cluster)
            work.finish("destroyed")
            work.destroy("destroyed")
            # The restore will take the Raft term backwards.
            copy_masters(cluster)
            late, late_agent = work.framework(), register_again(work, "agent-2")
            work.start("group", early, "agent-1", grouped=True)
            work.start("late", late, "agent-2")

            cluster.kill("agent-2")
            restore_masters(cluster, backup)
            assert work.framework().framework_id not in (early.framework_id, late.framework_id)
            cluster.start("agent-2")
            work.check()
            work.start("between", late, "agent-2")
            restore_masters(cluster, backup)
            work.check()
            assert work.agent_id("agent-2") == late_agent
            cluster.cli("reserve", late_agent.rsplit("-", 1)[1], "cpus:0.1", "--role", "web", "--wait")
            work.finish_all()
            work.destroy("late")
            wait_for_log(cluster, "agent-1", "ahead of the masters' journal")
            wait_for_log(cluster, "master-1", f'rejected agent registration address="{cluster.agents["agent-1"]["address"]}"')
        cluster.kill("master-1")
        wait_for_log(cluster, "agent-1", "Connection refused")
        check_replay(cluster, late_agent)


def check_replay(cluster: Cluster, late_agent: str) -> None:
    cluster.verify("master-1")
    adopted = {it["task_id"]: it["agent_id"] for it in cluster.journal("master-1") if it["event"] == "TaskAdopted"}
    assert adopted.keys() == {"group", "late", "between"} and adopted["late"] == late_agent, adopted
    story = subprocess.check_output([cluster.mesolith, "replay", "why", cluster.masters["master-1"]["work_dir"], "late"], text=True)
    assert f"adopted as TASK_RUNNING from agent {late_agent}" in story and "TASK_FINISHED" in story, story


def register_again(work: Workload, agent: str) -> str:
    """Unregisters and restarts an agent, and returns its new id."""
    pid, old_id = work.cluster.agents[agent]["pid"], work.agent_id(agent)
    os.kill(pid, signal.SIGUSR1)
    wait(f"{agent} to exit", lambda: not is_running(pid))
    work.cluster.start(agent)
    assert work.agent_id(agent) != old_id
    return work.agent_id(agent)


def copy_masters(cluster: Cluster) -> Path:
    """Stops the masters, copies their directories with `cp -a`, and starts them again."""
    backup = Path(tempfile.mkdtemp(prefix="copy-", dir=cluster.directory))
    for name in cluster.masters:
        cluster.kill(name)
    for name, member in cluster.masters.items():
        subprocess.run(["cp", "-a", member["work_dir"], backup / name], check=True)
        cluster.start(name)
    wait("a leader", cluster.leader)
    return backup


def restore_masters(cluster: Cluster, backup: Path) -> None:
    for name in cluster.masters:
        cluster.kill(name)
    for name, member in cluster.masters.items():
        for file in Path(member["work_dir"]).iterdir():
            file.unlink()
        subprocess.run(["cp", "-aT", backup / name, member["work_dir"]], check=True)
        cluster.start(name)
    wait("a leader", cluster.leader)
