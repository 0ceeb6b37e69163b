"""Hosts that other programs share, and that change: routes, a VPN, missing tools, port 80, less memory, NAT and retirement."""

import json
import os
import random
import re
import socket
import subprocess
from pathlib import Path

from daemons import TIMEOUT, require, wait
from docker_run.images import save_all
from managed import GATEWAY, Host, Hosts, ip
from overlay import overview, wait_joined

from scenarios.image_push import save, small_layer

RANGE = "172.24.0.0/14"
PAGE = "confidential-page"
SERVE = f"echo {PAGE} > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"
ETH_P_ALL = 3


def run(mesolith: str, _: random.Random) -> None:
    require(busybox="busybox-static", nft="nftables", restic="restic", wg="wireguard-tools")
    with Hosts(mesolith, 3) as hosts:
        a, b, c = hosts
        save_all(hosts.registry)
        for host in (b, c):
            isolate_mounts(host)
        ip(f"route add 10.0.0.0/8 via {GATEWAY}", *a.enter)
        volumes = b.work_dir / "agent/volumes"
        volumes.mkdir(parents=True)
        b.run("sh", "-ec", f"mount -t tmpfs -o size=8m,nr_inodes=200 disk {volumes}; mkdir {volumes}/lost+found")
        set_memory(c, 4000)
        agents, masters = a.init("--no-encryption")
        b.join(masters)
        c.join(agents)
        wait_joined(hosts)
        check_range(hosts)
        check_record(hosts, b, volumes)
        move_work_dir(c)
        hosts.cli("service", "run", "web", "--image=plain", "--port=http:8080", f"--constraint=hostname:IS:{c.name}", "--", SERVE)
        check_vpn(hosts, c)
        check_encryption(hosts, a, c)
        check_shrinking(hosts, c)
        check_foreign_port(hosts, b)
        check_new_name(hosts, b)
        check_push_through_follower(hosts)
        check_retirement(hosts)


def isolate_mounts(host: Host) -> None:
    """Gives a host its own mounts, so that it can lack a program or have other memory."""
    holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
    holder.stdout.readline()
    host.enter.append(f"--mount=/proc/{holder.pid}/ns/mnt")


def set_memory(host: Host, megabytes: int) -> None:
    path = host.hosts.directory / f"{host.name}.meminfo"
    is_new, fields = not path.exists(), "MemTotal|MemFree|MemAvailable"
    path.write_text(re.sub(rf"(?m)^({fields}):.*", rf"\1: {megabytes * 1024} kB", Path("/proc/meminfo").read_text()))
    if is_new:
        host.run("mount", "--bind", path, "/proc/meminfo")


def record(host: Host) -> dict:
    return wait("the record", lambda: json.loads(host.hosts.cli("node", "inspect", host.name, "--json"))[0]["record"])


def causes(hosts: Hosts, code: str) -> str:
    status, body = hosts.request("GET", "/api/conditions")
    assert status == 200, body
    current = [it for it in json.loads(body)["conditions"] if it["code"] == code]
    return "\n".join(f"{it['object']}: {it['cause']}" for it in current)


def refusal(hosts: Hosts, *words: str) -> str:
    result = hosts.cli(*words, check=False)
    assert result.returncode == 1, result
    return result.stderr


def check_range(hosts: Hosts) -> None:
    assert overview(hosts)["range"] == RANGE
    assert "On host1, the range overlaps the route to 10.0.0.0/8 on eth0" in refusal(hosts, "network", "configure", "--range=10.60.0.0/16")
    assert overview(hosts)["range"] == RANGE


