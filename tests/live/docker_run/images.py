"""Builds the test images from the host's static busybox, in the format of `docker save`."""

import hashlib
import io
import json
import shutil
import struct
import subprocess
import tarfile
from pathlib import Path
from typing import Any

CONFIGS = {
    "plain": {},
    "app": {"User": "app", "WorkingDir": "/home/app", "Entrypoint": ["echo", "entry"], "Cmd": ["cmd"], "Volumes": {"/data": {}}},
}
NET_BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0).decode()


def i386_program() -> bytes:
    """Returns an ELF file that exits with the errno of unshare(0)."""
    code = bytes.fromhex("b836010000 31db cd80 f7d8 89c3 b801000000 cd80")
    base, size = 0x8048000, 84 + len(code)
    header = b"\x7fELF\1\1\1" + bytes(9) + struct.pack("<2H5I6H", 2, 3, 1, base + 84, 52, 0, 0, 52, 32, 1, 0, 0, 0)
    return header + struct.pack("<8I", 1, 0, base, base, size, size, 5, 4096) + code


def add(tar: tarfile.TarFile, name: str, content: bytes = b"", **attributes: Any) -> None:
    entry = tarfile.TarInfo(name)
    for key, value in ({"size": len(content), "mode": 0o755} | attributes).items():
        setattr(entry, key, value)
    tar.addfile(entry, io.BytesIO(content))


def build_layer() -> bytes:
    busybox, output = Path(shutil.which("busybox")).read_bytes(), io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        for name in ("bin", "etc", "home", "capable", "tmp"):
            add(tar, name, type=tarfile.DIRTYPE)
        add(tar, "bin/busybox", busybox)
        for applet in set(subprocess.check_output(["busybox", "--list"], text=True).split()) - {"busybox"}:
            add(tar, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
        for name in ("lib", "lib64"):
            add(tar, name, type=tarfile.SYMTYPE, linkname=f"usr/{name}")
        add(tar, "capable/grep", busybox, pax_headers={"SCHILY.xattr.security.capability": NET_BIND_SERVICE})
        add(tar, "i386", i386_program())
        add(tar, "etc/passwd", b"root:x:0:0::/root:/bin/sh\napp:x:1234:1234::/home/app:/bin/sh\n")
        add(tar, "etc/group", b"root:x:0:\napp:x:1234:\nstaff:x:50:app\naudio:x:29:\n")
        add(tar, "home/app", type=tarfile.DIRTYPE, uid=1234, gid=1234, mode=0o750)
        add(tar, "home/app/seed", b"seed\n", uid=1234)
    return output.getvalue()


def save_all(registry: Path) -> None:
    registry.mkdir(exist_ok=True)
    layer = build_layer()
    for name, config in CONFIGS.items():
        save(registry, name, config | {"Env": ["PATH=/bin", "A=image", "B=image"]}, layer)


def save(registry: Path, name: str, config: dict, layer: bytes) -> None:
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    manifest = [{"Config": "config.json", "RepoTags": [f"{name}:latest"], "Layers": ["layer.tar"]}]
    with tarfile.open(registry / f"{name}.tar", "w") as tar:
        add(tar, "manifest.json", json.dumps(manifest).encode())
        add(tar, "config.json", json.dumps({"os": "linux", "config": config, "rootfs": rootfs}).encode())
        add(tar, "layer.tar", layer)
