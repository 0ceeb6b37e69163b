"""The faults of hosts and links. Each lasts for its block."""

import contextlib
import shutil
import subprocess
from collections.abc import Iterator

from managed import Host
from soak.machines import power_off, power_on

from operations.site import TIMEOUT_SECONDS, Site


@contextlib.contextmanager
def powered_off(site: Site, host: Host) -> Iterator[None]:
    power_off(host)
    try:
        yield
    finally:
        power_on(host)
        site.wait_connected()


@contextlib.contextmanager
def shut_down(site: Site, host: Host) -> Iterator[None]:
    """Stops the daemons as systemd does in a shutdown, and then cuts the power."""
    site.system_state.write_text("stopping\n")
    host.process.terminate()
    host.process.wait(TIMEOUT_SECONDS)
    site.system_state.write_text("running\n")
    with powered_off(site, host):
        yield


@contextlib.contextmanager
def broken_link(site: Site, host: Host, other: Host) -> Iterator[None]:
    """Both hosts still reach all others."""
    host.run("ip", "route", "add", "blackhole", other.ip)
    try:
        yield
    finally:
        host.run("ip", "route", "delete", "blackhole", other.ip)
        site.wait_connected()


def copy_disk(site: Site, host: Host) -> None:
    """Copies a host's volumes, as a snapshot of its data disk does."""
    with powered_off(site, host):
        shutil.rmtree(host.work_dir.with_suffix(".snapshot"), ignore_errors=True)
        subprocess.run(["cp", "-a", host.work_dir / "agent/volumes", host.work_dir.with_suffix(".snapshot")], check=True)


@contextlib.contextmanager
def reverted_disk(site: Site, host: Host) -> Iterator[None]:
    """Boots a host with the volumes of `copy_disk`, and afterwards with its own again."""

    def swap() -> None:
        volumes, snapshot = host.work_dir / "agent/volumes", host.work_dir.with_suffix(".snapshot")
        with powered_off(site, host):
            aside = volumes.rename(host.work_dir.with_suffix(".aside"))
            snapshot.rename(volumes)
            aside.rename(snapshot)

    swap()
    try:
        yield
    finally:
        swap()


@contextlib.contextmanager
def without_repository(site: Site, host: Host) -> Iterator[None]:
    """Hides the repository from a host's agent, as if its mount had failed."""
    enter = ["nsenter", f"--mount=/proc/{host.daemon('agent')}/ns/mnt"]
    subprocess.run([*enter, "mount", "-t", "tmpfs", "-o", "ro", "none", site.repository], check=True)
    try:
        assert any(site.repository.iterdir()), "the host has no mount namespace of its own"
        yield
    finally:
        subprocess.run([*enter, "umount", "--lazy", site.repository], check=True)