def check_record(hosts: Hosts, host: Host, volumes: Path) -> None:
    found = record(host)
    assert found["tools"]["restic"] == host.run("restic", "version").stdout.split()[1], found
    assert found["kernel"] == os.uname().release and 5051 in found["ports"], found
    assert found["swapMb"] == int(host.run("free", "-k").stdout.splitlines()[2].split()[1]) // 1024, found
    assert [(it["sizeMb"], it["inodes"]) for it in found["dataPaths"] if it["path"] == str(volumes)] == [(8, 200)], found
    assert "10.77.0.0/24 on eth0" in hosts.cli("node", "inspect")
    assert "no agent has this hostname" in refusal(hosts, "node", "inspect", "other")
    host.run("sh", "-c", f"cd {volumes}/lost+found; seq 200 | xargs touch", check=False)
    wait("the lack of inodes", lambda: f"{volumes} has less than 5% of its inodes" in causes(hosts, "disk-low"))
    host.run("sh", "-ec", f"rm {volumes}/lost+found/*; mount -o remount,ro {volumes}")
    wait("the read-only disk", lambda: f"{volumes}: its filesystem is read-only" in causes(hosts, "data-path-failing"))
    host.run("mount", "-o", "remount,rw", volumes)


def move_work_dir(host: Host) -> None:
    """The old directory stays, as after a copy to another disk."""
    host.stop()
    moved = host.work_dir.with_name(f"{host.name}-moved")
    host.run("cp", "-ax", host.work_dir, moved)
    host.work_dir = moved
    host.start()


def fetch(hosts: Hosts, client: Host) -> str:
    [service] = [it for it in overview(hosts)["services"] if it["id"] == "/web"]
    return client.run("timeout", "5", "busybox", "wget", "-qO-", f"http://{service['address']}:8080", check=False).stdout.strip()


def check_vpn(hosts: Hosts, host: Host) -> None:
    ip(f"route add 172.16.0.0/12 via {GATEWAY} table 52; rule add lookup 52 priority 100", *host.enter)
    wait("the diagnosis", lambda: "172.16.0.0/12 on eth0 in table 52" in causes(hosts, "network-failing"))
    links = wait("the broken links", lambda: causes(hosts, "link-failing"))
    assert f"a policy route on {host.name}" in links and "UDP" not in links, links
    host.run(*re.search(r"`(ip rule .*?)`", causes(hosts, "network-failing"))[1].split())
    wait("the remedy's effect", lambda: not causes(hosts, "network-failing") and not causes(hosts, "link-failing"))


def is_readable_on_the_wire(hosts: Hosts, client: Host, server: Host) -> bool:
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL)) as capture:
        capture.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
        capture.bind((server.name, 0))
        wait("the page", lambda: fetch(hosts, client) == PAGE)
        capture.setblocking(False)
        try:
            while PAGE.encode() not in capture.recv(1 << 16):
                pass
        except BlockingIOError:
            return False
        return True


def check_encryption(hosts: Hosts, client: Host, server: Host) -> None:
    turn_on, program = ("network", "configure", "--encryption=on"), server.run("which", "wg").stdout.strip()
    assert is_readable_on_the_wire(hosts, client, server)
    server.run("mount", "--bind", "/dev/null", program)
    wait("the missing program", lambda: "wg" not in record(server)["tools"])
    assert f"On {server.name}, `wg` is missing" in refusal(hosts, *turn_on)
    assert "through VXLAN" in hosts.cli("network", "show") and fetch(hosts, client) == PAGE

    # A program that is installed but broken passes the check, and fails the confirmation.
    server.run("sh", "-ec", f"umount {program}; mount --bind /bin/false {program}")
    assert "still sends plaintext" in refusal(hosts, *turn_on)
    assert "not confirmed on 1 host" in hosts.cli("network", "show").splitlines()[0] and not overview(hosts)["encryption"]

    server.run("umount", "--lazy", program)
    hosts.cli(*turn_on)
    assert "through WireGuard" in hosts.cli("network", "show") and overview(hosts)["encryption"]
    assert not is_readable_on_the_wire(hosts, client, server)


