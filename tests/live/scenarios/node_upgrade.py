"""`mesolith node upgrade` rolls an executable through hosts with OpenSSH and a stand-in for systemd, under load.

The hosts start with the binary that MESOLITH_PREVIOUS names, if any. The upgrade is first rolled back from one master.
"""

import filecmp
import shutil
import subprocess
from pathlib import Path
from random import Random

from daemons import require
from managed import Host, Hosts
from released.versions import PREVIOUS, PREVIOUS_LEVEL
from web.clients import Load

from scenarios.node_changes import RESOURCES, deploy, tasks

SYSTEMCTL = """#!/bin/sh
runs() {{ readlink "/proc/$(cat /run/$1.pid 2>/dev/null || echo 0)/exe" >/dev/null; }}
start() {{
  runs $1 && return
  {environment} setsid sh -c "exec $(sed -n 's/^ExecStart=//p' /etc/systemd/system/$1)" >>{log} 2>&1 </dev/null &
  echo $! >/run/$1.pid
}}
stop() {{ runs $1 && kill $(cat /run/$1.pid); while runs $1; do sleep 0.05; done; }}
for unit in "$@"; do
  case $1:$unit in
  enable:mesolith-[am]*) start $unit ;;
  disable:mesolith-[am]*) stop $unit ;;
  restart:mesolith-*) stop $unit; start $unit ;;
  is-active:mesolith-*) runs $unit || exit 3 ;;
  show:mesolith-*) cat /run/$unit.pid ;;
  esac
done
"""


def boot(host: Host, executable: str) -> Path:
    """Gives a host its own units and programs, and returns its executable."""
    programs = host.work_dir.with_suffix(".bin")
    programs.mkdir()
    environment = " ".join(f"{key}={value}" for key, value in host.environment().items() if key.startswith("MESOLITH_"))
    (programs / "systemctl").write_text(SYSTEMCTL.format(environment=environment, log=host.work_dir.with_suffix(".log")))
    (programs / "systemctl").chmod(0o755)
    shutil.copy(executable, programs / "mesolith")
    script = f"""set -e; mount --bind {programs} /usr/local/bin; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /etc/systemd/system
        mkdir -p -m 755 /run/sshd /run/systemd/system; echo; exec sleep infinity"""
    host.process = subprocess.Popen([*host.enter, "unshare", "--mount", "sh", "-c", script], stdout=subprocess.PIPE)
    host.process.stdout.readline()
    host.enter.append(f"--mount=/proc/{host.process.pid}/ns/mnt")
    return programs / "mesolith"


def ssh_config(hosts: Hosts) -> Path:
    base = hosts.directory
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", base / "key"], check=True)
    (base / "sshd_config").write_text(f"HostKey {base}/key\nAuthorizedKeysFile {base}/key.pub\nStrictModes no\n")
    lines = [f"IdentityFile {base}/key", "UserKnownHostsFile /dev/null", "StrictHostKeyChecking no", "LogLevel ERROR", "BatchMode yes"]
    for host in hosts:
        lines += [f"Host {host.ip}", f"ProxyCommand {' '.join(host.enter)} /usr/sbin/sshd -i -f {base}/sshd_config"]
    (base / "ssh_config").write_text("\n".join([*lines, ""]))
    return base / "ssh_config"


def daemons(host: Host) -> str:
    return host.run("sh", "-c", "cat /run/*.pid").stdout


def check_rejected(hosts: Hosts, upgrade: list[str], package: Path | str, cause: str) -> None:
    """A package that cannot take over changes neither a daemon nor an executable."""

    def installed() -> list[tuple[str, str]]:
        return [(daemons(host), host.run("ls", "-Ai", "/usr/local/bin").stdout) for host in hosts]

    before, result = installed(), hosts.cli(*upgrade, package, check=False, timeout=600)
    assert result.returncode == 1 and "stopped at host" in result.stderr and cause in result.stderr, result
    assert installed() == before


def check_rollback(hosts: Hosts, upgrade: list[str], older: Path | str) -> None:
    """Both daemons of an upgraded host return to the older executable."""
    host = hosts.all[1]
    for package in (hosts.mesolith, older):
        hosts.cli(*upgrade, *(f"--skip={it.name}" for it in hosts if it is not host), package, timeout=600)
        assert [filecmp.cmp(f"/proc/{pid}/exe", package, shallow=False) for pid in daemons(host).split()] == [True, True]


def check_older_cluster(mesolith: str) -> None:
    """A cluster below the previous release's feature level is refused before anything changes."""
    with Hosts(mesolith, 1) as hosts:
        [host] = hosts
        executable = boot(host, PREVIOUS)
        held = f"--master-flag=--max-feature-level={PREVIOUS_LEVEL - 1}"
        host.run("/usr/local/bin/mesolith", *host.command("init", RESOURCES, held)[1:])
        before = daemons(host)
        result = hosts.cli("node", "upgrade", f"--ssh-flag=-F{ssh_config(hosts)}", check=False, timeout=600)
        assert result.returncode == 1 and "0.5.0" in result.stderr, result
        assert daemons(host) == before and filecmp.cmp(executable, PREVIOUS, shallow=False)


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", sshd="openssh-server", ssh="openssh-client")
    if PREVIOUS:
        check_older_cluster(mesolith)
    with Hosts(mesolith, 4) as hosts:
        first, *others = hosts
        older = PREVIOUS
        if not older:
            older = shutil.copy(mesolith, hosts.directory / "older")
            with open(older, "ab") as file:
                file.write(b"\0")
        executables = [boot(host, older) for host in hosts]
        printed = first.run("/usr/local/bin/mesolith", *first.command("init", RESOURCES)[1:]).stdout
        for_agents, for_masters = [line.split()[2] for line in printed.splitlines() if line.startswith("mesolith join ")]
        for host, token in zip(others, (for_masters, for_masters, for_agents), strict=True):
            host.run("/usr/local/bin/mesolith", *host.command("join", token, RESOURCES)[1:])
        site, upgrade = deploy(hosts, 4), ["node", "upgrade", f"--ssh-flag=-F{ssh_config(hosts)}"]
        running, broken, outdated = tasks(hosts), hosts.directory / "broken", hosts.directory / "outdated"
        outdated.write_text('#!/bin/sh\ntest "$1" = --version\n')
        broken.write_text("#!/bin/sh\nexit 1\n")
        with Load([site]) as load:
            check_rejected(hosts, upgrade, broken, "does not run on the host")
            check_rollback(hosts, upgrade, older)
            before = [daemons(host) for host in hosts]
            hosts.cli(*upgrade, "--skip=host4", timeout=600)
            upgraded = [daemons(host) for host in hosts]
            assert [old != new for old, new in zip(before, upgraded, strict=True)] == [True, True, True, False]
            hosts.cli(*upgrade, timeout=600)
            assert [daemons(host) for host in hosts][:3] == upgraded[:3] and daemons(others[-1]) != before[-1]
            check_rejected(hosts, upgrade, PREVIOUS or outdated, "does not support the cluster's feature level")
            load.check("the upgrade")
        assert all(filecmp.cmp(it, mesolith, shallow=False) for it in executables)
        assert tasks(hosts) == running
