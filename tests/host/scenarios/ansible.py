"""Runs the Ansible role against four guests: three masters, of which one is also an agent, and another agent."""

import json
import os
import re
import subprocess
import time
from pathlib import Path

from guest import Guest, wait
from testbed import Testbed, main_pid

PLAYBOOK = Path(__file__).parents[3] / "cli/package/ansible/site.yml"
MASTERS, AGENTS = ["node1", "node2", "node3"], ["node3", "node4"]
# The default timing would keep emulated masters busy.
MASTER_FLAGS = {"raft-heartbeat-interval": "1secs", "raft_election_timeout": "15secs"}
ADDRESSES = ",".join(f"10.0.3.{name[-1]}:5050" for name in MASTERS)


def start_guests(testbed: Testbed, count: int = 4) -> dict[str, Guest]:
    """Boots guests whose second interfaces share a hub in the first guest's qemu."""
    testbed.close()
    guests, sockets = {}, {number: testbed.work / f"link{number}" for number in range(2, count + 1)}
    for number in range(1, count + 1):
        options = ["-device", f"virtio-net-pci,netdev=lan,mac=52:54:00:00:01:0{number},romfile="]
        if number == 1:
            options += ["-netdev", "hubport,id=lan,hubid=0"]
            for peer, path in sockets.items():
                path.unlink(missing_ok=True)
                options += ["-netdev", f"stream,id=link{peer},server=on,addr.type=unix,addr.path={path}"]
                options += ["-netdev", f"hubport,id=port{peer},hubid=0,netdev=link{peer}"]
        else:
            wait("the hub", sockets[number].exists)
            options += ["-netdev", f"stream,id=lan,server=off,addr.type=unix,addr.path={sockets[number]}"]
        guests[f"node{number}"] = testbed.start_guest(f"node{number}", options)
    for name, guest in guests.items():
        guest.wait_booted()
        # As on any Debian host, the host's own name resolves to a loopback address.
        hosts = "".join(f"{'127.0.1.1' if other == name else f'10.0.3.{other[-1]}'} {other}\n" for other in guests)
        guest.run(f"echo '127.0.0.1 localhost\n{hosts}' >/etc/hosts; ip address add 10.0.3.{name[-1]}/24 dev eth1; ip link set eth1 up")
    return guests


def write_inventory(directory: Path, guests: dict[str, Guest]) -> None:
    def group(names: list[str]) -> dict:
        return {"hosts": {it: {"ansible_ssh_args": f"-F {guests[it].ssh_config}", "mesolith_ip": f"10.0.3.{it[-1]}"} for it in names}}

    variables = {"ansible_python_interpreter": "/usr/bin/python3", "mesolith_master_flags": MASTER_FLAGS, "mesolith_agents_per_batch": 1}
    variables |= {"mesolith_agent_flags": {"attributes": "note:it's $HOME"}, "ansible_become": False}
    inventory = {"all": {"vars": variables, "children": {"mesolith_masters": group(MASTERS), "mesolith_agents": group(AGENTS)}}}
    (directory / "inventory.json").write_text(json.dumps(inventory))


def play(directory: Path, *options: str, succeeds: bool = True, **variables: object) -> str:
    """Runs the playbook and returns its output."""
    # The default interval of 1 ms takes CPU time from the guests.
    (directory / "ansible.cfg").write_text("[defaults]\ninternal_poll_interval = 0.05\n")
    settings = {"PIPELINING": "1", "TIMEOUT": "120", "HOME": str(directory), "NOCOLOR": "1", "DISPLAY_SKIPPED_HOSTS": "0"}
    settings["CONFIG"] = str(directory / "ansible.cfg")
    environment = os.environ | {f"ANSIBLE_{name}": value for name, value in settings.items()} | {"LC_ALL": "C.UTF-8", "PYTHONPATH": ""}
    command = ["ansible-playbook", "-i", directory / "inventory.json", "-e", json.dumps(variables), *options, PLAYBOOK]
    started = time.monotonic()
    result = subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=3600, check=False)
    print("ansible-playbook", *options, f"exited with {result.returncode} ({time.monotonic() - started:.1f} s)", flush=True)
    assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
    return result.stdout


def changed(output: str, task: str) -> list[str]:
    """Returns the hosts that a task changed, in order."""
    sections = re.findall(rf"^TASK \[mesolith : {task}\].*?\n\n", output, re.MULTILINE | re.DOTALL)
    return re.findall(r"^changed: \[(\w+)", "".join(sections), re.MULTILINE)


def pids(guests: dict[str, Guest]) -> list[int]:
    return [main_pid(guests[name], unit) for unit, names in (("mesolith-master", MASTERS), ("mesolith-agent", AGENTS)) for name in names]


