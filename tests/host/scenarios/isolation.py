"""Limits under cgroups v2, for MESOS and DOCKER tasks."""

from framework import Scheduler
from guest import AGENT, MAPPED, wait
from testbed import Testbed, active_agent
from workloads import DOCKER_FLAGS, launch_web_server, wait_for_page


def check_oom(scheduler: Scheduler, command: str, **fields: object) -> None:
    status = scheduler.wait_state(scheduler.launch(command, **fields), "TASK_FAILED")
    assert status["reason"] == "REASON_CONTAINER_LIMITATION_MEMORY", status


def oom(testbed: Testbed) -> None:
    guest = testbed.cluster(isolation="cgroups/all,filesystem/linux,namespaces/pid")
    with Scheduler(guest) as scheduler:
        check_oom(scheduler, "tail /dev/zero")


def limits(testbed: Testbed) -> None:
    guest = testbed.cluster(cgroups_enable_cfs="true", cgroups_pids_max="20")
    with Scheduler(guest) as scheduler:
        status = scheduler.wait_state(scheduler.launch("for i in $(seq 40); do sleep 1000 & done"), "TASK_FAILED")
        assert "--cgroups-pids-max" in status["message"], status
        scheduler.wait_state(scheduler.launch("while :; do :; done"), "TASK_RUNNING")
        wait("throttling", lambda: any(it["statistics"].get("cpus_nr_throttled") for it in guest.get(AGENT, "/monitor/statistics")))
        # 0.1 CPUs, and as much for the executor.
        assert "20000 100000" in guest.run("find /sys/fs/cgroup/mesos -name cpu.max -exec cat {} +").splitlines()


def docker(testbed: Testbed) -> None:
    guest = testbed.cluster(**DOCKER_FLAGS)
    with Scheduler(guest) as scheduler:
        task = launch_web_server(guest, scheduler)
        check_oom(scheduler, "exec busybox tail /dev/zero", container={"type": "DOCKER", "docker": {"image": "busybox"}})
        guest.run("iptables -P FORWARD DROP; systemctl restart mesos-slave")
        active_agent(guest)
        wait_for_page(guest)
        assert guest.succeeds(f"iptables-save | grep -q {MAPPED}")
        scheduler.call("kill", task_id={"value": task})
        scheduler.wait_state(task, "TASK_KILLED")
        wait("the removal of the mapping", lambda: not guest.succeeds(f"iptables-save | grep -q {MAPPED}"))
        wait("the removal of the link", lambda: not guest.run("ip -o link show type veth"))
        guest.run("iptables -P FORWARD ACCEPT")
