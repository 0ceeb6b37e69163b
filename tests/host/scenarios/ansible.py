"""Runs the Ansible role against four guests: three masters, of which one is also an agent, and another agent."""

import json
import os
import re
import subprocess
from pathlib import Path

from guest import Guest, wait
from testbed import Testbed, main_pid

PLAYBOOK = Path(__file__).parents[3] / "cli/package/ansible/site.yml"
MASTERS, AGENTS = ["node1", "node2", "node3"], ["node3", "node4"]
# The default timing would keep emulated masters busy.
MASTER_FLAGS = {"raft-heartbeat-interval": "1secs", "raft_election_timeout": "15secs"}
CLI = "LIBPROCESS_SSL_CA_FILE=/etc/mesolith/ca.pem mesolith"
ADDRESSES = ",".join(f"{name}:5050" for name in MASTERS)


def start_guests(testbed: Testbed) -> dict[str, Guest]:
    """Boots guests whose second interfaces share a hub in the first guest's qemu."""
    testbed.close()
    guests, sockets = {}, {number: testbed.work / f"link{number}" for number in (2, 3, 4)}
    for number in (1, 2, 3, 4):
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
        return {"hosts": {name: {"ansible_ssh_args": f"-F {guests[name].ssh_config}"} for name in names}}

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
    result = subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=3600, check=False)
    assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
    return result.stdout


def changed(output: str, task: str) -> list[str]:
    """Returns the hosts that a task changed, in order."""
    sections = re.findall(rf"^TASK \[mesolith : {task}\].*?\n\n", output, re.MULTILINE | re.DOTALL)
    return re.findall(r"^changed: \[(\w+)", "".join(sections), re.MULTILINE)


def pids(guests: dict[str, Guest]) -> list[int]:
    return [main_pid(guests[name], unit) for unit, names in (("mesos-master", MASTERS), ("mesos-slave", AGENTS)) for name in names]


def quorum(guest: Guest) -> list[dict]:
    return json.loads(guest.run(f"{CLI} quorum show --json --master {ADDRESSES} --credential /etc/mesolith/master.json"))["members"]


def run(testbed: Testbed) -> None:
    guests, directory = start_guests(testbed), testbed.work / "ansible"
    directory.mkdir(exist_ok=True)
    write_inventory(directory, guests)
    current, upgraded = (str(testbed.payload.directory / name) for name in ("current.deb", "next.deb"))
    play(directory, mesolith_deb=current)
    admin = check_installation(guests, directory / "mesolith-secrets")
    check_idempotence(guests, directory, current)
    check_upgrade(guests, directory, admin, upgraded, testbed.payload.next_version)
    check_guards(guests, directory)
    testbed.close()


def check_installation(guests: dict[str, Guest], secrets: Path) -> str:
    """Returns the command line of the CLI for the administrator on node1."""
    first = guests["node1"]
    first.run(f"echo '{(secrets / 'admin.json').read_text()}' >/root/admin.json")
    admin = f"MESOLITH_MASTER={ADDRESSES} MESOLITH_CREDENTIAL=/root/admin.json {CLI}"
    assert [member["voter"] for member in quorum(first)] == [True] * 3
    agents = json.loads(first.run(f"{admin} agent list --json"))
    assert sorted(agent["hostname"] for agent in agents if agent["active"]) == AGENTS, agents
    assert "it's $HOME" in first.run(f"{admin} agent show node4")
    assert first.run(f"{admin} execute 'echo over TLS'") == "over TLS"
    assert "authentication required" in first.attempt(f"{CLI} agent list --master {ADDRESSES}").stderr.lower()
    assert not first.succeeds(f"mesolith agent list --credential /root/admin.json --master {ADDRESSES}")
    assert guests["node4"].run("ls /etc/mesolith").split() == ["agent.json", "ca.pem", "host.pem", "operators.json"]
    return admin


def check_idempotence(guests: dict[str, Guest], directory: Path, deb: str) -> None:
    before = pids(guests)
    output = play(directory, mesolith_deb=deb)
    assert re.findall(r"changed=(\d+)", output) == ["0"] * 4, output
    assert pids(guests) == before


def check_upgrade(guests: dict[str, Guest], directory: Path, admin: str, deb: str, version: str) -> None:
    def tasks() -> list[str]:
        return [guests[name].attempt("pgrep -fx 'sleep 100000'").stdout for name in AGENTS]

    first = guests["node1"]
    first.run(f"{admin} service run idle --per-agent -- sleep 100000")
    wait("a task on each agent", lambda: all(tasks()))
    running, before = tasks(), pids(guests)
    [leader] = [member["address"].removesuffix(":5050") for member in quorum(first) if member["leader"]]
    output = play(directory, mesolith_deb=deb)
    restarted = changed(output, "Restart the master")
    assert sorted(restarted) == MASTERS and restarted[-1] == leader, output
    assert changed(output, "Transfer leadership") == [leader], output
    assert changed(output, "Restart the agent") == AGENTS, output
    assert all(new not in (0, old) for old, new in zip(before, pids(guests)))
    assert all(guest.run("dpkg-query --show --showformat '${Version}' mesolith") == version for guest in guests.values())
    assert all(member["reachable"] for member in quorum(first))
    assert tasks() == running


def check_guards(guests: dict[str, Guest], directory: Path) -> None:
    """Lost secrets, an invalid flag and a missing master each fail the run before it restarts anything."""
    before = pids(guests)
    assert "lacks the cluster's secrets" in play(directory, "--limit=node4", succeeds=False, mesolith_secrets_dir=f"{directory}/lost")
    assert "failed to validate" in play(directory, "--limit=node4", succeeds=False, mesolith_agent_flags={"gc_delay": "soon"})
    assert pids(guests) == before

    guests["node2"].run("systemctl stop mesos-master")
    flags = MASTER_FLAGS | {"cluster": "renamed"}
    wait("a leader", lambda: guests["node1"].succeeds(f"{CLI} quorum show --master {ADDRESSES} --credential /etc/mesolith/master.json"))
    output = play(directory, "--limit=node1", succeeds=False, mesolith_master_flags=flags, mesolith_retries=1)
    assert "Wait until all other masters are reachable" in output and pids(guests)[0] == before[0], output
    # The next run changes no file, but must still restart the master.
    guests["node2"].run("systemctl start mesos-master")
    output = play(directory, "--limit=node1", mesolith_master_flags=flags)
    assert (changed(output, "Write the flags"), changed(output, "Restart the master")) == ([], ["node1"]), output
