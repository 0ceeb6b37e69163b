"""Creates a minimal container image from the host's `sh`, `sleep` and static `busybox`, in the format of `docker save`."""

import hashlib
import io
import json
import re
import subprocess
import tarfile
from pathlib import Path

PROGRAMS = ["/bin/sh", "/bin/sleep"]
# This file exists only in the image.
MARKER = "/in-image"


def save_image(path: Path) -> None:
    libraries = set(re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *PROGRAMS], text=True)))
    layer = archive({name: Path(name).read_bytes() for name in (*PROGRAMS, "/bin/busybox", *libraries)} | {MARKER: b""})
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    config = {"os": "linux", "config": {"Env": ["PATH=/bin"]}, "rootfs": rootfs}
    manifest = [{"Config": "config.json", "RepoTags": [f"{path.stem}:latest"], "Layers": ["layer.tar"]}]
    path.write_bytes(
        archive({"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(config).encode(), "layer.tar": layer})
    )


def archive(files: dict[str, bytes]) -> bytes:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name.lstrip("/"))
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return output.getvalue()
