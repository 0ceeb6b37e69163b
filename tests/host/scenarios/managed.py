"""Under systemd and cgroups v2, a managed host reuses slots, protects its memory, and takes a writer through a snapshot,
an upgrade and a reboot."""

import json
import shlex
from typing import Any

from guest import ADDRESS, Guest, wait
from testbed import Testbed, main_pid

MB = 1 << 20
# A slot closes after an index of one second. A busy guest's clock then counts instructions, whatever the host's load.
INSTRUCTION_CLOCK = ["-icount", "shift=0"]
# The second file is never longer than the first, and lacks at most one byte.
WRITER = """cd /data
trap 'sleep 5; echo signal >>stopped; busybox cat /farewell; exit' TERM
busybox stat -c %s a b >/found
while :; do echo >>a; echo >>b; sleep 0.2; done"""
SERVICE = {"image": "busybox", "command": ["sh", "-c", WRITER], "volumes": ["data:/data"], "restart": "always"}
SERVICE |= {"stop_grace_period": "60s", "pre_stop": [{"command": ["sh", "-c", "echo hook >>/data/stopped"]}]}


def compose(guest: Guest, name: str, **project: object) -> str:
    """Writes a project's file, and returns the command for it."""
    guest.run(f"cat >{name}.json <<'END'\n{json.dumps({'name': name, **project})}\nEND")
    return f"mesolith compose -f {name}.json"


def in_writer(script: str) -> str:
    return f"mesolith compose -f shop.json exec -T db sh -c {shlex.quote(script)}"


def read(guest: Guest, path: str) -> list[str]:
    return wait(path, lambda: guest.attempt(in_writer(f"busybox cat {path}")).stdout.split())


def report(guest: Guest, command: str) -> Any:
    return json.loads(guest.run(f"mesolith {command} --json"))


def check_slots(guest: Guest, job: str, prefix: str, flags: str, client: str = "mesolith") -> None:
    """Indexes share cgroups, and one that exceeds its limit fails alone, although its shell ignores that."""
    # In a cgroup namespace, every cgroup has the path `/`.
    script = f"{prefix}stat -c cgroup=%i /sys/fs/cgroup; "
    script += f"[ $MESOLITH_JOB_INDEX != 5 ] || {prefix}dd if=/dev/zero bs=200M count=1 | {prefix}wc -c"
    # No slot opens with fewer than 34 indexes left.
    result = guest.attempt(f"{client} job run {job} {flags} --count=50 --parallelism=2 --cpus=0.5 --mem=32 -- '{script}'")
    assert result.returncode and "49 of 50 succeeded, 1 failed (index 5): Memory limit exceeded" in result.stderr, result
    groups = [it for it in guest.run(f"mesolith logs {job}").split() if it.startswith("cgroup=")]
    assert len(groups) == 50 and 1 < len(set(groups)) < 50, groups
    assert "was OOM-killed" in guest.run(f"mesolith why {job}")
    usage = {it["index"]: (it["cpuSeconds"], it["peakMemoryBytes"]) for it in report(guest, f"job attempts {job}")}
    assert len(usage) == 50 and all(cpu > 0 and (peak >= 32 * MB) == (index == 5) for index, (cpu, peak) in usage.items()), usage


def check_eviction(guest: Guest) -> None:
    """The agent evicts a task without a limit before the kernel kills it."""
    grow = "while :; do busybox dd if=/dev/zero bs=20M count=1 | sleep 1000 & sleep 0.2; done"
    hog = compose(guest, "hog", services={"app": {"image": "busybox", "command": ["sh", "-c", grow]}})
    guest.run("dmesg --clear")
    assert not guest.succeeds(f"{hog} run -T app")
    assert "the host ran out of memory, and this task used" in guest.run("mesolith why")
    assert "Killed process" not in guest.run("dmesg")


