"""`mesolith execute` and libmesos.so work for a member with a token or a context, and in a container with an identity."""

import random
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from daemons import require
from docker_run.images import save_all
from jvm import CACHE, NEW_JAR, java, library
from managed import Hosts
from tenants.team import start_team

EXECUTE = ["execute", "--docker-image=plain", "--containerizer=docker"]


def check_execute(hosts: Hosts, members: list[dict[str, str]]) -> None:
    """Runs the commands at the same time, although a framework's name is unique in a namespace."""
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda it: hosts.cli(*EXECUTE, "echo ran; sleep 3; exit 3", env=it, check=False), members))
    assert [(it.returncode, it.stdout) for it in results] == [(3, "ran\n")] * len(members), results
    refused = hosts.cli("execute", "true", env=members[0], check=False)
    assert refused.returncode == 125 and "give it an image" in refused.stderr, refused


def check_driver(hosts: Hosts, jvm: tuple[str, ...], name: str, masters: str, environment: dict[str, str]) -> None:
    variables = environment | {"MESOS_NATIVE_JAVA_LIBRARY": library(hosts.mesolith)}
    assert subprocess.check_output([*jvm, "MemberTest", masters, name], env=variables, text=True, timeout=300) == "finished\n"


def check_identity(hosts: Hosts, jvm: tuple[str, ...], member: dict[str, str]) -> None:
    binary, (_, *options) = Path(hosts.mesolith).resolve(), jvm
    program = Path(shutil.which("java") or "java").resolve()
    mounts = {Path("/usr"): Path("/usr"), binary.parent: Path("/cli"), CACHE.resolve(): CACHE}
    for directory in mounts:
        hosts.cli("namespace", "share", "team", directory, "--read-only")
    flags = ["--identity", "--image=plain", "--cpus=1", "--mem=1024", *(f"--mount={host}:{inside}:ro" for host, inside in mounts.items())]
    execute = shlex.join([f"/cli/{binary.name}", *EXECUTE, "echo nested"])
    assert "nested\n" in hosts.cli("job", "run", "team.execute", *flags, "--", execute, env=member)
    driver = f"MESOS_NATIVE_JAVA_LIBRARY=/cli/libmesos.so {shlex.join([str(program), *options])} MemberTest $MESOLITH_MASTER identity"
    assert "finished\n" in hosts.cli("job", "run", "team.driver", *flags, "--", driver, env=member)


def run(mesolith: str, rng: random.Random) -> None:
    require(nft="nftables", busybox="busybox-static")
    # The hosts' network has no route to the registry of the jars.
    jvm = java(NEW_JAR)
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry)
        member = start_team(hosts)
        masters, ca = member["MESOLITH_MASTER"], Path(member["LIBPROCESS_SSL_CA_FILE"])
        context = hosts.environment | {"XDG_CONFIG_HOME": str(hosts.directory / "login")}
        (token := hosts.directory / "token").write_text(member["MESOLITH_TOKEN"])
        hosts.cli("login", masters, "--ssl-ca-file", ca, "--token-file", token, env=context)
        check_execute(hosts, [member, context])
        check_driver(hosts, jvm, "context", masters, context)
        check_driver(hosts, jvm, "token", masters, member | {"MESOLITH_CA": ca.read_text()})
        check_identity(hosts, jvm, member)
