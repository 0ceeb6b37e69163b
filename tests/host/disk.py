"""Builds the guests' base disk: a Debian release with systemd, sshd and the cloud kernel."""

import hashlib
import platform
import shutil
import subprocess
import tempfile
from pathlib import Path

HOST_RELEASE = platform.freedesktop_os_release()["VERSION_CODENAME"]
HOOK = Path(__file__).with_name("customize")
PACKAGES = [
    *("systemd-sysv", "udev", "kmod", "ifupdown", "iproute2", "procps", "openssh-server"),
    # The kernel depends on an initramfs tool, and this one takes no time. The guest boots without an initramfs.
    *("linux-image-cloud-amd64", "tiny-initramfs"),
    *("apparmor", "iptables", "nftables", "restic", "rsync", "wireguard-tools"),
]
# These slow down the build, so only a disk for Ansible has them.
ANSIBLE_PACKAGES = ["apt", "ca-certificates", "python3-apt"]
# The host's apt settings that decide whether its mirror is usable.
APT_SETTINGS = ["Acquire::http::Proxy", "Acquire::https::Proxy", "Acquire::Check-Valid-Until", "Acquire::Check-Date"]


def base_image(cache: Path, release: str, for_ansible: bool) -> Path:
    """Returns a directory with `root.raw`, `vmlinuz` and root's SSH `key`. Builds it unless it is cached."""
    kind = f"{'ansible' if for_ansible else 'minimal'}-{release}"
    image = cache / f"{kind}-{hashlib.sha256(Path(__file__).read_bytes() + HOOK.read_bytes()).hexdigest()[:12]}"
    if not image.exists():
        print(f"building {image}", flush=True)
        with tempfile.TemporaryDirectory(dir=cache) as work:
            build(release, PACKAGES + (ANSIBLE_PACKAGES if for_ansible else []), Path(work, "root"), Path(work, "image"))
            for outdated in cache.glob(f"{kind}-*"):
                shutil.rmtree(outdated)
            Path(work, "image").rename(image)
    return image


def build(release: str, packages: list[str], root: Path, image: Path) -> None:
    image.mkdir()
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", image / "key"], check=True)
    settings = output("apt-config", "dump", "--no-empty", *APT_SETTINGS).splitlines()
    options = [f"--aptopt={setting}" for setting in (*settings, 'Acquire::Retries "5"')]
    options += ["--dpkgopt=force-unsafe-io", "--variant=essential", f"--include={','.join(packages)}", f"--customize-hook={HOOK}"]
    # The mount namespace takes mmdebstrap's mounts with it if the build is interrupted.
    command = ["unshare", "--mount", "mmdebstrap", *options, release, root, mirror(HOST_RELEASE)]
    built = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if built.returncode:
        raise RuntimeError(f"cannot build the guest:\n{built.stdout}")
    shutil.copy(image / "key.pub", root / "root/.ssh/authorized_keys")
    [kernel] = root.glob("boot/vmlinuz-*")
    shutil.copy(kernel, image / "vmlinuz")
    make_filesystem(image / "root.raw", "4G", root)


def make_filesystem(disk: Path, size: str, content: Path) -> None:
    output("mke2fs", "-q", "-t", "ext4", "-d", str(content), str(disk), size)


def mirror(release: str) -> str:
    """Returns the Debian mirror that the host's apt uses."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian", f"Codename: {release}", "Component: main"]
    if not output(*query):
        output("apt-get", "update")
    found = output(*query).split()
    if not found:
        raise RuntimeError(f"cannot find a mirror: apt has no source for Debian {release}")
    return found[0]


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)
