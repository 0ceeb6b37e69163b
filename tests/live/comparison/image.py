"""Builds the probe's images, and the local files of a generated project."""

import io
import os
import shutil
import tarfile
from pathlib import Path

from docker_run.images import add, save

PROBE = Path(__file__).with_name("probe.sh").read_text()
# The modification time of all prepared files.
PREPARED = 1_000_000_000
CONFIGS = {"probe": {}, "probe-volume": {"Volumes": {"/store": {}}}}
# The path, mode, owner and content of each file. A directory has no content.
LOCAL_FILES = [
    ("conf", 0o755, 0, None),
    ("conf/app.conf", 0o644, 0, "first\n"),
    ("conf/old.conf", 0o640, 1234, "old\n"),
    ("conf/empty", 0o750, 1234, None),
    ("src", 0o775, 1234, None),
    ("src/main", 0o755, 0, "first\n"),
    ("src/modules", 0o755, 0, None),
    ("data", 0o700, 1234, None),
    ("data/rows", 0o600, 1234, "local\n"),
    ("single.conf", 0o644, 0, "first\n"),
    ("single.db", 0o660, 1234, "local\n"),
    ("password", 0o444, 0, "first\n"),
]


def save_all(registry: Path) -> None:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        for name in ("bin", "etc", "app", "var", "var/lib"):
            add(tar, name, type=tarfile.DIRTYPE)
        add(tar, "layer", type=tarfile.DIRTYPE, mode=0o1777)
        add(tar, "bin/busybox", Path(shutil.which("busybox")).read_bytes())
        # Debian's static shell runs the other applets without links.
        add(tar, "bin/sh", type=tarfile.SYMTYPE, linkname="busybox")
        add(tar, "probe", PROBE.encode())
        add(tar, "etc/passwd", b"root:x:0:0::/root:/bin/sh\napp:x:1234:1234::/app:/bin/sh\n")
        add(tar, "etc/group", b"root:x:0:\napp:x:1234:\nstaff:x:50:app\n")
        for name in ("store", "seeded", "app/modules"):
            add(tar, name, type=tarfile.DIRTYPE, uid=1234, gid=50, mode=0o775)
            add(tar, f"{name}/seed", b"image\n", uid=1234, mode=0o644, mtime=PREPARED)
    registry.mkdir()
    for name, config in CONFIGS.items():
        save(registry, name, config | {"Env": ["PATH=/bin", "RELEASE=image"]}, output.getvalue())


def check_out(directory: Path) -> None:
    (directory / "deploy").mkdir(parents=True)
    for name, mode, owner, content in LOCAL_FILES:
        path = directory / name
        if content is None:
            path.mkdir()
        else:
            path.write_text(content)
        os.chown(path, owner, owner)
        path.chmod(mode)
        os.utime(path, (PREPARED, PREPARED))
    (directory / "conf/link").symlink_to("app.conf")
