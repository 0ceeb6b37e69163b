"""Builds the packages, installs them into private roots and runs jobs with a Mesos configuration."""

import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest

from cluster import free_ports
from daemons import cli, get, wait, workspace

BUILD = Path(__file__).parents[3] / "cli/package/build"


def run(mesolith: str, rng: random.Random) -> None:
    if not shutil.which("dpkg-shlibdeps"):
        raise SkipTest("dpkg-dev is not installed")
    with workspace(mesolith) as directory:
        tarball, deb = cli(BUILD, "--binaries", Path(mesolith).parent, "--output", directory, "--fast").stdout.splitlines()
        root = directory / "root"
        for name in ("var/lib/dpkg/updates", "usr/local", "etc/default"):
            (root / name).mkdir(parents=True)
        dpkg = ["dpkg", f"--root={root}", f"--log={directory}/dpkg.log", "--force-depends,not-root,bad-path,script-chrootless"]
        cli(*dpkg, "--install", deb)
        assert "libc6" in cli("dpkg-deb", "--field", deb, "Depends").stdout
        cli("tar", "-xf", tarball, "-C", root / "usr/local", "--strip-components=1")
        for prefix in (root / "usr", root / "usr/local"):
            assert ".symtab" not in cli("readelf", "--sections", prefix / "bin/mesolith", prefix / "lib/libmesos.so").stdout
            assert r"\-\-resources" in cli("zcat", prefix / "share/man/man1/mesos-agent.1.gz").stdout
            assert "mesolith" in cli("bash", "-c", f". {prefix}/share/bash-completion/completions/mesolith; complete -p").stdout
            assert "Apache Mesos" in (prefix / "share/doc/mesolith/NOTICE").read_text()
            licenses = (prefix / "share/doc/mesolith/THIRD-PARTY-LICENSES").read_text()
            assert all(name in licenses for name in ("tokio", "jni", "zstd/LICENSE", "preact"))
        run_cluster(root, root / "usr", from_etc=False)
        run_cluster(root, root / "usr/local", from_etc=True)
        assert "--work-dir" in cli(root / "usr/bin/mesos", "slave", "--help").stdout
        assert "mesolith-containers.service" in (root / "usr/lib/systemd/system/mesos-slave.service").read_text()
        assert (root / "usr/lib/systemd/system/mesolith-containers.service").exists()
        enabled = root / "etc/systemd/system/multi-user.target.wants/mesos-slave.service"
        enabled.parent.mkdir(parents=True)
        enabled.symlink_to("/usr/lib/systemd/system/mesos-slave.service")
        cli(*dpkg, "--purge", "mesolith")
        assert not enabled.is_symlink()
        assert not (root / "usr/bin/mesolith").exists() and (root / "etc/mesos-slave/attributes").exists()


def run_cluster(root: Path, prefix: Path, from_etc: bool) -> None:
    """Configures the daemons with MESOS_* variables, or with /etc/mesos* and the commands of the units."""
    port, daemons = free_ports(2), []
    master = f"127.0.0.1:{port}"
    settings = {
        "master": {"port": port, "cluster": "packaged", "quorum": 1, "registry": "replicated_log"},
        "slave": {"port": port + 1, "master": master, "resources": "cpus:3;mem:512", "attributes": "rack:r1"},
    }
    for daemon, own in settings.items():
        flags = own | {"ip": "127.0.0.1", "hostname_lookup": "false", "work_dir": root / f"var/lib/{prefix.name}-{daemon}"}
        if from_etc:
            for name, value in flags.items():
                (root / f"etc/mesos-{daemon}" / name).write_text(f"{value}\n")
            unit = (prefix / f"lib/systemd/system/mesos-{daemon}.service").read_text()
            program, argument = re.search(r"^ExecStart=/(\S+) (\S+)$", unit, re.MULTILINE).groups()
            command, variables = [root / program, argument], {"MESOLITH_ETC_DIR": str(root / "etc")}
        else:
            command = [prefix / "sbin" / f"mesos-{daemon}".replace("slave", "agent")]
            variables = {f"MESOS_{name.upper()}": str(value) for name, value in flags.items()}
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("MESOS_")}
        with open(root / f"{daemon}.log", "ab") as log:
            daemons.append(subprocess.Popen(command, cwd="/", env=inherited | variables, stderr=log))
    [agent] = wait("the agent", lambda: json.loads(get(port, "/state"))["slaves"])
    assert (agent["attributes"], agent["resources"]["cpus"]) == ({"rack": "r1"}, 3), agent
    assert json.loads(get(port, "/state"))["cluster"] == "packaged"
    flags = ["--name=job", "--command=echo $MESOS_NATIVE_JAVA_LIBRARY", "--kill_after=5mins", "--no-checkpoint", "--tty=false"]
    assert cli(prefix / "bin/mesos-execute", f"--master={master}", *flags, cwd="/").stdout == f"{prefix}/lib/libmesos.so\n"
    for process in daemons:
        process.terminate()
        assert process.wait() == 0
