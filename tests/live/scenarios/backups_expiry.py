"""Backups continue beside a stalled verification, and every listed backup exists while deletions fail."""

import json
import os
import signal
import subprocess
from hashlib import sha256
from random import Random

from daemons import require, wait
from data_loss.gate import Gate
from managed import Hosts

from .backups import start_cluster

# Backups expire at the first full minute after they are a minute old.
TIMEOUT = 240


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 1) as hosts:
        gate, repository = Gate(hosts), hosts.directory / "repository"
        shop = start_cluster(hosts)
        shop.up()

        def overview() -> dict:
            return json.loads(hosts.cli("backup", "status", "--json", check=False).stdout)

        def listed() -> set[str]:
            return {backup["snapshot"][:8] for backup in overview()["backups"]}

        def failures() -> str:
            return "".join(subject["failure"] or "" for subject in overview()["subjects"])

        def stored() -> set[str]:
            command = ["restic", "--no-cache", "--no-lock", "-r", repository / "volumes", "list", "snapshots"]
            password = sha256(f"volumes:{key}".encode()).hexdigest()
            output = subprocess.check_output(command, env=os.environ | {"RESTIC_PASSWORD": password}, text=True)
            return {snapshot[:8] for snapshot in output.split()}

        with gate.closed("check"):
            key = hosts.cli("backup", "enable", repository, "--every=1mins", "--keep=1mins").strip()
            wait("the verification", gate.held, TIMEOUT)
            first, journals = listed(), set((repository / "cluster/snapshots").iterdir())
            hosts.cli("backup", "now", timeout=TIMEOUT)
            assert gate.held() and listed() > first
        with gate.closed("forget"):
            wait("the deletion", gate.held, TIMEOUT)
            expired = stored() - listed()
            assert expired & first
            # The snapshots of the volumes are deleted, and those of the cluster are not.
            os.kill(gate.hold(lambda: not expired & stored()), signal.SIGKILL)
            wait("the failure", lambda: "cannot delete expired backups" in failures())
            assert listed() <= stored() and all(file.exists() for file in journals)
        shop.compose("restore")
        wait("the retry", lambda: not failures() and not all(file.exists() for file in journals), TIMEOUT)
