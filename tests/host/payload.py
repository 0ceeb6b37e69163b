"""Builds what the guests install: the .deb, the same .deb with a higher version, and a container image."""

import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from disk import make_filesystem, output
from frameworks.image import save_image

BUILD = Path(__file__).parents[2] / "cli/package/build"


@dataclass(frozen=True)
class Payload:
    """`directory` holds `current.deb`, `next.deb` and `busybox.tar`. Guests mount `disk`, a copy of it, at /mnt/payload."""

    directory: Path
    disk: Path
    next_version: str


def build_payload(work: Path, mesolith: str | None) -> Payload:
    built, directory = work / "packages", work / "payload"
    directory.mkdir()
    binaries = ["--binaries", Path(mesolith).parent] if mesolith else []
    subprocess.run([BUILD, *binaries, "--output", built, "--fast"], stdout=subprocess.DEVNULL, check=True)
    [deb] = built.glob("*.deb")
    next_version = output("dpkg-deb", "--field", str(deb), "Version").strip() + "+next"
    output("dpkg-deb", "--raw-extract", str(deb), f"{built}/next")
    control = built / "next/DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", f"Version: {next_version}", control.read_text()))
    # Under emulation, copying a package over SSH takes longer than decompressing it.
    output("dpkg-deb", "-Zzstd", "-z3", "--build", f"{built}/next", f"{directory}/next.deb")
    deb.rename(directory / "current.deb")
    shutil.rmtree(built)
    save_image(directory / "busybox.tar")
    make_filesystem(work / "payload.raw", "4G", directory)
    return Payload(directory, work / "payload.raw", next_version)
