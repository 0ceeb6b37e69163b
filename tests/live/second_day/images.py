"""Builds images by extracting Debian 12's packages, so no package script runs. They have the volumes of Docker Hub's images."""

import hashlib
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from docker_run.images import save

ENTRYPOINTS = Path(__file__).with_name("entrypoints")
# The packages, the user that the entrypoint changes to, and the image's VOLUME.
IMAGES = {
    "wordpress": ("wordpress wordpress-theme-twentytwentythree apache2 libapache2-mod-php", "www-data", "/var/www/html"),
    "mariadb": ("mariadb-server", "mysql", "/var/lib/mysql"),
    "rabbitmq": ("rabbitmq-server", "rabbitmq", "/var/lib/rabbitmq"),
    "celery": ("python3-celery", "celery", None),
    "site": ("python3-psycopg2 python3-pymysql", "site", None),
    "postgres": ("postgresql", "postgres", "/var/lib/postgresql/data"),
    "patroni": ("postgresql patroni python3-etcd etcd-server etcd-client", "postgres", "/var/lib/postgresql/data"),
    "prometheus": ("prometheus", "prometheus", "/prometheus"),
    "etcd": ("etcd-server etcd-client", "etcd", None),
    "mosquitto": ("mosquitto mosquitto-clients", "mosquitto", "/mosquitto/data"),
}
CONFIGS = {"postgres": {"StopSignal": "SIGINT"}, "wordpress": {"StopSignal": "SIGWINCH"}, "prometheus": {"User": "prometheus"}}
# Large dependencies that the applications do not load.
UNUSED = re.compile(r".*perl|libllvm|libz3|locales|dpkg|fonts-|galera|libaom|libsvt|libx265|librav1e|erlang-snmp|promtool")
UID = 999


def download(packages: str, cache: Path) -> list[Path]:
    """Returns the archives of some packages and of their dependencies."""
    apt = ["apt-get", "-qq", "-oDir::State::status=/dev/null", f"-oDir::Cache={cache}", "-oDir::Cache::pkgcache=index"]
    plan = subprocess.check_output([*apt, "install", "--print-uris", "--no-install-recommends", *packages.split()], text=True)
    files = [cache / name for line in plan.splitlines() if not UNUSED.match(name := line.split()[1])]
    if missing := [it.name.split("_")[0] for it in files if not it.exists()]:
        subprocess.run([*apt, "download", *missing], cwd=cache, check=True)
    return files


def build_layer(name: str, cache: Path) -> bytes:
    packages, user, volume = IMAGES[name]
    with tempfile.TemporaryDirectory(dir=cache) as directory:
        root = Path(directory)
        for archive in download(packages, cache):
            subprocess.run(["dpkg-deb", "--extract", archive, root], check=True)
        for path in ("bin", "etc", "run", "tmp"):
            (root / path).mkdir(exist_ok=True)
        (root / "tmp").chmod(0o1777)
        shutil.copy(shutil.which("busybox"), root / "bin")
        subprocess.run(["chroot", root, "/bin/busybox", "--install", "-s", "/bin"], check=True)
        shutil.copy(ENTRYPOINTS / f"{name}.sh", root / "entrypoint")
        (root / "etc/passwd").write_text(f"root:x:0:0::/:/bin/sh\n{user}:x:{UID}:{UID}::{volume or '/'}:/bin/sh\n")
        (root / "etc/group").write_text(f"root:x:0:\n{user}:x:{UID}:\n")
        if volume:
            (root / volume[1:]).mkdir(parents=True, exist_ok=True)
            shutil.chown(root / volume[1:], UID, UID)
        excluded = [f"--exclude=./usr/share/{it}" for it in ("doc", "man", "locale")]
        return subprocess.check_output(["tar", "-c", "--numeric-owner", *excluded, "-C", root, "."])


def build(name: str, cache: Path) -> Path:
    """Returns the archive of an image, which is built unless the cache has it."""
    recipe = repr((IMAGES[name], CONFIGS.get(name), UNUSED)).encode() + (ENTRYPOINTS / f"{name}.sh").read_bytes()
    directory = cache / hashlib.sha256(recipe).hexdigest()[:16]
    if not directory.exists():
        partial, volume = directory.with_suffix(".partial"), IMAGES[name][2]
        partial.mkdir(parents=True, exist_ok=True)
        path = "PATH=/usr/lib/postgresql/15/bin:/usr/lib/rabbitmq/bin:/usr/sbin:/usr/bin:/bin"
        config = {"Cmd": ["sh", "-e", "/entrypoint"], "Env": [path, f"HOME={volume or '/'}"], "Volumes": {volume: {}} if volume else {}}
        save(partial, name, config | CONFIGS.get(name, {}), build_layer(name, cache))
        partial.rename(directory)
    return directory / f"{name}.tar"
