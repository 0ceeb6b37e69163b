"""Orderly shutdown, and power loss under writes."""

import contextlib
import http.client
import itertools
import json
from concurrent.futures import ThreadPoolExecutor

from framework import Scheduler
from guest import ADDRESS, Guest, wait
from testbed import UNITS, Testbed, active_agent
from workloads import DISK_FLAGS, DOCKER_FLAGS, create_volume, operate

VOLUME = "/mnt/data/volumes/roles/test/db"


def boot_and_check(guest: Guest, scheduler: Scheduler, agent: str, *tasks: str) -> None:
    """Asserts that the daemons return unaided and report the tasks."""
    guest.power_on()
    guest.wait_booted()
    assert active_agent(guest)["id"] == agent
    for task in tasks:
        status = scheduler.wait_state(task, "TASK_FAILED")
        assert status["reason"] == "REASON_AGENT_RESTARTED", status


def shutdown(testbed: Testbed) -> None:
    """A task can use its volume and the network during its grace period. One that ignores SIGTERM is killed."""
    guest = testbed.cluster(**DISK_FLAGS, **DOCKER_FLAGS)
    agent, volume = active_agent(guest)["id"], create_volume(guest)
    guest.run(f"systemctl enable {UNITS}")
    with Scheduler(guest) as scheduler:
        # The delay gives systemd time to stop whatever is not ordered after the task.
        flush = "sleep 15; ip -o address show eth0 >data/flushed; exit"
        command = f"trap '{flush}' TERM; touch data/ready; while :; do sleep 1; done"
        graceful = scheduler.launch(command, volume, kill_policy={"grace_period": {"nanoseconds": 70 * 10**9}})
        stubborn = scheduler.launch("trap '' TERM; touch /run/stubborn; sleep 10000")
        for task in (graceful, stubborn):
            scheduler.wait_state(task, "TASK_RUNNING")
        wait("the traps", lambda: guest.succeeds(f"ls {VOLUME}/ready /run/stubborn"))
        guest.power_off()
        boot_and_check(guest, scheduler, agent, graceful, stubborn)
    assert ADDRESS in guest.run(f"cat {VOLUME}/flushed")
    log = guest.run("journalctl --boot -1 --unit mesolith-containers")
    assert "Deactivated successfully" in log, log


def write_quotas(guest: Guest, prefix: str, acknowledged: list[str]) -> None:
    """Sets one quota after another until the master is gone."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        for number in itertools.count():
            operate(guest, "update_quota", quota_configs=[{"role": f"{prefix}{number}", "limits": {"cpus": {"value": 1}}}])
            acknowledged.append(f"{prefix}{number}")


def power_loss(testbed: Testbed) -> None:
    """Acknowledged calls and synced volume data survive."""
    guest = testbed.cluster(**DISK_FLAGS)
    agent, volume = active_agent(guest)["id"], create_volume(guest)
    guest.run(f"systemctl enable {UNITS}; sync")
    quotas: list[str] = []
    with Scheduler(guest) as scheduler, ThreadPoolExecutor() as pool:
        for prefix in ("a", "b"):
            file = f"data/{prefix}"
            command = f"for i in $(seq 100000); do echo $i >>{file}; sync {file} data; echo $i >>/run/synced; sleep 0.2; done"
            task = scheduler.launch(command, volume)
            scheduler.wait_state(task, "TASK_RUNNING")
            writer = pool.submit(write_quotas, guest, prefix, quotas)
            try:
                wait("writes", lambda prefix=prefix, writer=writer: f"{prefix}50" in quotas or writer.done())
                synced = int(wait("synced data", lambda: guest.attempt("tail -n 1 /run/synced").stdout.strip()))
                assert not writer.done(), "the master failed a write"
            finally:
                guest.cut_power()
            writer.result()
            boot_and_check(guest, scheduler, agent, task)
            infos = json.loads(operate(guest, "get_quota"))["get_quota"]["status"]["configs"]
            assert set(quotas) <= {info["role"] for info in infos}
            assert guest.run(f"head -n {synced} {VOLUME}/{prefix}").split() == [str(number + 1) for number in range(synced)]
    guest.run("mesolith replay verify /var/lib/mesolith/master")