def check_protection(guest: Guest) -> None:
    """A service that declares nothing has a normal weight, and its swap counts. A job cannot swap beyond its limit."""
    guest.run("dd if=/dev/zero of=/swapfile bs=1M count=256 && chmod 600 /swapfile && mkswap /swapfile && swapon /swapfile")
    script = "busybox dd if=/dev/zero bs=100M count=1 | sleep 999"
    cache = compose(guest, "cache", services={"app": {"image": "busybox", "command": ["sh", "-c", script], "stop_grace_period": "0s"}})
    cache += " --namespace team"
    guest.run(f"mesolith namespace create team; {cache} up -d")
    group = "/sys/fs/cgroup" + wait("its start", lambda: guest.attempt("cut -d: -f3 /proc/$(pgrep -xf 'sleep 999')/cgroup").stdout.strip())
    assert int(guest.run(f"cat {group}/cpu.weight")) == 100
    wait("its memory", lambda: int(guest.run(f"cat {group}/memory.current")) >= 100 * MB)
    guest.run(f"echo 80M >{group}/memory.reclaim")
    assert int(guest.run(f"cat {group}/memory.swap.current")) >= 60 * MB
    guest.run("mesolith namespace create team --quota mem:64")
    wait("its eviction", lambda: "exceeded its quota of mem:64" in guest.run("journalctl --unit mesolith-agent"))
    assert not guest.succeeds("mesolith job run swapper --image busybox --mem 32 -- 'busybox dd if=/dev/zero of=/dev/null bs=150M count=1'")
    assert "was OOM-killed" in guest.run("mesolith why swapper")
    guest.run(f"{cache} down; swapoff /swapfile; rm /swapfile")


def check_snapshot(guest: Guest) -> None:
    guest.run("mesolith backup enable /mnt/data/backups; mesolith backup now shop")
    assert "containers=1" in guest.run("journalctl --unit mesolith-agent | grep 'took a snapshot'")
    guest.run(in_writer("echo >/data/later; busybox rm /found"))
    guest.run("mesolith compose -f shop.json restore")
    first, second = map(int, read(guest, "/found"))
    assert first > 0 and first - second in (0, 1), (first, second)
    assert guest.run(in_writer("busybox ls /data")).split() == ["a", "b"]


def check_upgrade(guest: Guest) -> None:
    """Another executable restarts both daemons, and no task."""
    daemons = {it: main_pid(guest, it) for it in ("mesolith-master", "mesolith-agent")}
    # A container's start time, in clock ticks.
    started = in_writer("busybox cut -d ' ' -f 22 /proc/1/stat")
    before = guest.run(started)
    guest.run("cp /usr/bin/mesolith next; echo >>next; mesolith node upgrade next")
    for unit, old in daemons.items():
        new = main_pid(guest, unit)
        assert new != old
        guest.run(f"cmp next /proc/{new}/exe")
    assert guest.run(started) == before


def check_reboot(guest: Guest) -> None:
    """The writer gets its hook and its grace period. Its layer, its last output and the usage samples remain."""
    guest.run(in_writer("echo goodbye >/farewell"))
    guest.power_off()
    guest.power_on()
    guest.wait_booted()
    assert read(guest, "/data/stopped") == ["hook", "signal"]
    assert read(guest, "/farewell") == ["goodbye"]
    assert "goodbye" in guest.run("mesolith logs shop")
    usage = {it["workload"]: it for it in report(guest, "top --since=12h --by=workload")}
    assert usage["array"]["oomKills"] and usage["/shop/db"]["cpus"] and usage["/shop/db"]["memoryBytes"], usage


def check_oom_score(guest: Guest) -> None:
    """Tasks do not inherit the unit's protection from the OOM killer, even if the agent does not evict."""
    guest.run("echo MESOLITH_PROTECT_RESERVATIONS=false >/etc/default/mesolith-agent; systemctl restart mesolith-agent; mesolith init")
    assert guest.run(f"cat /proc/{main_pid(guest, 'mesolith-agent')}/oom_score_adj") == "-900"
    score = guest.run("mesolith job run score -- cat /proc/self/oom_score_adj")
    assert score == "0", score


def run(testbed: Testbed) -> None:
    guest = testbed.new_host(INSTRUCTION_CLOCK)
    guest.run(f"mesolith init --ip {ADDRESS} --agent-flag=--docker-registry=/mnt/payload")
    check_slots(guest, "array", "", "")
    check_slots(guest, "in-image", "busybox ", "--image=busybox")
    guest.run(compose(guest, "shop", services={"db": SERVICE}, volumes={"data": {}}) + " up --wait")
    for check in (check_eviction, check_protection, check_snapshot, check_upgrade, check_reboot, check_oom_score):
        check(guest)
    testbed.close()
