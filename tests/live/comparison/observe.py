"""Turns what containers report into observations: flat mappings whose keys are `SERVICE KIND [DETAIL]`."""

import socket
from collections import defaultdict

from comparison.generate import MIGRATION, Step
from comparison.image import PREPARED
from comparison.probes import Event, Probe

Observation = dict[str, object]

PATHS = "/layer /store /seeded /files /conf /var/lib/conf /app /app/modules /data /state /scratch /single.db"
# Each line of the scripts' output is `KEY=VALUE`.
READ = (
    'echo "hostname=$(hostname)"; echo "id=$(id)"; echo "directory=$PWD"; echo "umask=$(umask)"; echo "is-pid-1=$(($$ == 1))"; '
    'echo "hostname-file=$(cat /etc/hostname)"; echo "post_start=$(cat /dev/shm/post_start)"; env | sed "s/^/env /"; '
    f"all=$(find {PATHS} /etc/single.conf /run/secrets/*); stat -c 'mode %n=%A %u:%g' $all; "
    'files=; for it in $all; do if [ -L $it ]; then echo "link $it=$(readlink $it)"; '
    'elif [ -f $it ]; then files="$files $it"; echo "content $it="$(cat $it); fi; done; stat -c "time %n=%Y" $files'
)
# The layer and the tmpfs hold only the latest mark, so that an intended difference affects only one step.
WRITE = (
    f"umask 0; rm -rf /layer/* /scratch/*; for it in {PATHS}; do file=$it; [ -d $it ] && file=$it/marks; "
    'case $it in /app*|/store|/seeded) grep -q " $it " /proc/mounts || continue; esac; '
    '[ -e $it ] && { echo $mark >>$file; echo "write $it=$?"; }; done'
)
CONNECT = 'for it in $names; do echo "reach $it=$(nc -w 5 $it 8000)"; done'


def ask(probe: Probe, script: str) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in probe.run(script))


def merge(reports: list[tuple[Probe, dict[str, str]]]) -> Observation:
    """Combines the values of a service's instances, whose order has no meaning."""
    merged = defaultdict(list)
    for probe, report in reports:
        for key, value in report.items():
            merged[f"{probe.service} {key}"].append(value)
    return {key: sorted(values) for key, values in merged.items()}


def read(probes: list[Probe], hostnames: set[str]) -> Observation:
    """Observes the containers, and adds their host names to those seen so far."""
    reports, known = [(it, ask(it, READ)) for it in probes], set(hostnames)
    for probe, report in reports:
        hostname = report.get("hostname", "")
        hostnames.add(hostname)
        for key, value in report.items():
            if key.startswith("time "):
                report[key] = "prepared" if int(value) == PREPARED else "later" if int(value) > PREPARED else "earlier"
            elif value == hostname:
                report[key] = "the host name"
        report["hostname"] = hostname if hostname.endswith("-host") else "kept" if hostname in known else "new"
        report["process"], probe.is_new = "new" if probe.is_new else "kept", False
    return merge(reports)


def write(probes: list[Probe], number: int) -> Observation:
    """Leaves a mark wherever a container can write. Later steps observe which marks remain."""
    return merge([(it, ask(it, f"mark={it.service}{number}; {WRITE}")) for it in probes])


def reach(probes: list[Probe], step: Step, address: str) -> Observation:
    """Observes which service answers under each name, and on each published port."""
    names, published = [], {}
    for name, service in step.project["services"].items():
        names += [name, service.get("container_name", f"{step.project['name']}-{name}-1"), service.get("hostname", "")]
        names += service.get("networks", {}).get("default", {}).get("aliases", [])
        for port in service.get("ports", []):
            try:
                with socket.create_connection((address, int(port.split(":")[0])), timeout=5) as connection:
                    published[f"{name} published"] = connection.recv(100).decode()
            except OSError:
                published[f"{name} published"] = ""
    return published | merge([(it, ask(it, f"names='{' '.join(names)}'; {CONNECT}")) for it in probes])


def order(events: list[Event], step: Step) -> Observation:
    """Observes the signals, and those orders of events that Docker Compose guarantees."""
    found: Observation = {}

    def precedes(key: str, first: tuple[str, str], second: tuple[str, str]) -> None:
        earlier, later = ([index for index, it in enumerate(events) if it[:2] == wanted] for wanted in (first, second))
        if earlier and later:
            found[key] = max(earlier) < min(later)

    for name in {it.service for it in events}:
        if signals := sorted(it.detail for it in events if it[:2] == (name, "signal")):
            found[f"{name} signals"] = signals
        if starts := events.count(Event(name, "start")):
            found[f"{name} starts"] = starts
    for name, service in step.project["services"].items():
        if service.get("scale", 1) == 1 and name != MIGRATION:
            precedes(f"{name} stops-first", (name, "exit"), (name, "start"))
        for other, dependency in service["depends_on"].items():
            if step.action in ("stop", "down"):
                precedes(f"{name} stops-before {other}", (name, "exit"), (other, "signal"))
            elif step.action != "restart" and dependency["condition"] != "service_started":
                precedes(f"{name} starts-after {other}", (other, "ready"), (name, "start"))
    return found
