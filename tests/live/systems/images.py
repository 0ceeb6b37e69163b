"""Builds stand-ins for official images from Debian's packages, conda-forge's Java and the jars on Maven Central."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from daemons import require
from docker_run.images import save
from second_day.images import download

CACHE = Path(os.environ.get("SECOND_DAY_CACHE", Path(tempfile.gettempdir()) / "mesolith-stand-ins")).resolve()
FILES = Path(__file__).with_name("files")
BASE_PACKAGES = "bash libstdc++6 zlib1g"
# The launchers pass these to Java, so that several members fit on two cores.
FRUGAL = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto -XX:-UsePerfData"


@dataclass(frozen=True)
class StandIn:
    # The official image with its tag, as the example names it.
    image: str
    # The directory in `files` that is copied over the root, if it exists. It has the entrypoint and the launchers.
    files: str
    # For each directory, the artifacts `GROUP:NAME:VERSION` that are installed there with their dependencies.
    jars: dict[str, list[str]]
    # The image's configuration. Its `Env` overrides PATH, and is added to JAVA_HOME and FRUGAL.
    config: dict = field(default_factory=dict)
    java: int | None = 21
    java_home: str = "/opt/java/openjdk"
    user: str = "app"
    uid: int = 1000
    # The directories that the user owns, which are created if necessary.
    owned: tuple[str, ...] = ()
    # Further packages of Debian. Busybox supplies the remaining commands.
    packages: str = ""
    # Changes the root last. The cache does not notice a change of this function.
    finish: Callable[[Path], None] | None = None


def digest(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def cached(name: str, create: Callable[[Path], object]) -> Path:
    """Returns a directory of the cache, which `create` fills the first time."""
    directory = CACHE / name
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            partial = CACHE / f"{name}.partial"
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            create(partial)
            partial.rename(directory)
    return directory


def jdk(version: int) -> Path:
    """Returns the home of a JDK."""
    command = ["micromamba", "create", "-q", "-y", "-c", "conda-forge", "--no-deps", f"openjdk={version}", "-p"]
    return cached(f"jdk-{version}", lambda it: subprocess.run([*command, it / "prefix"], check=True)) / "prefix/lib/jvm"


def jars(*artifacts: str) -> Path:
    """Returns a directory with the jars of these artifacts and of their dependencies."""

    def resolve(directory: Path) -> None:
        names = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
        dependencies = "".join(f"<dependency>{names.format(*it.split(':'))}</dependency>" for it in artifacts)
        project = f"<modelVersion>4.0.0</modelVersion>{names.format('test', 'stand-in', 1)}<dependencies>{dependencies}</dependencies>"
        (directory / "pom.xml").write_text(f"<project>{project}</project>")
        goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory=lib"]
        subprocess.run(["mvn", "-q", "-B", *goal], cwd=directory, check=True, env=os.environ | {"MAVEN_OPTS": FRUGAL})

    return cached(f"jars-{digest(artifacts)}", resolve) / "lib"


def populate(root: Path, stand_in: StandIn) -> None:
    """Creates the image's filesystem."""
    for archive in download(f"{BASE_PACKAGES} {stand_in.packages}", CACHE):
        subprocess.run(["dpkg-deb", "--extract", archive, root], check=True)
    for path in ("etc", "run", "tmp", "usr/bin"):
        (root / path).mkdir(exist_ok=True)
    root.chmod(0o755)
    (root / "tmp").chmod(0o1777)
    shutil.copy(shutil.which("busybox"), root / "bin")
    subprocess.run(["chroot", root, "/bin/busybox", "--install", "-s", "/bin"], check=True)
    if not (root / "usr/bin/env").exists():
        (root / "usr/bin/env").symlink_to("/bin/busybox")
    user, uid = stand_in.user, stand_in.uid
    (root / "etc/passwd").write_text(f"root:x:0:0::/:/bin/sh\n{user}:x:{uid}:{uid}::/tmp:/bin/sh\n")
    (root / "etc/group").write_text(f"root:x:0:\n{user}:x:{uid}:\n")
    unused = shutil.ignore_patterns("jmods", "src.zip", "man", "include", "fonts", "ct.sym", "classes_nocoops*.jsa")
    if stand_in.java:
        shutil.copytree(jdk(stand_in.java), root / stand_in.java_home[1:], ignore=unused, ignore_dangling_symlinks=True)
    for directory, artifacts in stand_in.jars.items():
        shutil.copytree(jars(*artifacts), root / directory[1:], dirs_exist_ok=True)
    if (FILES / stand_in.files).exists():
        shutil.copytree(FILES / stand_in.files, root, dirs_exist_ok=True)
    if stand_in.finish:
        stand_in.finish(root)
    for directory in stand_in.owned:
        (root / directory[1:]).mkdir(parents=True, exist_ok=True)
        subprocess.run(["chown", "-hR", f"{uid}:{uid}", root / directory[1:]], check=True)


def build(stand_in: StandIn) -> Path:
    """Returns the archive of an image, which is built unless the cache has it."""
    require(apt="apt", busybox="busybox-static", mvn="maven", micromamba="micromamba")

    def create(directory: Path) -> None:
        with tempfile.TemporaryDirectory(dir=CACHE) as root:
            populate(Path(root), stand_in)
            excluded = [f"--exclude=./usr/share/{it}" for it in ("doc", "man", "locale")]
            layer = subprocess.check_output(["tar", "-c", "--numeric-owner", *excluded, "-C", root, "."])
        variables = {"PATH": f"{stand_in.java_home}/bin:/usr/local/bin:/usr/bin:/bin", "JAVA_HOME": stand_in.java_home, "FRUGAL": FRUGAL}
        variables |= dict(it.split("=", 1) for it in stand_in.config.get("Env", []))
        save(directory, "image", stand_in.config | {"Env": [f"{name}={it}" for name, it in variables.items()]}, layer)

    files = [(str(it.relative_to(FILES)), it.read_bytes()) for it in sorted((FILES / stand_in.files).rglob("*")) if it.is_file()]
    name = f"image-{stand_in.files}-{digest(replace(stand_in, finish=None), files, BASE_PACKAGES, FRUGAL)}"
    return cached(name, create) / "image.tar"
