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


def require_tools() -> None:
    for program, package in (("dpkg-shlibdeps", "dpkg-dev"), ("rpmbuild", "rpm")):
        if not shutil.which(program):
            raise SkipTest(f"{package} is not installed")


def run(mesolith: str, rng: random.Random) -> None:
    require_tools()
    with workspace(mesolith) as directory:
        tarball, deb, rpm = cli(BUILD, "--binaries", Path(mesolith).parent, "--output", directory, "--fast").stdout.splitlines()
        root = directory / "root"
        for name in ("var/lib/dpkg/updates", "usr/local", "etc/default"):
            (root / name).mkdir(parents=True)
        dpkg = ["dpkg", f"--root={root}", f"--log={directory}/dpkg.log", "--force-depends,not-root,bad-path,script-chrootless"]
        cli(*dpkg, "--install", deb)
        assert "libc6" in cli("dpkg-deb", "--field", deb, "Depends").stdout
        query_rpm(rpm, deb)
        cli("tar", "-xf", tarball, "-C", root / "usr/local", "--strip-components=1")
        for prefix in (root / "usr", root / "usr/local"):
            assert ".symtab" not in cli("readelf", "--sections", prefix / "bin/mesolith", prefix / "lib/libmesos.so").stdout
            assert r"\-\-resources" in cli("zcat", prefix / "share/man/man1/mesos-agent.1.gz").stdout
            assert "mesolith" in cli("bash", "-c", f". {prefix}/share/bash-completion/completions/mesolith; complete -p").stdout
            assert json.loads((prefix / "share/mesolith/dashboard.json").read_text())["uid"] == "mesolith"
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
        for settings, is_named in (("", True), ("MESOLITH_ALLOW_UNAUTHENTICATED=true\n", False)):
            (root / "etc/default/mesos").write_text(settings)
            assert ("--allow-unauthenticated" in cli(*dpkg, "--install", deb).stderr) == is_named
        cli(*dpkg, "--purge", "mesolith")
        assert not enabled.is_symlink()
        assert not (root / "usr/bin/mesolith").exists() and (root / "etc/mesos-slave/attributes").exists()
        install_rpm(rpm, directory / "rpm")


def query_rpm(rpm: str, deb: str) -> None:
    """The RPM has the files of the .deb, and needs nothing that RHEL 8's rpm lacks."""

    def query(*flags: str) -> list[str]:
        return cli("rpm", f"--dbpath={Path(rpm).parent}/rpmdb", "--query", "--package", *flags, rpm).stdout.splitlines()

    entries = [line.split(" ", 2) for line in query("--queryformat=[%{FILEMODES:perms} %{FILEUSERNAME} %{FILENAMES}\\n]")]
    assert {owner for _, owner, _ in entries} == {"root"}
    in_rpm = {name for mode, _, name in entries if mode[0] != "d"}
    in_deb = {line.split()[5][1:] for line in cli("dpkg-deb", "--contents", deb).stdout.splitlines() if line[0] != "d"}
    assert in_rpm - in_deb == {"/usr/lib64/libmesos.so", "/usr/share/zsh/site-functions/_mesolith"}, in_rpm - in_deb
    assert in_deb - in_rpm == {"/usr/share/doc/mesolith/copyright", "/usr/share/zsh/vendor-completions/_mesolith"}, in_deb - in_rpm
    # Owning a system directory would conflict with the distribution's packages.
    assert all("meso" in name for _, _, name in entries)
    requirements = query("--requires")
    assert any(it.startswith("libc.so.6(GLIBC_") for it in requirements), requirements
    base_system = r"/bin/sh$|(lib(c|m|dl|rt|pthread|gcc_s)|ld[-\w]*)\.so|rtld|rpmlib"
    assert all(re.match(base_system, it) for it in requirements), requirements
    features = set(re.findall(r"rpmlib\((\w+)\)", " ".join(requirements)))
    assert features <= {"CompressedFileNames", "FileDigests", "PayloadFilesHavePrefix", "PayloadIsXz"}, features
    assert query("--conflicts") == ["mesos"] and "mesos" in query("--provides")


def install_rpm(rpm: str, root: Path) -> None:
    """Installs, reinstalls and erases the RPM. Its scriptlets run in a chroot with a systemctl that logs its arguments."""
    if os.geteuid() != 0 or not Path("/bin/busybox").exists():
        raise SkipTest("installing the RPM needs root and busybox-static")
    enabled, log = root / "etc/systemd/system/multi-user.target.wants/mesos-slave.service", root / "systemctl.log"
    for directory in (root / "bin", root / "run/systemd/system", enabled.parent):
        directory.mkdir(parents=True)
    shutil.copy("/bin/busybox", root / "bin")
    cli("chroot", root, "/bin/busybox", "--install", "-s", "/bin")
    (root / "bin/systemctl").write_text('#!/bin/sh\necho "$@" >>/systemctl.log\n')
    (root / "bin/systemctl").chmod(0o755)

    def transact(*arguments: str) -> list[str]:
        log.write_text("")
        # rpm only warns of most failed scriptlets.
        assert "scriptlet" not in cli("rpm", f"--root={root}", "--nodeps", *arguments).stderr
        return log.read_text().splitlines()

    assert transact("--install", rpm) == ["daemon-reload"]
    cli("rpm", f"--root={root}", "--verify", "--nodeps", "mesolith")
    run_cluster(root, root / "usr", from_etc=True)
    enabled.symlink_to("/usr/lib/systemd/system/mesos-slave.service")
    # A reinstallation runs the scriptlets of an upgrade.
    assert transact("--reinstall", rpm) == ["daemon-reload"] * 2 and enabled.is_symlink()
    calls = transact("--erase", "mesolith")
    assert calls[0].startswith("stop ") and "mesos-slave.service" in calls[0] and calls[-1] == "daemon-reload", calls
    assert not enabled.is_symlink() and (root / "etc/mesos-slave/attributes").exists()
    assert not list((root / "usr").rglob("*meso*"))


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
    library = (prefix / "lib/libmesos.so").resolve(strict=True)
    assert cli(prefix / "bin/mesos-execute", f"--master={master}", *flags, cwd="/").stdout == f"{library}\n"
    for process in daemons:
        process.terminate()
        assert process.wait() == 0
