"""Tests the .deb in Debian guests with systemd and cgroups v2."""

import argparse
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from disk import HOST_RELEASE, base_image
from payload import build_payload
from scenarios import ansible, isolation, managed, network, nodes, package, power, shared_host, sharing, tenant, units, wireguard
from testbed import Testbed

SCENARIOS = {
    "install": package.install,
    "oom": isolation.oom,
    "limits": isolation.limits,
    "docker": isolation.docker,
    "restart": units.restart,
    "systemd": units.systemd,
    "upgrade": package.upgrade,
    "purge": package.purge,
    "nftables": network.nftables,
    "address": network.address,
    "address-change": network.address_change,
    "shutdown": power.shutdown,
    "power-loss": power.power_loss,
    "nodes": nodes.run,
    "managed": managed.run,
    "shared-host": shared_host.run,
    "sharing": sharing.run,
    "wireguard": wireguard.run,
    "tenant": tenant.run,
    "ansible": ansible.run,
}
SHORT = ["install", "oom", "restart"]
# Programs and the Debian packages that contain them.
TOOLS = {
    "qemu-system-x86_64": "qemu-system-x86",
    "qemu-img": "qemu-utils",
    "mmdebstrap": "mmdebstrap",
    "mke2fs": "e2fsprogs",
    "ssh": "openssh-client",
    "dpkg-shlibdeps": "dpkg-dev",
    "busybox": "busybox-static",
}
ANSIBLE_TOOLS = {"ansible-playbook": "ansible-core", "openssl": "openssl"}


def install_missing(tools: dict[str, str]) -> None:
    if missing := [name for program, name in tools.items() if not shutil.which(program)]:
        subprocess.run(["apt-get", "update", "-qq"], check=True)
        install = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *missing]
        subprocess.run(install, env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"}, check=True)


def run_scenario(name: str, testbed: Testbed) -> bool:
    started, passed = time.monotonic(), True
    try:
        SCENARIOS[name](testbed)
    except Exception:  # noqa: BLE001 - the remaining scenarios still run
        traceback.print_exc()
        testbed.print_logs()
        # The next scenario gets a new guest.
        testbed.close()
        passed = False
    print(f"host {name} ... {'ok' if passed else 'FAILED'} ({time.monotonic() - started:.1f} s)", flush=True)
    return passed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", nargs="*", help=f"of {', '.join(SCENARIOS)}; all by default")
    parser.add_argument("--short", action="store_true", help=f"run {', '.join(SHORT)}, as CI does")
    parser.add_argument("--release", default=HOST_RELEASE, help="the guests' Debian release, such as trixie; the host's by default")
    arguments = parser.parse_args()
    names = (SHORT if arguments.short else []) + arguments.scenario or list(SCENARIOS)
    if unknown := [name for name in names if name not in SCENARIOS]:
        parser.error(f"unknown scenario {', '.join(unknown)}; choose from {', '.join(SCENARIOS)}")
    if os.geteuid() != 0:
        print("SKIPPED tests/host: building the guest needs root")
        return
    for each in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, lambda number, _: sys.exit(128 + number))
    install_missing(TOOLS | (ANSIBLE_TOOLS if "ansible" in names else {}))
    cache = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parents[2] / "target")).resolve() / "host"
    cache.mkdir(parents=True, exist_ok=True)
    # The path must be short enough for Unix sockets, and so is not below the cache.
    with tempfile.TemporaryDirectory(prefix="mesolith-host-") as work:
        started = time.monotonic()
        with ThreadPoolExecutor() as pool:
            packaging = pool.submit(build_payload, Path(work), os.environ.get("MESOLITH"))
            image, payload = base_image(cache, arguments.release, "ansible" in names), packaging.result()
        print(f"prepared the disks ({time.monotonic() - started:.1f} s)", flush=True)
        with contextlib.closing(Testbed(Path(work), image, payload)) as testbed:
            results = [run_scenario(name, testbed) for name in names]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
