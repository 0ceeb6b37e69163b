"""Nodes change their addresses, names and roles in place, clones are rejected, broken links are named, and hosts leave."""

import json
import shutil
import subprocess
import time
from pathlib import Path
from random import Random

from daemons import require, wait
from managed import GATEWAY, Host, Hosts, ip
from web.clients import Load, Site, application

RESOURCES = "--agent-flag=--resources=cpus:4;mem:4096"


def deploy(hosts: Hosts, instances: int) -> Site:
    """Runs one instance on each host, and returns the site at the first."""
    flags = ["--network=cluster", "--port=http:8080", "--health-http=/", "--host=web.test", "--constraint=hostname:UNIQUE"]
    hosts.cli("service", "run", "web", f"-n{instances}", *flags, "--", f"{application(hosts.directory)} 8080")
    site = Site("web.test", hosts.all[0].ip)
    wait("the route", lambda: site.get()[0] == 200)
    return site


def tasks(hosts: Hosts) -> list[str]:
    listed = json.loads(hosts.request("GET", "/tasks")[1])["tasks"]
    return sorted(task["id"] for task in listed if task["state"] == "TASK_RUNNING")


def problems(hosts: Hosts) -> str:
    return "\n".join(it["problem"] for it in json.loads(hosts.cli("status", "--json"))["problems"])


def readdress(host: Host, address: str) -> None:
    """Replaces the address of a host whose daemons are stopped."""
    ip(f"address flush dev eth0; address add {address}/24 dev eth0; route replace default via {GATEWAY}", *host.enter)
    host.ip, host.address = address, f"{address}:5050"


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables")
    with Hosts(mesolith, 4) as hosts:
        first, second, third, spare = hosts
        for_agents, for_masters = first.init(RESOURCES)
        second.join(for_agents, RESOURCES)
        third.join(for_agents, RESOURCES)
        site = deploy(hosts, 3)
        hosts.cli("service", "run", "db", "--volume=data=16", f"--constraint=hostname:IS:{third.name}", "--", "echo 1 >data/row; sleep 1d")
        running = tasks(hosts)
        with Load([site]) as load:
            second.stop()
            check_foreign_journal(second, for_masters)
            second.start(for_masters, "--alt-name=cluster.test")
            assert hosts.nodes()[second.name]["quorum"] == "voter"
            load.check("a promotion")
            for host, address in ((second, "10.77.0.102"), (third, "10.77.0.103")):
                host.stop()
                readdress(host, address)
                host.start()
                node = hosts.nodes()[host.name]
                assert (node["ip"], bool(node["agent"])) == (address, True), node
                load.check(f"the change of {host.name}'s address")
            check_clone(hosts, third, spare)
            load.check("a clone")
        assert tasks(hosts) == running
        check_broken_link(hosts, site, third)
        check_demotion(hosts, second)
        check_leave(hosts, third)
        check_promotion_after_demotion(hosts, second)


def check_foreign_journal(host: Host, token: str) -> None:
    (file := host.work_dir / "master/identity").parent.mkdir(exist_ok=True)
    file.touch()
    assert "another master" in host.run(*host.command("join", "--foreground", token), check=False).stderr
    host.run(*host.command("join", "--no-start", token))
    assert file.exists()
    file.unlink()


def check_clone(hosts: Hosts, original: Host, copy: Host) -> None:
    shutil.copytree(original.work_dir / "node", copy.work_dir / "node")
    # Another machine has another /run, in which `leave` finds the containers.
    copy.enter += ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs /run && exec "$@"', "-"]
    join = [hosts.mesolith, "join", "--foreground", f"--work-dir={copy.work_dir}"]
    for flags in ([], ["--replace"]):
        result = copy.run(*join, *flags, check=False)
        assert result.returncode == 1 and f"copy of node '{original.name}'" in result.stderr, result
    assert f"the machine at {copy.ip} has a copy of node '{original.name}'" in problems(hosts)
    copy.run(hosts.mesolith, "leave", "--force", f"--work-dir={copy.work_dir}")
    assert not copy.work_dir.exists() and hosts.nodes()[original.name]["agent"]


def check_broken_link(hosts: Hosts, site: Site, host: Host) -> None:
    rules = "add table inet wall; add chain inet wall in { type filter hook input priority 5; }; add rule inet wall in udp dport 51873 drop"
    host.run("nft", rules)
    wait("the report", lambda: f"host1 cannot reach {host.name} through the tunnel; open UDP port 51873" in problems(hosts))
    first = hosts.all[0]
    wait("the avoidance", lambda: "elements" in first.run("nft", "list set ip mesolith avoided").stdout)
    assert {site.get()[0] for _ in range(20)} == {200}
    host.run("nft", "delete table inet wall")
    wait("the repair", lambda: "tunnel" not in problems(hosts))


