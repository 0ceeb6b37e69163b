"""`mesolith init` and `mesolith node add` install systemd units, which survive a rerun, a crash and a reboot."""

import json

from guest import wait
from testbed import INSTALL, Testbed, main_pid

from scenarios.ansible import start_guests

TASK = "pgrep -fx 'sleep 100000'"


def run(testbed: Testbed) -> None:
    first, second = start_guests(testbed, 2).values()
    first.run(f"{INSTALL} /mnt/payload/current.deb")
    [join, _] = [line for line in first.run("mesolith init --ip 10.0.3.1").splitlines() if line.startswith("mesolith join ")]
    public_key = first.run("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub")
    second.run(f"echo '{public_key}' >>/root/.ssh/authorized_keys")
    first.run("mesolith node add node2 --ssh-flag=-oStrictHostKeyChecking=no")
    assert second.run("command -v mesolith") == "/usr/bin/mesolith"
    assert first.run("systemctl is-enabled mesolith-master mesolith-agent").split() == ["enabled"] * 2
    assert not second.succeeds("systemctl cat mesolith-master")
    assert second.run("stat --file-system --format %T /var/lib/mesolith/run/") == "tmpfs"

    def agents() -> list[str | None]:
        return [it["agent"] for it in json.loads(first.run("mesolith node list --json"))["nodes"]]

    def pids() -> list[int]:
        return [main_pid(first, "mesolith-master"), main_pid(first, "mesolith-agent"), main_pid(second, "mesolith-agent")]

    first.run("mesolith service run idle --constraint hostname:IS:node2 -- sleep 100000")
    task, before, ids = second.run(TASK), pids(), agents()
    assert first.run("mesolith init") == "" and second.run(join) == ""
    assert pids() == before and all(ids)

    second.run("systemctl kill --signal KILL mesolith-agent")
    wait("systemd to restart the agent", lambda: main_pid(second, "mesolith-agent") not in (0, before[2]) and agents() == ids)
    assert second.run(TASK) == task

    second.power_off()
    second.power_on()
    second.wait_booted()
    second.run("ip address add 10.0.3.2/24 dev eth1; ip link set eth1 up")
    wait("the service after the reboot", lambda: second.succeeds(TASK))
    assert agents() == ids
    testbed.close()
