"""Builds an initramfs that runs the agent's tests.

Reads the JSON messages of `cargo test --no-run` from stdin. Arguments: the image to write, the directory of the
kernel's modules, and test filters.
"""

import glob
import json
import os
import subprocess
import sys

# The programs that the tests' tasks run.
PROGRAMS = ["cat", "cp", "dd", "echo", "head", "ip", "kill", "ls", "mkdir", "mount", "mv", "rm", "setsid", "sh", "sleep"]
PROGRAMS += ["tail", "touch", "tr", "true", "wc"]
PROGRAMS += ["busybox", "chmod", "fallocate", "find", "grep", "ln", "mkfs.xfs", "mktemp", "pkill", "taskset", "unshare", "xfs_io"]
# The kernel modules for the tests' filesystems, in dependency order.
MODULES = ["lib/libcrc32c.ko", "fs/xfs/xfs.ko", "drivers/block/loop.ko", "fs/overlayfs/overlay.ko"]
DIRECTORIES = ["/dev", "/proc", "/root", "/run", "/sys", "/tmp", "/var/lib", "/var/tmp"]
FILES = ["/etc/passwd", "/etc/group", "/etc/nsswitch.conf", "/etc/hosts", "/etc/hostname", "/usr/lib/cni/loopback"]
FILES += glob.glob("/lib/*/libnss_files.so.2")

INIT = """#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
# Containers call pivot_root, which fails while the root is the initramfs itself.
[ -d /again ] || {{ mkdir /again && mount --bind / /again && cd /again && mount --move . / && exec busybox chroot . /init; }}
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mkdir /dev/shm /dev/pts
mount -t tmpfs shm /dev/shm
mount -t devpts pts /dev/pts
mount -t tmpfs tmp /tmp
mount -t cgroup2 cgroup2 /sys/fs/cgroup
ip link set lo up
for module in {modules}; do busybox insmod /modules/$module; done
echo "controllers: $(cat /sys/fs/cgroup/cgroup.controllers)"
{command}
echo "tests ended with $?"
echo o > /proc/sysrq-trigger
sleep 60
"""


def main():
    image, modules, filters = sys.argv[1], sys.argv[2], sys.argv[3:]
    binaries = [it["executable"] for it in map(json.loads, sys.stdin) if it.get("executable")]
    (tests,) = [it for it in binaries if os.path.dirname(it).endswith("/deps")]
    found = [which(name) for name in PROGRAMS]
    files = {path: read(path) for path in found + libraries(binaries + found) + FILES}
    files.update((path, stripped(path, f"{image}.stripped")) for path in binaries)
    names = [os.path.basename(path) for path in MODULES]
    files.update((f"/modules/{name}", read(f"{modules}/{path}")) for name, path in zip(names, MODULES))
    command = " ".join([tests, "--test-threads=2", *filters])
    files["/init"] = INIT.format(command=command, modules=" ".join(names)).encode()
    with open(image, "wb") as out:
        write_archive(out, files)


def which(name):
    """Returns the path of a program in Debian's standard directories."""
    locations = [f"{location}/{name}" for location in ("/bin", "/usr/bin", "/sbin", "/usr/sbin")]
    return next(location for location in locations if os.path.exists(location))


def libraries(programs):
    """Returns the shared libraries that the programs load."""
    found = set()
    for program in programs:
        output = subprocess.run(["ldd", program], check=False, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).stdout
        found.update(word for word in output.split() if word.startswith("/"))
    return sorted(found)


def read(path):
    with open(path, "rb") as file:
        return file.read()


def stripped(program, location):
    """Returns a program without its symbols, which would not fit into the virtual machine's memory."""
    subprocess.run(["strip", "-o", location, program], check=True)
    return read(location)


def write_archive(out, files):
    """Writes a cpio archive in the kernel's format (newc)."""
    parents = {os.path.dirname(path) for path in files} | set(DIRECTORIES)
    for directory in list(parents):
        while directory != "/":
            parents.add(directory)
            directory = os.path.dirname(directory)
    for number, directory in enumerate(sorted(parents - {"/"}), 1):
        entry(out, number, directory[1:], 0o40755, b"")
    for number, path in enumerate(sorted(files), 100_000):
        entry(out, number, path[1:], 0o100755, files[path])
    entry(out, 0, "TRAILER!!!", 0, b"")


def entry(out, number, name, mode, content):
    name = name.encode() + b"\0"
    fields = [number, mode, 0, 0, 1, 0, len(content), 0, 0, 0, 0, len(name), 0]
    head = b"070701" + b"".join(b"%08X" % field for field in fields) + name
    out.write(head + b"\0" * (-len(head) % 4))
    out.write(content + b"\0" * (-len(content) % 4))


main()
