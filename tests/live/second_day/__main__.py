"""The first process of the scenario's namespaces: python -m second_day MESOLITH DIRECTORY CACHE APPLICATION"""

import contextlib
import json
import shutil
import signal
import sys
from pathlib import Path

from cluster import descendants, kill
from contained import private_hosts
from daemons import wait
from managed import Host, ip
from tenants.team import start_team

from second_day import images
from second_day.applications import APPLICATIONS, Application, eventually


def crash(application: Application) -> None:
    victims = {}
    for pid in descendants():
        with contextlib.suppress(OSError):
            if (name := Path(f"/proc/{pid}/comm").read_text().strip()) in application.processes:
                victims[pid] = name
    assert set(victims.values()) == set(application.processes), victims
    for pid in victims:
        kill(pid)


def stop_and_start(application: Application) -> None:
    application.compose("stop")
    assert not application.compose("ps", "-q")
    application.compose("start")


def check_out_again(application: Application) -> None:
    # Without Git, a checkout is recognized by the names of its directory and of the parent.
    parent = application.hosts.directory / "another" / application.directory.parent.name
    application.directory = shutil.copytree(application.directory, parent / application.name)
    application.compose("up", "--wait")


def reboot(application: Application) -> None:
    """Kills every process, and starts all hosts with new network namespaces, runtime directories and boot ids."""
    hosts = application.hosts
    for host in hosts:
        host.stop(signal.SIGKILL)
        ip(f"link delete {host.name}")
    hosts.kill_all()
    hosts.remove_leftovers()
    ip("neighbour flush dev lan")
    for index, old in enumerate(hosts.all):
        host = hosts.all[index] = Host(hosts, index + 1)
        host.verb = old.verb
        host.assign_boot_id()
        host.start()


EVENTS = {
    "up": lambda it: it.compose("up", "--wait"),
    "crash": crash,
    "restart": lambda it: it.compose("restart"),
    "stop": stop_and_start,
    "update": lambda it: it.update(),
    "checkout": check_out_again,
    "reboot": reboot,
    "down": lambda it: it.down_and_up(),
}


def run_events(application: Application) -> None:
    """After each event, the application must have all earlier items, and accept another."""
    stored: list[str] = []

    def check() -> None:
        found = application.items()
        assert sorted(found) == sorted(stored), f"stored {stored}, found {found}"

    for name, event in EVENTS.items():
        if name == "down" and not application.survives_down:
            continue
        print(f"  {application.name}: {name}", flush=True)
        event(application)
        if stored:
            eventually(check)
        application.store(name)
        stored.append(name)
        eventually(check)


def main(mesolith: str, directory: Path, cache: Path, kind: type[Application]) -> None:
    with private_hosts(mesolith, directory, 3) as hosts:
        hosts.registry.mkdir()
        for name in kind.images:
            (hosts.registry / f"{name}.tar").symlink_to(images.build(name, cache))
        application = kind(hosts, start_team(hosts))
        run_events(application)
        application.compose("down", "-v")
        wait("only the volumes of local paths to remain",
             lambda: all(it["name"].endswith(".bind") for it in json.loads(hosts.cli("service", "volumes", "--json"))))


main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]), APPLICATIONS[sys.argv[4]])
