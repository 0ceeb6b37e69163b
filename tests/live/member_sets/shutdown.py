"""Shuts an emulated host down as systemd would: its agent, then its containers and its master."""

import shlex
import signal
from pathlib import Path

from cluster import is_running, kill
from daemons import wait
from data_loss.site import Site
from managed import Host, Hosts
from soak.machines import power_off, power_on

UNIT = Path(__file__).resolve().parents[3] / "cli/package/mesolith-containers.service"
STOP = "mesolith agent stop-containers"
# The units' `TimeoutStopSec`.
STOP_SECONDS = 90
FORCED = "cannot stop the members of sets in turn: "


def start_site(hosts: Hosts) -> Site:
    """Creates a cluster whose hosts can shut down, with three masters that tolerate a busy machine."""
    hosts.environment |= {"MESOLITH_RAFT_ELECTION_TIMEOUT": "5secs", "MESOLITH_RAFT_HEARTBEAT_INTERVAL": "250ms"}
    emulate_systemd(hosts)
    return Site(hosts, hosts.all, masters=3)


def emulate_systemd(hosts: Hosts) -> None:
    """Gives the hosts a `systemctl` that says only whether its own host is shutting down."""
    program = hosts.directory / "bin/systemctl"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\n[ -e "{hosts.directory}/$MESOLITH_CGROUPS_ROOT.stopping" ] && echo stopping\n')
    program.chmod(0o755)
    hosts.environment["PATH"] = f"{program.parent}:{hosts.environment['PATH']}"


def shut_down(host: Host) -> str | None:
    """Returns the cause if the host has stopped waiting for its members."""
    flag = host.hosts.directory / f"{host.environment()['MESOLITH_CGROUPS_ROOT']}.stopping"
    flag.touch()
    agent, logged = wait("the agent", lambda: host.daemon("agent")), len(host.log())
    # Its supervisor would restart the daemons.
    host.process.send_signal(signal.SIGSTOP)
    kill(agent, signal.SIGTERM)
    wait(f"the agent of {host.name} to exit", lambda: not is_running(agent), STOP_SECONDS)
    if master := host.daemon("master"):
        kill(master, signal.SIGTERM)
    [command] = [line.removeprefix("ExecStop=") for line in UNIT.read_text().splitlines() if line.startswith("ExecStop=")]
    # Without `--under`, it would stop the containers of all hosts.
    assert STOP in command
    host.run(*shlex.split(command.replace(STOP, f"{host.hosts.mesolith} agent stop-containers --under {host.work_dir}/run")))
    wait(f"the master of {host.name} to exit", lambda: not (master and is_running(master)), STOP_SECONDS)
    flag.unlink()
    power_off(host)
    return next((line.partition(FORCED)[2] for line in host.log()[logged:].splitlines() if FORCED in line), None)


def boot(host: Host) -> None:
    power_on(host)
    host.wait_ready()
