"""The encrypted cluster network uses the kernel's WireGuard. The second host is a network namespace of the guest."""

import json
from pathlib import Path

from guest import Guest, wait
from testbed import Testbed

WORK_DIRS = ["/var/lib/mesolith", "/var/lib/second"]
SECOND = "nsenter --net=/run/netns/second"


def run(testbed: Testbed) -> None:
    guest = testbed.new_host()
    create_cluster(guest)
    check_transfer(guest)
    testbed.close()


def create_cluster(guest: Guest) -> None:
    guest.run(f"""
        ip netns add second; ip link add lan type veth peer name lan netns second
        ip address add 10.0.3.1/24 dev lan; ip link set lan up
        {SECOND} sh -ec 'ip link set lo up; ip address add 10.0.3.2/24 dev lan; ip link set lan up'""")
    [join, _] = [line for line in guest.run("mesolith init --ip 10.0.3.1").splitlines() if line.startswith("mesolith join ")]
    flags = f"--foreground --name node2 --work-dir {WORK_DIRS[1]}"
    guest.run(f"systemd-run --unit mesolith-second --setenv MESOLITH_CGROUPS_ROOT=second {SECOND} {join} {flags}")


def check_transfer(guest: Guest) -> None:
    wait("both tunnels", lambda: [it["mtu"] for it in json.loads(guest.run("mesolith network show --json"))["hosts"]] == [1440] * 2)
    for prefix in ("", SECOND):
        assert "msl-wg" in guest.run(f"{prefix} ip link show type wireguard") and not guest.run(f"{prefix} ip link show type vxlan")
    for directory in WORK_DIRS:
        guest.run(f"mesolith agent load-images --work-dir {directory}/agent </mnt/payload/busybox.tar")
    guest.run("mesolith service run web --image busybox --constraint hostname:IS:node2 -- busybox httpd -f -p 80 -h /")
    fetch = "until busybox wget -qO /copy http://web/bin/busybox; do sleep 1; done; busybox cmp /copy /bin/busybox"
    guest.run(f"mesolith job run fetch --image busybox --constraint hostname:IS:node1 -- '{fetch}'")
    _, _, received, _ = guest.run("wg show all transfer").split()
    assert int(received) > Path("/bin/busybox").stat().st_size, received
    guest.run("mesolith service run client --image busybox --constraint hostname:IS:node1 -- sleep 100000")
    guest.run("systemctl restart mesolith-agent")
    wait("full-sized packets after a restart", lambda: guest.succeeds("mesolith network explain client web:80"))
