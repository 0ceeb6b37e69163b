"""Builds the shop's base images from the Debian packages that are installed on this host."""

import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

from docker_run.images import add

POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=Path("/usr/lib/postgresql/0/bin/postgres")).parents[1]
PYTHON = Path("/usr/bin/python3").resolve()
PSYCOPG = Path("/usr/lib/python3/dist-packages/psycopg2")
# A file of each package.
PACKAGES = {"/bin/busybox": "busybox-static", "/usr/sbin/nginx": "nginx", "/usr/bin/redis-server": "redis-server",
            POSTGRES: "postgresql", PSYCOPG: "python3-psycopg2"}
DATA = "/var/lib/postgresql/data"
START_POSTGRES = f"""
[ -e {DATA}/PG_VERSION ] || {{
    initdb -A scram-sha-256 --pwfile /run/secrets/admin_password --no-sync && echo 'host all all all scram-sha-256' >>{DATA}/pg_hba.conf
}}
exec postgres -h '*' -k /tmp -c jit=off -c log_line_prefix='%n '
"""
IMAGES = {
    "nginx": (["/usr/sbin/nginx"], {"Cmd": ["nginx"], "StopSignal": "SIGQUIT"}),
    "redis": (["/usr/bin/redis-server"], {"Cmd": ["redis-server", "--protected-mode", "no", "--save", ""], "User": "nobody"}),
    "python": (["/usr/bin/python3", f"/usr/lib/{PYTHON.name}", PSYCOPG], {}),
    "postgres": (
        [*(POSTGRES / "bin" / it for it in ("postgres", "initdb", "pg_isready", "psql")), POSTGRES / "lib/plpgsql.so",
         POSTGRES / "lib/dict_snowball.so", f"/usr/share/postgresql/{POSTGRES.name}", "/usr/share/zoneinfo/UTC"],
        {"Cmd": ["sh", "-c", START_POSTGRES], "User": "postgres", "StopSignal": "SIGINT"},
    ),
}
START_TUTORIAL_POSTGRES = f"""
[ -e {DATA}/PG_VERSION ] || {{
    initdb -A trust --pwfile "$POSTGRES_PASSWORD_FILE" --no-sync && echo 'host all all all scram-sha-256' >>{DATA}/pg_hba.conf
}}
exec postgres -h '*' -k /tmp -c jit=off
"""
# They stand in for the official images that the tutorials name.
TUTORIAL_IMAGES = {
    "python:3.13": (["/usr/bin/python3", f"/usr/lib/{PYTHON.name}", POSTGRES / "bin/pg_isready"], {}),
    "postgres:17": (IMAGES["postgres"][0], IMAGES["postgres"][1] | {"Cmd": ["sh", "-c", START_TUTORIAL_POSTGRES]}),
}
# An image has no cache of the loader, so it needs the distribution's libraries instead of those of another compiler.
LDD = ["env", f"LD_LIBRARY_PATH=/lib/{platform.machine()}-linux-gnu", "ldd"]


def files_of(roots: list) -> set[Path]:
    """Lists the files below some paths, and the libraries that they need."""
    files = {it for root in map(Path, roots) for it in (root, *root.rglob("*")) if it.is_file()}
    files = {it for it in files if not {"test", "man"} & set(it.parts) and not it.parent.name.startswith("config-")}
    programs = [it for it in files if it.suffix == ".so" or it.parent.name in ("bin", "sbin")]
    listed = subprocess.run([*LDD, *programs], capture_output=True, text=True, check=False).stdout
    return files | set(map(Path, re.findall(r"(/\S+) \(0x", listed)))


def build_layer(roots: list) -> bytes:
    output, files = io.BytesIO(), files_of(roots)
    with tarfile.open(fileobj=output, mode="w") as tar:
        directories = {parent for it in [*files, Path("/bin/a"), Path("/etc/nginx/a"), Path(DATA), Path("/var/lib/nginx/a"),
                                         Path("/var/log/nginx/a")] for parent in it.parents[:-1]}
        for directory in sorted(directories):
            add(tar, str(directory)[1:], type=tarfile.DIRTYPE)
        add(tar, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
        add(tar, DATA[1:], type=tarfile.DIRTYPE, uid=70, gid=70, mode=0o700)
        for it in sorted(files):
            # Python compares the time with that in the compiled file.
            add(tar, str(it)[1:], it.read_bytes(), mtime=int(it.stat().st_mtime))
        add(tar, "bin/busybox", Path(shutil.which("busybox")).read_bytes())
        for applet in ("sh", "cat", "wget", "ls", "httpd"):
            add(tar, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
        add(tar, "etc/passwd", b"root:x:0:0::/:/bin/sh\npostgres:x:70:70::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n")
        add(tar, "etc/group", b"root:x:0:\npostgres:x:70:\nnogroup:x:65534:\n")
    return output.getvalue()


def missing_packages() -> list[str]:
    return [package for path, package in PACKAGES.items() if not os.path.exists(path)]


def save_all(registry: Path, images: dict[str, tuple[list, dict]] = IMAGES) -> None:
    """Writes each image in the format of `docker save`."""
    registry.mkdir()
    for name, (roots, config) in images.items():
        layer = build_layer(roots)
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
        variables = [f"PATH={POSTGRES}/bin:/usr/sbin:/usr/bin:/bin", f"PGDATA={DATA}"]
        architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
        image = {"os": "linux", "architecture": architecture, "config": config | {"Env": variables}, "rootfs": rootfs, "history": [{}]}
        manifest = [{"Config": "config.json", "RepoTags": [name if ":" in name else f"{name}:latest"], "Layers": ["layer.tar"]}]
        with tarfile.open(registry / f"{name}.tar", "w") as tar:
            add(tar, "manifest.json", json.dumps(manifest).encode())
            add(tar, "config.json", json.dumps(image).encode())
            add(tar, "layer.tar", layer)
