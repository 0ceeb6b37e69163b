"""A managed host that other programs share, and whose memory, routes and disks change, keeps its identity and its data."""

import re
from pathlib import Path

from disk import output
from guest import ADDRESS, HTTP, MASTER, Guest, wait
from testbed import Testbed, active_agent, main_pid

from scenarios.managed import INSTRUCTION_CLOCK, SERVICE, check_slots, check_upgrade, compose, in_writer, report

MEMORY_MB = 2048
VOLUMES = "/var/lib/mesolith/agent/volumes"
DISK = "virtio-blk-pci,drive=extra"
# Both mounts are on the extra disk. The host boots without it.
FSTAB = f"""/dev/vda /srv ext4 nofail,x-systemd.device-timeout=5 0 0
/srv/volumes {VOLUMES} none bind,nofail 0 0"""
OTHER_UNIT = """[Service]
ExecStart=/opt/bin/busybox httpd -f -p 80 -h /opt/www"""
OTHER_PAGE, PAGE = "the other program", "the member's site"
MEMBER = "MESOLITH_TOKEN=$(cat /root/alice.token) XDG_CONFIG_HOME=/root/alice MESOLITH_NAMESPACE=team"
CHECK = "test -e /in-image && if [ -e /hang ]; then sleep 8888 & wait; fi"
SITE = {"image": "busybox", "command": ["sh", "-c", f'echo "{PAGE}" >/index.html; exec busybox httpd -f -p 8080 -h /']}
SITE |= {"healthcheck": {"test": ["CMD-SHELL", CHECK], "interval": "5s", "timeout": "20s", "retries": 1}, "mem_limit": "48m"}
SITE |= {"restart": "always", "stop_grace_period": "0s", "x-mesolith": {"ingress": {"host": "site.test", "port": 8080, "allow_http": True}}}
FILES = {"image": "busybox", "command": ["sleep", "7777"], "volumes": ["/srv/files:/files"], "restart": "always", "stop_grace_period": "0s"}
NEW = FILES | {"command": ["sh", "-c", "echo new >/data/note; exec sleep 6666"], "volumes": ["data:/data"]}