def check_demotion(hosts: Hosts, host: Host) -> None:
    generation = hosts.nodes()[host.name]["ca_generation"]
    host.run(*host.command("join", "--demote", "--no-start"))
    host.stop()
    host.start()
    node = hosts.nodes()[host.name]
    assert (node["role"], node["quorum"]) == ("agent", None) and node["ca_generation"] > generation, node
    assert not (host.work_dir / "node/authority.json").exists()


def check_promotion_after_demotion(hosts: Hosts, host: Host) -> None:
    host.stop()
    host.join(hosts.token(master=True))
    assert hosts.nodes()[host.name]["quorum"] == "voter"


def check_leave(hosts: Hosts, host: Host) -> None:
    leave = [hosts.mesolith, "leave", f"--work-dir={host.work_dir}"]
    ip("link set eth0 address 02:00:00:00:00:03", *host.enter)
    result = host.run(*leave, check=False)
    assert result.returncode == 1 and "other hardware" in result.stderr, result
    host.run(*host.command("join", "--replace", "--no-start"))
    result = host.run(*leave, check=False)
    assert result.returncode == 1 and "persistent volumes" in result.stderr, result
    host.run(*leave, "--force")
    assert host.name not in hosts.nodes()
    [kept] = host.work_dir.iterdir()
    assert [row.read_text() for row in kept.glob("volumes/roles/*/*/row")] == ["1\n"]
    assert "msl" not in host.run("ip", "link").stdout and str(host.work_dir) not in Path("/proc/mounts").read_text()
    host.process.wait()
    host.join(hosts.token(), RESOURCES)


def back_up(master: Host) -> None:
    hosts = master.hosts
    hosts.cli("backup", "create", hosts.directory / "backup")
    hosts.cli("secret", "key", "export", hosts.directory / "keys", f"--work-dir={master.work_dir}")


def restore(*masters: Host) -> None:
    """Restarts the masters from the result of `back_up`."""
    first, hosts = masters[0], masters[0].hosts
    for host in masters:
        host.stop()
        shutil.rmtree(host.work_dir / "master")
    flags = [f"--work-dir={first.work_dir / 'master'}", f"--address={first.address}", f"--keys={hosts.directory / 'keys'}"]
    first.run(hosts.mesolith, "backup", "restore", hosts.directory / "backup", *flags)
    for host in masters:
        host.start()


def run_restore(mesolith: str, _: Random) -> None:
    """A restore of the journal keeps a later address and role, and a host that it lacks joins again after its certificate has expired."""
    require(nft="nftables", openssl="openssl")
    with Hosts(mesolith, 4) as hosts:
        first, promoted, moved, late = hosts
        for_agents, for_masters = first.init(RESOURCES, "--certificate-lifetime=40secs")
        for host in (promoted, moved):
            host.join(for_agents, RESOURCES)
        back_up(first)
        late.join(for_agents, RESOURCES)
        for host in (late, promoted, moved):
            host.stop()
        expired_at = time.monotonic() + 41
        readdress(moved, "10.77.0.103")
        moved.start()
        promoted.start(for_masters)
        restore(first, promoted)
        wait("the moved agent", lambda: (it := hosts.nodes()[moved.name])["ip"] == moved.ip and it["agent"])
        assert hosts.nodes()[promoted.name]["quorum"] == "voter"
        time.sleep(max(0, expired_at - time.monotonic()))
        late.join(hosts.token())
        assert hosts.nodes()[late.name]["agent"]
    with Hosts(mesolith, 3) as hosts:
        check_lost_changes(hosts)
    with Hosts(mesolith, 2) as hosts:
        check_late_demotion(hosts)


def check_late_demotion(hosts: Hosts) -> None:
    """A demoted host gets no master's certificate from restored masters that no longer trust its own."""
    first, demoted = hosts
    demoted.join(first.init(RESOURCES)[1], RESOURCES)
    back_up(first)
    check_demotion(hosts, demoted)
    demoted.stop()
    restore(first)
    wait("the rotation", lambda: hosts.request("POST", "/nodes/rotate-ca", {})[0] == 200)
    demoted.start()
    wait("the demotion", lambda: (it := hosts.nodes()[demoted.name])["role"] == "agent" and it["agent"])


def check_lost_changes(hosts: Hosts) -> None:
    """Restored masters repeat a demotion. A change that only a certificate of an earlier CA shows needs `join`."""
    first, demoted, aliased = hosts
    for_agents, for_masters = first.init(RESOURCES)
    demoted.join(for_masters, RESOURCES)
    aliased.join(for_agents, RESOURCES)
    back_up(first)
    aliased.stop()
    aliased.run(*aliased.command("join", "--no-start", for_agents, "--alt-name=alias.test"))
    check_demotion(hosts, demoted)
    generation = hosts.nodes()[demoted.name]["ca_generation"]
    restore(first)
    wait("the demotion", lambda: (it := hosts.nodes()[demoted.name])["role"] == "agent" and it["ca_generation"] > generation)

    def has_alias() -> bool:
        return "alias.test" in aliased.run("openssl", "x509", "-noout", "-text", "-in", aliased.certificate[0]).stdout

    aliased.start()
    wait("a certificate from the outdated record", lambda: not has_alias())
    aliased.run(*aliased.command("join", "--no-start", hosts.token()))
    assert has_alias()