def quorum(guest: Guest) -> list[dict]:
    """Waits for a leader's view of the members. An emulated master can miss the command's timeout."""

    def members() -> list[dict]:
        result = guest.attempt("mesolith quorum show --json")
        return json.loads(result.stdout)["members"] if result.returncode == 0 else []

    return wait("a leader", members)


def unreachable(guest: Guest) -> list[str]:
    return [member["address"] for member in quorum(guest) if not member["reachable"]]


def run(testbed: Testbed) -> None:
    guests, directory = start_guests(testbed), testbed.work / "ansible"
    directory.mkdir(exist_ok=True)
    write_inventory(directory, guests)
    current, upgraded = (str(testbed.payload.directory / name) for name in ("current.deb", "next.deb"))
    # This package is not compressed, so copying it over SSH is slow. The upgrade tests the copy.
    for guest in guests.values():
        guest.run("install -m 644 /mnt/payload/current.deb /var/cache/mesolith.deb")
    play(directory, mesolith_deb=current)
    check_installation(guests)
    check_idempotence(guests, directory, current)
    check_upgrade(guests, directory, upgraded, testbed.payload.next_version)
    check_guards(guests, directory)
    testbed.close()


def check_installation(guests: dict[str, Guest]) -> None:
    """`init` has logged root in on the first master."""
    first = guests["node1"]
    assert [member["voter"] for member in quorum(first)] == [True] * len(MASTERS)
    agents = json.loads(first.run("mesolith agent list --json"))
    assert sorted(agent["hostname"] for agent in agents if agent["active"]) == AGENTS, agents
    assert "it's $HOME" in first.run(f"mesolith agent show {AGENTS[-1]}")
    assert first.run("mesolith execute 'echo over TLS'") == "over TLS"
    assert json.loads(first.run("mesolith node token list --json")) == []
    anonymous = f"mesolith agent list --master {ADDRESSES} --ssl-ca-file /var/lib/mesolith/node/ca.pem"
    assert "authentication required" in guests[AGENTS[-1]].attempt(anonymous).stderr.lower()
    stored = guests[AGENTS[-1]].run("ls /var/lib/mesolith/node").split()
    assert stored == ["ca.pem", "executors.key", "masters", "node.json", "node.key", "node.pem"], stored


def check_idempotence(guests: dict[str, Guest], directory: Path, deb: str) -> None:
    before = pids(guests)
    output = play(directory, mesolith_deb=deb)
    assert re.findall(r"changed=(\d+)", output) == ["0"] * len(guests), output
    assert pids(guests) == before


def check_upgrade(guests: dict[str, Guest], directory: Path, deb: str, version: str) -> None:
    def tasks() -> list[str]:
        return [guests[name].attempt("pgrep -fx 'sleep 100000'").stdout for name in AGENTS]

    first = guests["node1"]
    first.run("mesolith service run idle --per-agent -- sleep 100000")
    wait("a task on each agent", lambda: all(tasks()))
    running, before = tasks(), pids(guests)
    [leader] = ["node" + member["address"].removesuffix(":5050")[-1] for member in quorum(first) if member["leader"]]
    output = play(directory, mesolith_deb=deb)
    restarted = changed(output, "Restart the master")
    assert sorted(restarted) == MASTERS and restarted[-1] == leader, output
    assert changed(output, "Transfer leadership") == [leader], output
    assert changed(output, "Restart the agent") == AGENTS, output
    assert all(new not in (0, old) for old, new in zip(before, pids(guests)))
    assert all(guest.run("dpkg-query --show --showformat '${Version}' mesolith") == version for guest in guests.values())
    wait("all masters", lambda: not unreachable(first))
    assert tasks() == running


def check_guards(guests: dict[str, Guest], directory: Path) -> None:
    """An invalid flag and a missing master each fail the run before it restarts anything."""
    before = pids(guests)
    assert "failed to validate" in play(directory, "--limit=node4", succeeds=False, mesolith_agent_flags={"gc_delay": "soon"})
    assert pids(guests) == before

    guests["node2"].run("systemctl stop mesolith-master")
    flags = MASTER_FLAGS | {"cluster": "renamed"}
    wait("the leader to miss the stopped master", lambda: unreachable(guests["node1"]) == ["10.0.3.2:5050"])
    output = play(directory, "--limit=node1", succeeds=False, mesolith_master_flags=flags, mesolith_retries=1)
    assert "Wait until all other masters are reachable" in output and pids(guests)[0] == before[0], output
    # The next run changes no file, but must still restart the master.
    guests["node2"].run("systemctl start mesolith-master")
    output = play(directory, "--limit=node1", mesolith_master_flags=flags)
    assert (changed(output, "Write the flags"), changed(output, "Restart the master")) == ([], ["node1"]), output
