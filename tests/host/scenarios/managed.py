"""Under systemd and cgroups v2, a managed host reuses slots, pauses a writer for a snapshot, and stops it at a reboot."""

import json

from guest import Guest, wait
from testbed import Testbed

# The second file never has more lines than the first, and lacks at most one.
WRITER = "trap 'sleep 5; echo >>/data/stopped; exit' TERM; cat /data/a | wc -l >/data/found; cat /data/b | wc -l >>/data/found; "
WRITER += "while :; do echo >>/data/a; echo >>/data/b; sleep 0.2; done"
SERVICE = {"image": "busybox", "command": ["busybox", "sh", "-c", WRITER], "volumes": ["data:/data"]}
SERVICE |= {"stop_grace_period": "60s", "restart": "always"}
COMPOSE = "mesolith compose -f /root/compose.json"


def read(guest: Guest, name: str) -> str:
    return wait(f"the file {name}", lambda: guest.attempt(f"{COMPOSE} exec -T db busybox cat /data/{name} </dev/null").stdout)


def check_slots(guest: Guest) -> None:
    """Indexes share few cgroups, and one that exceeds its limit fails alone."""
    script = "cat /proc/self/cgroup; [ $MESOLITH_JOB_INDEX != 3 ] || dd if=/dev/zero of=/dev/null bs=200M count=1"
    result = guest.attempt(f"mesolith job run array --count=12 --parallelism=2 --cpus=0.5 --mem=32 -- '{script}'")
    assert result.returncode and "11 succeeded" in result.stderr, result
    lines = guest.run("mesolith logs array").splitlines()
    groups = [it.partition("0::")[2] for it in lines if "0::" in it]
    assert len(groups) == 12 and len(set(groups)) < 12, lines
    assert "emory" in guest.run("mesolith why array")


def check_snapshot(guest: Guest) -> None:
    guest.run("mesolith backup enable /mnt/data/backups; mesolith backup now shop")
    assert "containers=1" in guest.run("journalctl --unit mesolith-agent | grep 'took a snapshot'")
    guest.run(f"{COMPOSE} restore")
    first, second = wait("the restored writer", lambda: len(it := read(guest, "found").split()) == 2 and it[0] != "0" and it)
    assert int(first) - int(second) in (0, 1), (first, second)


def check_reboot(guest: Guest) -> None:
    guest.run(f"{COMPOSE} exec -T db busybox touch /layer </dev/null")
    guest.power_off()
    guest.power_on()
    guest.wait_booted()
    assert read(guest, "stopped") == "\n"
    guest.run(f"{COMPOSE} exec -T db busybox ls /layer </dev/null")


def run(testbed: Testbed) -> None:
    guest = testbed.new_host()
    guest.run("mesolith init --ip 10.0.2.15 --agent-flag=--docker-registry=/mnt/payload")
    check_slots(guest)
    project = json.dumps({"name": "shop", "services": {"db": SERVICE}, "volumes": {"data": {}}})
    guest.run(f"cat >/root/compose.json <<'END'\n{project}\nEND\n{COMPOSE} up --wait")
    check_snapshot(guest)
    check_reboot(guest)
    testbed.close()
