"""Under cgroups v2, a managed host lends a service's idle CPU, and protects services by weight, swap limit and eviction."""

from pathlib import Path

from guest import ADDRESS, Guest, wait
from testbed import Testbed

from scenarios.managed import check_eviction, check_protection

BORROWER = "pgrep -xf 'sleep 7777'"


def check_lending(guest: Guest) -> None:
    """The guest has one CPU, which the service reserves. The job has no retries, and runs again after its preemption."""
    guest.run("mesolith service run owner --cpus 1 --mem 32 -- 'while :; do [ -e /mnt/data/busy ] || sleep 5; done'")
    guest.run("mesolith job run spare --preemptible --detach --cpus 1 --mem 32 -- 'exec sleep 7777'")
    wait("the borrower", lambda: guest.succeeds(f"sleep 5; {BORROWER}"))
    group = "/sys/fs/cgroup" + guest.run(f"cut -d: -f3 /proc/$({BORROWER})/cgroup")
    assert guest.run(f"cd {group}; cat cpu.idle ../cpu.idle memory.max").split() == ["1", "1", str(64 << 20)]
    # The emulated daemons would otherwise take much of the CPU from the owner.
    root = Path(group).parents[2]
    guest.run(f"pid=$({BORROWER}); echo 200 >{root}/cpu.weight; touch /mnt/data/busy; timeout 90 tail -f --pid=$pid /dev/null")
    guest.run(f"rm /mnt/data/busy; echo 100 >{root}/cpu.weight")
    wait("its second attempt", lambda: guest.succeeds(f"sleep 5; {BORROWER}"))
    assert "preempting container" in guest.run("journalctl --unit mesolith-agent")
    assert guest.run(f"cat {Path(group).parent}/cpu.idle") == "1"
    guest.run("mesolith job stop spare; mesolith service remove owner")


def run(testbed: Testbed) -> None:
    guest = testbed.new_host()
    guest.run(f"mesolith init --ip {ADDRESS} --agent-flag=--docker-registry=/mnt/payload")
    for check in (check_lending, check_eviction, check_protection):
        check(guest)
    testbed.close()