def run_all_at_once(mesolith: str, _: Random) -> None:
    """All hosts move to other addresses, two of them swap theirs, and a master that has missed a rotation returns without a leader."""
    require(nft="nftables")
    with Hosts(mesolith, 4) as hosts:
        first, second, third, agent = hosts
        for_agents, for_masters = first.init(RESOURCES, "--certificate-lifetime=1hrs")
        for host, token in ((second, for_masters), (third, for_masters), (agent, for_agents)):
            host.join(token, RESOURCES)
        deploy(hosts, 4)
        running = tasks(hosts)
        for host in hosts:
            host.stop()
        for host, last in zip(hosts, (101, 3, 2, 104), strict=True):
            readdress(host, f"10.77.0.{last}")
        masters = f"--masters={first.ip},{second.ip},{third.ip}"
        for host in hosts:
            host.start(masters, f"--ip={host.ip}", detach=True)
        for host in hosts:
            host.wait_ready()
        assert {name: it["ip"] for name, it in hosts.nodes().items()} == {it.name: it.ip for it in hosts}
        assert tasks(hosts) == running
        wait("the site", lambda: all(Site("web.test", it.ip).get()[0] == 200 for it in hosts for _ in range(4)))

        third.stop()
        agent.stop()
        hosts.request("POST", "/nodes/rotate-ca", {})
        wait("the new CA", lambda: all(it["ca_generation"] == 2 for name, it in hosts.nodes().items() if name in ("host1", "host2")))
        for host in (first, second):
            host.stop()
        # As after the ten minutes in which the previous CA is trusted.
        current = json.loads((first.work_dir / "node/authority.json").read_text())["certificate"]
        (first.work_dir / "node/ca.pem").write_text(current)
        first.start(detach=True)
        third.start()
        agent.start()
        assert hosts.nodes()[third.name]["ca_generation"] == 2


def run_nat(mesolith: str, _: Random) -> None:
    """A host behind 1:1 NAT names its problem, until it advertises its public address."""
    require(nft="nftables")
    with Hosts(mesolith, 2) as hosts:
        first, second = hosts
        token, _ = first.init(RESOURCES)
        public, private = "10.77.0.50", "192.168.9.2"
        ip(f"link set {second.name} nomaster; address add 192.168.9.1/24 dev {second.name}; address add {public}/24 dev lan")
        ip(f"address flush dev eth0; address add {private}/24 dev eth0; route replace default via 192.168.9.1", *second.enter)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        subprocess.run(["nft", "-f-"], text=True, check=True, input=f"""table ip nat {{
            chain in {{ type nat hook prerouting priority -100; ip daddr {public} dnat to {private}; }}
            chain out {{ type nat hook postrouting priority 100; ip saddr {private} snat to {public}; }}
            chain wall {{ type filter hook forward priority 0; ip daddr {private} ct status & dnat == 0 ct state new drop; }}
        }}""")
        second.join(token, RESOURCES)
        assert "--advertise-ip" in second.log()
        second.stop()
        second.start(f"--advertise-ip={public}")
        site = deploy(hosts, 2)
        wait("the links", lambda: not problems(hosts))
        assert {site.get()[0] for _ in range(10)} == {200}
        check_late_network(hosts, first)
        check_removed_flags(hosts, second)


def check_removed_flags(hosts: Hosts, host: Host) -> None:
    def flags() -> str:
        return host.run(hosts.mesolith, "node", "run", "agent", f"--work-dir={host.work_dir}", "--", "--check").stdout

    assert "4096" in flags()
    host.stop()
    # The machine may have less than the removed flag declares.
    hosts.environment["MESOLITH_RECONFIGURATION_POLICY"] = "any"
    host.start("--agent-flag=")
    assert "4096" not in flags()


def check_late_network(hosts: Hosts, master: Host) -> None:
    """A master that boots without its network does not move to the address of a bridge."""
    master.stop()
    ip("address flush dev eth0; link add docker0 type bridge; address add 172.17.0.1/16 dev docker0; link set docker0 up", *master.enter)
    result = master.run(hosts.mesolith, "node", "run", "master", f"--work-dir={master.work_dir}", check=False)
    assert result.returncode == 1 and "its network seems down" in result.stderr, result
    readdress(master, master.ip)
    master.start()
    assert hosts.nodes()[master.name]["ip"] == master.ip
