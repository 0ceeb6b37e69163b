"""The queue of services and jobs, and gangs: with shell commands, on the cluster network, and with Open MPI."""

import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest

from builtin import User, http, user_of
from daemons import cli, wait
from docker_run.images import save_all
from managed import Hosts
from overlay import wait_joined

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/mpi"


def run(mesolith: str, rng: random.Random) -> None:
    with user_of(mesolith, 1, 1) as user:
        (agent,) = json.loads(http(f"{user.cluster.addresses()[0]}/slaves")[1])["slaves"]
        quarter = agent["resources"]["cpus"] / 4
        check_backfill(user, quarter)
        check_gang(user, quarter)
        check_gang_ports(user, quarter)
        check_oversized(user)


def submit(user: User, name: str, cpus: float, *words: str, status: int = 0) -> subprocess.CompletedProcess:
    return user.run("job", "run", name, "--detach", "--mem=16", f"--cpus={cpus}", *words, status=status)


def state(user: User, name: str) -> str:
    return user.show("job", name)["runs"][-1]["state"]


def queue(user: User, *flags: str) -> str:
    return cli(user.cluster.mesolith, "queue", "--master", ",".join(user.cluster.addresses()), *flags).stdout


def check_backfill(user: User, quarter: float) -> None:
    gate, order = user.directory / "gate", user.directory / "order"
    submit(user, "first", 2 * quarter, "--time-limit=1h", "--", f"until test -e {gate}; do sleep 0.1; done")
    submit(user, "large", 4 * quarter, "--time-limit=1h", "--", f"echo large >> {order}")
    submit(user, "endless", quarter, "--", f"echo endless >> {order}")
    submit(user, "short", quarter, "--time-limit=10m", "--", f"echo short >> {order}")
    wait("the backfilled run", lambda: state(user, "short") == "succeeded")
    large, endless = json.loads(queue(user, "--json"))["entries"]
    assert (large["name"], large["cause"], len(large["heldOn"])) == ("large", "resources", 1), large
    assert endless["cause"] == "held" and endless["expectedStart"] > large["expectedStart"], endless
    assert "capacity is held for it" in queue(user)
    gate.touch()
    wait("the last run", lambda: state(user, "endless") == "succeeded")
    assert order.read_text().split() == ["short", "large", "endless"]
    assert queue(user) == "The queue is empty\n"


def check_gang(user: User, quarter: float) -> None:
    """Rank 1 fails once, after all ranks have started. The others would run forever."""
    assert "can never start together" in submit(user, "huge", quarter, "--gang", "--count=5", "--", "true", status=1).stderr
    log = user.directory / "ranks"
    command = (
        f"echo $CHRONOS_JOB_RUN_ATTEMPT.$MESOLITH_JOB_INDEX $MESOLITH_GANG_PEERS >> {log}; test $CHRONOS_JOB_RUN_ATTEMPT = 1 && exit;"
        f" until test $MESOLITH_JOB_INDEX = 1 -a $(wc -l < {log}) = 3; do sleep 0.1; done; exit 1"
    )
    submit(user, "gang", quarter, "--gang", "--count=3", "--retries=1", "--retry-delay=100ms", "--", command)
    wait("the gang", lambda: state(user, "gang") == "succeeded")
    lines = sorted(log.read_text().splitlines())
    assert lines == [f"{attempt}.{rank} 127.0.0.1,127.0.0.1,127.0.0.1" for attempt in (0, 1) for rank in range(3)], lines


def check_gang_ports(user: User, quarter: float) -> None:
    """Two gangs share a host. Their first ranks exit once all four tasks have started, and the others never do."""
    log = user.directory / "ports"
    for name in ("one", "two"):
        command = f"echo {name} $MESOLITH_GANG_PORT >> {log}; until test $MESOLITH_JOB_INDEX$(wc -l < {log}) = 04; do sleep 0.1; done"
        submit(user, name, quarter, "--gang", "--count=2", "--end-with-leader", "--", command)
    wait("both gangs", lambda: state(user, "one") == state(user, "two") == "succeeded")
    first, second = (int(line.split()[1]) for line in set(log.read_text().splitlines()))
    assert first != second


def check_oversized(user: User) -> None:
    for noun, command in (("job", "true"), ("service", "sleep 600")):
        for flag in ("--dry-run", "--detach"):
            warning = user.run(noun, "run", "typo", "--cpus=0.1", "--mem=40000000", flag, "--", command).stderr
            assert "can never start on this cluster: it needs 40000000 of mem" in warning, warning
        assert "never" not in user.run(noun, "run", "typo", "--cpus=0.1", "--mem=40", "--", command).stderr
    assert sorted(run["state"] for run in user.show("job", "typo")["runs"]) == ["cancelled", "succeeded"]


def run_mpi(mesolith: str, rng: random.Random) -> None:
    if not all(map(shutil.which, ("mpicc", "mpirun", "/usr/sbin/sshd", "nft", "busybox"))):
        raise SkipTest("needs libopenmpi-dev, openssh-server, nftables and busybox")
    with Hosts(mesolith, 3) as hosts:
        first, *others = hosts
        save_all(hosts.registry)
        token, _ = first.init()
        for host in others:
            host.join(token)
        wait_joined(hosts)
        check_peer_names(hosts)
        check_mpi(hosts)


def check_peer_names(hosts: Hosts) -> None:
    """On the cluster network, each rank serves its number, and fetches those of all."""
    command = (
        "echo $MESOLITH_JOB_INDEX > /tmp/index.html; httpd -p 8080 -h /tmp; for peer in $(echo $MESOLITH_GANG_PEERS | tr , ' '); do"
        " until wget -q -O - $peer:8080 >> /tmp/ranks; do sleep 0.2; done; done; test \"$(echo $(cat /tmp/ranks))\" = '0 1 2' && sleep 5"
    )
    flags = ["--gang", "--count=3", "--constraint=hostname:UNIQUE", "--image=plain", "--time-limit=60s"]
    hosts.cli("job", "run", "names", *flags, "--", command)


def check_mpi(hosts: Hosts) -> None:
    program, key = hosts.directory / "sum", hosts.directory / "key"
    subprocess.run(["mpicc", "-o", program, EXAMPLE / "sum.c"], check=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    hosts.cli("secret", "set", "mpi-key", input=key.read_text())
    # These hosts share their name and their memory, which Open MPI would take for one host.
    command = f"./launch --mca btl tcp,self --mca pml ob1 {program}"
    flags = ["--gang", "--count=3", "--constraint=hostname:UNIQUE", "--mem=512", "--time-limit=60s"]
    hosts.cli("job", "run", "sum", *flags, "--secret=./key=mpi-key", f"--file=launch={EXAMPLE / 'launch'}", "--", command)
    output = hosts.cli("job", "logs", "sum", "--index=0")
    ranks = sorted(re.findall(r"rank (\d) of 3: token (\d), sum 3, (\S+)", output))
    assert [it[:2] for it in ranks] == [("0", "3"), ("1", "2"), ("2", "3")], output
    assert {it[2] for it in ranks} == {os.readlink(it.netns) for it in hosts}, output
