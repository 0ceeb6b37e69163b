"""Under cgroups v2, a managed host lends a service's idle CPU, and protects services by weight, swap limit and eviction."""

from guest import ADDRESS, Guest, wait
from testbed import Testbed

from scenarios.managed import check_eviction, check_protection

BORROWER = "pgrep -xf 'sleep 777'"


def check_lending(guest: Guest) -> None:
    """The guest has one CPU, which the service reserves. The job has no retries, and runs again after its preemption."""
    guest.run("mesolith service run owner --cpus 1 --mem 32 -- 'while :; do [ -e /mnt/data/busy ] || sleep 5; done'")
    guest.run("mesolith job run spare --preemptible --detach --cpus 0.5 --mem 32 -- 'exec sleep 777'")
    wait("the borrower", lambda: guest.succeeds(f"sleep 5; {BORROWER}"))
    assert guest.run(f"cat /sys/fs/cgroup$(cut -d: -f3 /proc/$({BORROWER})/cgroup)/cpu.idle") == "1"
    guest.run(f"pid=$({BORROWER}); touch /mnt/data/busy; while [ -e /proc/$pid ]; do sleep 5; done; rm /mnt/data/busy")
    wait("its second attempt", lambda: guest.succeeds(f"sleep 5; {BORROWER}"))
    assert "preempting container" in guest.run("journalctl --unit mesolith-agent")
    guest.run("mesolith job stop spare; mesolith service remove owner")


def run(testbed: Testbed) -> None:
    guest = testbed.new_host()
    guest.run(f"mesolith init --ip {ADDRESS} --agent-flag=--docker-registry=/mnt/payload")
    for check in (check_lending, check_eviction, check_protection):
        check(guest)
    testbed.close()