def run(testbed: Testbed) -> None:
    disk = testbed.work / "extra.raw"
    output("mke2fs", "-q", "-F", "-t", "ext4", "-N", "256", str(disk), "64M")
    guest = testbed.new_host([*hardware(disk, MEMORY_MB), "-device", DISK])
    prepare(guest)
    check_init(guest)
    deploy(guest)
    for check in (check_health, check_array, check_swap, check_port, check_vpn, check_tools, check_disk, check_memory, check_balloon):
        check(guest)
    reboot_for_maintenance(guest, hardware(disk, MEMORY_MB * 3 // 4))
    for check in (check_port_after_reboot, check_missing_disk, check_removal):
        check(guest)
    testbed.close()


def hardware(disk: Path, memory_mb: int) -> list[str]:
    return [*INSTRUCTION_CLOCK, "-m", str(memory_mb), "-device", "virtio-balloon-pci", "-drive", f"if=none,id=extra,format=raw,file={disk}"]


def causes(guest: Guest, code: str) -> str:
    current = [it for it in guest.get(MASTER, "/api/conditions")["conditions"] if it["code"] == code]
    return "\n".join(f"{it['object']}: {it['cause']}" for it in current)


def wait_cause(guest: Guest, code: str, text: str) -> str:
    return wait(f"{code} with '{text}'", lambda: text in (found := causes(guest, code)) and found)


def wait_ended(guest: Guest, code: str) -> None:
    wait(f"the end of {code}", lambda: not causes(guest, code))


def record(guest: Guest) -> dict:
    return wait("the host's record", lambda: guest.get(MASTER, "/api/hosts")[0]["record"])


def page(guest: Guest) -> str:
    return guest.request(HTTP, "/index.html", Host="site.test").strip()


def pid_of(guest: Guest, command: str) -> int:
    return int(wait(f"`{command}`", lambda: guest.attempt(f"pgrep -oxf '{command}'").stdout.strip()))


def meminfo_mb(guest: Guest, field: str) -> int:
    return int(guest.run(f"grep ^{field}: /proc/meminfo").split()[1]) // 1024


def as_member(script: str) -> str:
    return f"export {MEMBER}; {script}"


def prepare(guest: Guest) -> None:
    """Gives the host a company's route, a web server, swap and a data disk, and takes its restic away."""
    guest.run(f"""
        echo '  up ip route add 10.0.0.0/8 via 10.0.2.2' >>/etc/network/interfaces; ip route add 10.0.0.0/8 via 10.0.2.2
        mkdir -p /opt/www; echo {OTHER_PAGE} >/opt/www/index.html; tar -xOf /mnt/payload/busybox.tar layer.tar | tar -xC /opt bin/busybox
        echo '{OTHER_UNIT}' >/etc/systemd/system/other.service; echo '{FSTAB}' >>/etc/fstab; systemctl daemon-reload
        systemctl start other srv.mount; mkdir -p /srv/volumes {VOLUMES}; mount {VOLUMES}
        fallocate -l 256M /swapfile; chmod 600 /swapfile; mkswap /swapfile; swapon /swapfile
        mv /usr/bin/restic /opt""")


def check_init(guest: Guest) -> None:
    """`init` avoids the route and names the missing program. The record agrees with the host's own tools."""
    text = guest.run(f"mesolith init --no-encryption --ip {ADDRESS} --agent-flag=--docker-registry=/mnt/payload 2>&1")
    assert "cannot install restic" in text, text
    guest.log_in()
    assert report(guest, "network show")["range"] == "172.24.0.0/14"
    found = record(guest)
    assert found["kernel"] == guest.run("uname -r") and 80 in found["ports"], found
    assert (found["memoryMb"], found["swapMb"]) == (meminfo_mb(guest, "MemTotal"), meminfo_mb(guest, "SwapTotal")), found
    assert sorted(found["tools"]) == ["iptables", "nft", "rsync"] and found["tools"]["nft"] in guest.run("nft --version"), found
    assert {"to": "10.0.0.0/8", "interface": "eth0", "table": None} in found["routes"], found
    assert [it["inodes"] for it in found["dataPaths"] if it["path"] == VOLUMES] == [int(guest.run("stat -fc %c /srv"))], found


def deploy(guest: Guest) -> None:
    """The administrator's services use a volume and a host path on the data disk. A member has a site with a health check."""
    guest.run(compose(guest, "shop", services={"db": SERVICE, "files": FILES}, volumes={"data": {}}) + " up --wait")
    guest.run(in_writer("echo kept >/data/note") + "; echo kept >/srv/files/note")
    guest.run("mesolith namespace create team --operator alice --quota mem:256; mesolith token create alice >alice.token")
    guest.run(as_member(f"mesolith login {ADDRESS} --ssl-ca-file /var/lib/mesolith/node/ca.pem --token-file alice.token"))
    guest.run(as_member(compose(guest, "site", services={"web": SITE}) + " up --wait"))


def check_health(guest: Guest) -> None:
    """A command check has its task's namespaces, privileges and limits. At its timeout, it fails and its children are killed."""
    server = pid_of(guest, "busybox httpd -f -p 8080 -h /")

    def confinement(pid: int) -> tuple[str, Path]:
        script = "readlink ns/mnt ns/pid ns/net ns/ipc; grep -E '^(Uid|Cap|NoNewPrivs|Seccomp:)' status; cat cgroup"
        described, group = guest.run(f"cd /proc/{pid}; {script}").split("0::")
        return described, Path(f"/sys/fs/cgroup{group}")

    described, group = confinement(server)
    guest.run(f"touch /proc/{server}/root/hang")
    check = pid_of(guest, "sleep 8888")
    check_described, check_group = confinement(check)
    assert check_described == described, (check_described, described)
    assert check_group.is_relative_to(group), (check_group, group)
    # A command task gets 32 MB on top.
    assert int(guest.run(f"cat {group}/memory.max")) == (48 + 32) << 20
    wait_cause(guest, "service-down", "team/site/web")
    wait("the end of the check's child", lambda: guest.succeeds(f"test ! -e /proc/{check}"))
    guest.run(f"rm /proc/{server}/root/hang")
    wait_ended(guest, "service-down")
    assert pid_of(guest, "busybox httpd -f -p 8080 -h /") == server


def check_array(guest: Guest) -> None:
    check_slots(guest, "team.array", "busybox ", "--image=busybox", f"{MEMBER} mesolith")


def check_swap(guest: Guest) -> None:
    """Swap does not extend a member's limit."""
    script = "busybox dd if=/dev/zero of=/dev/null bs=150M count=1"
    result = guest.attempt(as_member(f"mesolith job run team.swapper --image busybox --mem 32 -- '{script}'"))
    assert result.returncode and "Memory limit exceeded" in result.stderr, result
    guest.run("swapoff /swapfile; rm /swapfile")
    wait("the record without swap", lambda: record(guest)["swapMb"] == 0)


def check_port(guest: Guest) -> None:
    """The other program can stop, and start again."""
    wait_cause(guest, "proxy-failing", "foreign-port-80")
    guest.run("systemctl stop other")
    wait("the free port", lambda: 80 not in record(guest)["ports"])
    guest.run("systemctl start other")
    wait("the other program", lambda: page(guest) == OTHER_PAGE)


def check_vpn(guest: Guest) -> None:
    """The condition names a VPN's route, and its command is a remedy."""
    guest.run("ip route add 172.16.0.0/12 via 10.0.2.2 table 52; ip rule add lookup 52 priority 100")
    cause = wait_cause(guest, "network-failing", "172.16.0.0/12 on eth0 in table 52")
    [remedy] = [it for it in cause.split("`") if it.startswith("ip rule ")]
    guest.run(remedy)
    wait_ended(guest, "network-failing")


def check_tools(guest: Guest) -> None:
    """A missing program prevents the change that needs it, and the agent notices an installation."""
    guest.run("mv /usr/bin/wg /opt")
    wait("the missing program", lambda: "wg" not in record(guest)["tools"])
    result = guest.attempt("mesolith network configure --encryption on")
    assert result.returncode == 1 and "On node1, `wg` is missing" in result.stderr, result
    assert "through VXLAN" in guest.run("mesolith network show")
    version = guest.run("mv /opt/restic /usr/bin; restic version").split()[1]
    wait("restic in the record", lambda: record(guest)["tools"].get("restic") == version)


def check_disk(guest: Guest) -> None:
    """Other files exhaust the data disk. That is reported, and evicts nothing."""
    before = containers(guest)
    guest.run("mkdir /srv/other; fallocate -l $(($(stat -fc '%a * %S' /srv) - 1000000)) /srv/other/large")
    wait_cause(guest, "disk-low", f"{VOLUMES} has less than 5% of its space")
    guest.run("cd /srv/other; rm large; seq $(($(stat -fc %d /srv) - 2)) | xargs touch")
    wait_cause(guest, "disk-low", f"{VOLUMES} has less than 5% of its inodes")
    guest.run("rm -r /srv/other; fallocate -l $(($(stat -fc '%a * %S' /) - 300000000)) /large")
    wait_cause(guest, "disk-low", "files outside tasks and volumes")
    guest.run("rm /large")
    wait_ended(guest, "disk-low")
    assert containers(guest) == before


def containers(guest: Guest) -> list[int]:
    """Returns the first process of each of the three services."""
    return [pid_of(guest, it) for it in ("sh -c cd /data.*", "sleep 7777", "busybox httpd -f -p 8080 -h /")]


def check_memory(guest: Guest) -> None:
    """Another program takes the memory. That is reported, and evicts nothing."""
    before, size_mb = containers(guest), meminfo_mb(guest, "MemAvailable") - MEMORY_MB // 16
    guest.run(f"mkdir /hog; mount -t tmpfs -o size=100%,huge=always hog /hog; fallocate -l {size_mb}M /hog/file")
    wait_cause(guest, "memory-low", "outside containers")
    guest.run("umount /hog")
    wait_ended(guest, "memory-low")
    assert containers(guest) == before


def check_balloon(guest: Guest) -> None:
    """After the hypervisor has taken 36 MB, an upgrade restarts the agent with its id, its size and its containers."""
    agent, before, total_mb = active_agent(guest), containers(guest), meminfo_mb(guest, "MemTotal")
    guest.change_hardware(f"balloon {MEMORY_MB - 36}")
    wait("the smaller memory", lambda: record(guest)["memoryMb"] == total_mb - 36)
    check_upgrade(guest)
    # The revocable resources follow with the new agent's first estimate.
    wait("the same resources", lambda: active_agent(guest)["resources"] == agent["resources"])
    assert active_agent(guest)["id"] == agent["id"]
    assert containers(guest) == before and not record(guest)["shortfalls"]
    assert page(guest) == OTHER_PAGE
    # The new agent still gets the results of the old shim's checks.
    guest.run(f"touch /proc/{before[2]}/root/hang")
    wait_cause(guest, "service-down", "team/site/web")
    guest.run(f"rm /proc/{before[2]}/root/hang")
    wait_ended(guest, "service-down")


def reboot_for_maintenance(guest: Guest, options: list[str]) -> None:
    """The host returns with less memory and without its data disk. It keeps its id, and offers the memory that it has."""
    agent, machine = active_agent(guest)["id"], f"node1/{ADDRESS}"
    guest.run(f"mesolith maintenance schedule {machine}; mesolith maintenance start {machine}")
    wait("the drain", lambda: [it.get("drain_info", {}).get("state") for it in guest.get(MASTER, "/slaves")["slaves"]] == ["DRAINED"])
    guest.power_off()
    guest.options = options
    guest.power_on()
    guest.wait_booted()
    assert not record(guest)["shortfalls"] and "node1" in causes(guest, "agent-maintenance")
    guest.run(f"mesolith maintenance stop {machine}")
    after = active_agent(guest)
    assert (after["id"], after["resources"]["mem"]) == (agent, meminfo_mb(guest, "MemTotal") // 2), after
    wait_ended(guest, "agent-maintenance")
    assert guest.run("systemctl show --value --property NRestarts mesolith-agent mesolith-master").split() == ["0", "0"]


def check_port_after_reboot(guest: Guest) -> None:
    """The other program gets its port although the agent started first. Once it is removed, the site is served."""
    marker = wait_cause(guest, "proxy-failing", "foreign-port-80").split("delete ")[1].split()[0]
    wait("the proxy", lambda: 443 in record(guest)["ports"])
    guest.run("systemctl start other")
    wait("the other program", lambda: page(guest) == OTHER_PAGE)
    guest.run(f"systemctl stop other; rm {marker}")
    wait("the site", lambda: page(guest) == PAGE)
    wait_ended(guest, "proxy-failing")


def check_missing_disk(guest: Guest) -> None:
    """No service starts without its data or creates it on the root disk, and each starts by itself once the disk is back."""
    agent = main_pid(guest, "mesolith-agent")
    wait_cause(guest, "data-path-failing", "which is not mounted")
    assert not guest.succeeds(compose(guest, "new", services={"app": NEW}, volumes={"data": {}}) + " up --wait --wait-timeout 3")
    for service in ("/shop/db", "/shop/files", "/new/app"):
        wait(f"the cause of {service}", lambda service=service: re.search(f"{service}: .*not mounted", causes(guest, "service-down")))
    assert guest.run(f"find /srv {VOLUMES} -mindepth 1") == ""
    guest.change_hardware(f"device_add {DISK}")
    wait("the disk", lambda: guest.succeeds("test -b /dev/vda"))
    guest.run("mount --all")
    wait_ended(guest, "service-down")
    database, files, _ = containers(guest)
    assert guest.run(f"cat /proc/{database}/root/data/note /proc/{files}/root/files/note").split() == ["kept", "kept"]
    pid_of(guest, "sleep 6666")
    assert guest.run("cat /srv/volumes/roles/*/new.*/note") == "new"
    wait_ended(guest, "data-path-failing")
    assert main_pid(guest, "mesolith-agent") == agent


def check_removal(guest: Guest) -> None:
    """Removing the package stops the daemons, and warns that the containers keep running."""
    before = containers(guest)
    assert "run `mesolith leave` before you remove it" in guest.run("dpkg --remove mesolith 2>&1")
    assert guest.attempt("systemctl is-active mesolith-agent mesolith-master").stdout.split() == ["inactive"] * 2
    assert containers(guest) == before and page(guest) == PAGE
