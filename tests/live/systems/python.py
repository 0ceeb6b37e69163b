"""Stand-ins for the official image of Python, and for the image that the example of Dask builds on it."""

import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

from .images import StandIn, cached, digest

LIBRARY = Path(__file__).resolve().parents[3] / "protocol/python"
VERSION = "3.15"
DISTRIBUTED = next(it for it in (LIBRARY.parents[1] / "docs/examples/dask/Dockerfile").read_text().split() if it.startswith("distributed"))


def install_python(root: Path) -> None:
    command = ["micromamba", "create", "-q", "-y", "-c", "conda-forge", f"python={VERSION}", "-p"]
    prefix = cached(f"python-{VERSION}", lambda it: subprocess.run([*command, it / "prefix"], check=True)) / "prefix"
    unused = shutil.ignore_patterns("*.a", "libpython*", "libicu*", "tcl*", "tk*", "idlelib", "ensurepip", "pip", "terminfo")
    for name in ("bin", "lib"):
        shutil.copytree(prefix / name, root / "usr/local" / name, symlinks=True, ignore=unused, dirs_exist_ok=True)
    subprocess.run(["chroot", root, "/usr/local/bin/python", "-m", "compileall", "-qq", f"/usr/local/lib/python{VERSION}"], check=True)


def install_dask(root: Path) -> None:
    install_python(root)
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--ignore-installed", "--prefix", root / "usr/local"]
    subprocess.run([*pip, "--no-warn-script-location", DISTRIBUTED, LIBRARY], check=True)
    launcher = root / "usr/local/bin/dask"
    launcher.write_text("#!/usr/local/bin/python\n" + launcher.read_text().partition("\n")[2])


PYTHON = StandIn(f"python:{VERSION}-slim", "python", {}, java=None, finish=install_python)
# The label makes the cache notice a change of the packages.
PACKAGES = digest(DISTRIBUTED, [it.read_text() for it in sorted(LIBRARY.glob("mesolith/*.py"))])
DASK = replace(PYTHON, image="dask", config={"Labels": {"packages": PACKAGES}}, finish=install_dask)