def check_shrinking(hosts: Hosts, host: Host) -> None:
    def restart_with(megabytes: int) -> tuple[str, float]:
        host.stop()
        set_memory(host, megabytes)
        host.start()
        [agent] = [it for it in json.loads(hosts.request("GET", "/slaves")[1])["slaves"] if it["hostname"] == host.name]
        return agent["id"], agent["resources"]["mem"]

    def instances() -> list[str]:
        return [it["id"] for it in json.loads(hosts.cli("service", "show", "web", "--json"))["instances"]]

    agent, before = json.loads(hosts.cli("node", "inspect", host.name, "--json"))[0]["agentId"], instances()
    assert restart_with(3964) == (agent, 2976) and not record(host)["shortfalls"]
    assert restart_with(3000) == (agent, 2976) and instances() == before
    wait("the shortfall", lambda: "offers mem:2976" in causes(hosts, "host-shrunk"))
    hosts.cli("service", "remove", "web")
    wait("an idle agent", lambda: not json.loads(hosts.cli("task", "list", "--json")))
    assert restart_with(3000) == (agent, 1976) and not record(host)["shortfalls"]


def check_foreign_port(hosts: Hosts, host: Host) -> None:
    def serve(port: int) -> subprocess.Popen:
        server = subprocess.Popen([*host.enter, "busybox", "httpd", "-f", "-p", str(port), "-h", hosts.directory])
        wait("the other program", lambda: server.poll() is None and port in record(host)["ports"])
        return server

    def open_ports() -> list[int]:
        proxies = json.loads(hosts.cli("ingress", "show", "--json"))["proxies"]
        return next((it["ports"] for it in proxies if it["hostname"] == host.name), [])

    servers = [serve(80), serve(8000)]
    hosts.cli("service", "run", "site", "--image=plain", "--port=http:8080", "--host=site.test", "--", SERVE)
    marker = wait("the conflict", lambda: re.search(r"port 80: .* delete (\S+)", causes(hosts, "proxy-failing")))[1]
    assert f"On {host.name}, another program" in refusal(hosts, "ingress", "configure", "--http-port=8000")
    for server in servers:
        server.terminate()
        server.wait(TIMEOUT)
    host.stop()
    host.start()
    wait("the restarted agent's report", lambda: open_ports() == [443] and marker in causes(hosts, "proxy-failing"))
    assert 80 not in record(host)["ports"]
    Path(marker).unlink()
    wait("the released port", lambda: open_ports() == [80, 443])
    hosts.cli("ingress", "configure", "--http-port=8000")
    assert open_ports() == [8000, 443]
    hosts.cli("service", "remove", "site")


def check_new_name(hosts: Hosts, master: Host) -> None:
    master.run(*master.command("join", "--foreground", "--alt-name=public.test"))
    with socket.create_connection((master.ip, 5050), TIMEOUT) as connection:
        hosts.context().wrap_socket(connection, server_hostname="public.test").close()


def check_push_through_follower(hosts: Hosts) -> None:
    leader, token = hosts.leader(), hosts.cli("token", "create").split()[-1]
    [follower] = [it for it in hosts.masters() if it is not leader]
    environment = hosts.environment | {"XDG_CONFIG_HOME": str(hosts.directory / "no-config"), "MESOLITH_TOKEN": token}
    environment |= {"MESOLITH_MASTER": follower.address, "MESOLITH_CA": (follower.work_dir / "node/ca.pem").read_text()}
    archive = save(hosts.directory / "web.tar", [small_layer(os.urandom(1 << 20).hex())], architecture="s390x")
    ip(f"route add unreachable {leader.ip}")
    result = hosts.cli("image", "push", archive, "web:1", env=environment, check=False)
    ip(f"route delete unreachable {leader.ip}")
    assert result.returncode == 0 and "sent 1 of 1 layers" in result.stderr, result
    assert "warning: the image is for s390x" in result.stderr, result


def check_retirement(hosts: Hosts) -> None:
    def holders() -> list[Host]:
        return [it for it in hosts if len(list(it.work_dir.glob("agent/images/pushed/*/*"))) == 2]

    def copies() -> int:
        return json.loads(hosts.cli("image", "list", "--json"))[0]["hosts"]

    first, second, last = sorted(hosts, key=lambda it: it not in holders())
    hosts.cli("agent", "drain", first.name, "--mark-gone", "--wait")
    hosts.cli("agent", "gone", second.name, "--yes")
    assert last in holders() and copies() == 1
    for words in (("drain", "--mark-gone"), ("gone", "--yes")):
        assert "no other agent can take the pushed images" in refusal(hosts, "agent", *words, last.name)
    assert copies() == 1
