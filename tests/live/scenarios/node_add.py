"""`mesolith node add` installs the executable on bare hosts through OpenSSH, and joins them. tests/host covers it with systemd."""

import filecmp
import json
import os
import random
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest

from managed import Hosts

SSHD = "/usr/sbin/sshd"
FLAG = "--attributes=note:it's $HOME `id`"


def serve(hosts: Hosts) -> Path:
    """Returns an SSH configuration. Each connection gets an sshd with the host's name, network, /usr/local/bin and work directory."""
    base = hosts.directory
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", base / "key"], check=True)
    (base / "sshd_config").write_text(f"HostKey {base}/key\nAuthorizedKeysFile {base}/key.pub\nStrictModes no\n")
    (base / "serve").write_text(f"""set -e
        hostname $1
        mount --bind {base}/$1.bin /usr/local/bin
        mount --bind {base}/$1 /mnt
        mount -t tmpfs tmpfs /run
        mkdir -m 755 /run/sshd
        exec {SSHD} -i -f {base}/sshd_config""")
    lines = [f"IdentityFile {base}/key", "UserKnownHostsFile /dev/null", "StrictHostKeyChecking no", "LogLevel ERROR", "BatchMode yes"]
    for host in hosts:
        host.work_dir.mkdir()
        host.work_dir.with_suffix(".bin").mkdir()
        lines += [f"Host {host.name}", f"ProxyCommand {' '.join(host.enter)} unshare --mount --uts sh {base}/serve %h"]
    (base / "ssh_config").write_text("\n".join([*lines, "Host down", "ProxyCommand false", ""]))
    return base / "ssh_config"


def run(mesolith: str, _: random.Random) -> None:
    if not (os.path.exists(SSHD) and shutil.which("ssh") and shutil.which("nft")):
        raise SkipTest("needs openssh-server, openssh-client and nftables")
    if os.path.exists("/usr/bin/mesolith"):
        raise SkipTest("needs a machine without the package")
    with Hosts(mesolith, 3) as hosts:
        first, second, third = hosts
        config = serve(hosts)
        first.init()
        tokens = hosts.cli("node", "token", "list", "--json")

        def add(*words: str) -> subprocess.CompletedProcess:
            join_flags = ["--no-start", "--work-dir=/mnt", f"--agent-flag={FLAG}"]
            result = hosts.cli("node", "add", f"--ssh-flag=-F{config}", *words, "--", *join_flags, check=False)
            assert hosts.cli("node", "token", "list", "--json") == tokens, "a join token was not revoked"
            return result

        older = third.work_dir.with_suffix(".bin") / "mesolith"
        older.write_text("#!/bin/sh\necho mesolith 0.2.0\n")
        older.chmod(0o755)
        result = add("down", "host2", "host3")
        assert result.returncode == 1 and "not added: down, host3;" in result.stderr, result
        assert "`ssh down`" in result.stderr and "is mesolith 0.2.0" in result.stderr, result
        assert older.read_text().endswith("0.2.0\n")
        [copy] = second.work_dir.with_suffix(".bin").iterdir()
        assert filecmp.cmp(copy, mesolith, shallow=False) and copy.stat().st_mode & 0o777 == 0o755
        assert FLAG in (second.work_dir / "node/node.json").read_text()

        key, inode = second.certificate[1].read_bytes(), copy.stat().st_ino
        assert add("host2").returncode == 0
        assert (second.certificate[1].read_bytes(), copy.stat().st_ino) == (key, inode)

        older.unlink()
        result = add("--role=master", "root@host3")
        assert result.returncode == 0, result
        second.start()
        third.start()
        nodes = json.loads(hosts.cli("node", "list", "--json"))["nodes"]
        assert [(it["ip"], it["role"]) for it in nodes] == [(first.ip, "master"), (second.ip, "agent"), (third.ip, "master")], nodes
