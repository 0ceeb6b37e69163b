"""Checks that a framework's task takes over the slot of a short one, and sees nothing of it."""

import itertools

from daemons import wait

from tenants.framework import Framework, Message, task
from tenants.site import Site

# A slot waits for only a second, which a loaded machine can exceed.
ATTEMPTS = 20
NUMBERS = itertools.count()
IS_CLEAN = [
    "test $$ = 1",
    'test -z "$LEFT"',
    "test ! -e /left -a ! -e /dev/left -a ! -e /dev/shm/left -a ! -e $MESOS_SANDBOX/left",
    "! grep left /etc/hosts /etc/hostname /etc/resolv.conf",
    'test "$(cat /etc/hostname)" = "$(hostname)"',
    'test "$(grep -v localhost /etc/hosts | cut -d" " -f2)" = "$(hostname)"',
    "grep -q 'Seccomp:.2' /proc/self/status",
    "! unshare -U true",
    # Its own cgroups are mounted: those of a predecessor would have no process.
    "cat /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/memory/cgroup.procs | grep -qx 1",
]
WRITES_OWN_FILES = "touch /dev/shm/left $MESOS_SANDBOX/left; for f in hosts hostname resolv.conf; do echo left >>/etc/$f; done"
# The template's overlay has the path of the container for which it was mounted.
SHARES_MOUNTS = '! grep -q "upperdir=[^,]*/$(hostname | cut -c-8)-" /proc/self/mountinfo'
IS_UNSHARED = 3


def short(command: str, **variables: str) -> Message:
    info = task(f"short-{next(NUMBERS)}", command)
    info["command"]["environment"] = {"variables": [{"name": name, "value": value} for name, value in variables.items()]}
    return info


def run(framework: Framework, info: Message) -> Message:
    """Runs a task, and returns its terminal update."""
    framework.launch(info)
    pending = (None, "TASK_STARTING", "TASK_RUNNING")
    wait("the task's end", lambda: framework.updates.get(info["name"], {}).get("state") not in pending)
    return framework.updates[info["name"]]


def address_of(framework: Framework, info: Message) -> str:
    status = run(framework, info)
    assert status["state"] == "TASK_FINISHED", status
    return framework.address_in(status)


def leave(framework: Framework, command: str) -> str:
    """Runs two tasks, of which the second has a template, and returns the address of that one."""
    address_of(framework, short("true"))
    return address_of(framework, short(f"sleep 1000 & {command}", LEFT="1"))


def check_successor(framework: Framework, command: str, shares_mounts: bool) -> None:
    """Checks the task after one that runs `command`, until it has taken over that one's slot."""
    last = f"{SHARES_MOUNTS} || exit {IS_UNSHARED}" if shares_mounts else "true"
    for _ in range(ATTEMPTS):
        address = leave(framework, command)
        status = run(framework, short(f"{{ {' && '.join(IS_CLEAN)}; }} || exit 1; {last}"))
        if f"status {IS_UNSHARED}" not in status["message"]:
            assert status["state"] == "TASK_FINISHED", status
            if framework.address_in(status) == address:
                return
    raise AssertionError(f"no task took over the slot after `{command}`")


def check_long_successor(site: Site, framework: Framework) -> None:
    """Checks that a task in a slot is reachable, can be entered, has its own log, and is killed like any other."""
    for _ in range(ATTEMPTS):
        address = leave(framework, "echo earlier")
        server = short("echo later; hostname >/tmp/index.html; exec httpd -f -p 80 -h /tmp")
        framework.launch(server)
        name, is_successor = server["name"], framework.address(server["name"]) == address
        if is_successor:
            # The C library reads a host name without letters as an address.
            by_name = 'case $n in *[a-f]*) wget -qO- "http://$n/";; esac'
            address_of(framework, short(f"until n=$(wget -qO- http://{address}/) && {by_name}; do sleep 0.2; done"))
            site.ann.run("task", "exec", name, "cat", "/tmp/index.html")
            assert "earlier" not in wait("the log", lambda name=name: site.ann.run("logs", name).stdout)
        framework.send("KILL", {"task_id": server["task_id"]})
        wait("the kill", lambda name=name: framework.updates[name]["state"] == "TASK_KILLED")
        if is_successor:
            return
    raise AssertionError("no server took over a slot")


def check(site: Site, framework: Framework) -> None:
    assert f"status {IS_UNSHARED}" in run(framework, short(f"{SHARES_MOUNTS} || exit {IS_UNSHARED}"))["message"]
    records = site.host.work_dir / "agent/cluster-network/containers"
    check_successor(framework, WRITES_OWN_FILES, shares_mounts=True)
    check_successor(framework, "touch /left /dev/left", shares_mounts=False)
    check_long_successor(site, framework)
    used = leave(framework, "wget -qO- http://web/")
    unused = address_of(framework, short("true"))
    assert unused != used, "a network that has had traffic is not reused"
    wait("the end of the idle slot", lambda: not (records / unused).exists())
