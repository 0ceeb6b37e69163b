"""Checks how cli/package/build makes its release build. Small C programs stand in for the output of Cargo and Zig."""

import os
import random
import shutil
import tempfile
from pathlib import Path

from daemons import cli

from scenarios.package import BUILD, require_tools

# Responds to `--version`, `completions SHELL` and `man DIR`.
PROGRAM = r"""
#include <unistd.h>
int main(int count, char **words) {
    const char *script = "if [ $0 = man ]; then mkdir -p $1; touch $1/a.1; else echo mesolith 1.2.3; fi";
    return execl("/bin/sh", "sh", "-c", script, words[1], words[2], NULL);
}
"""


def run(mesolith: str, rng: random.Random) -> None:
    require_tools()
    with tempfile.TemporaryDirectory() as name:
        target = Path(name)
        triple = cli("rustc", "--print=host-tuple").stdout.strip()
        portable, native, log = target / triple / "release", target / "release", target / "calls"
        record = f'echo "${{0##*/}} $*" >>{log}'
        write_script(target / "zigbuild/bin/pip", record)
        write_script(target / "zigbuild/bin/cargo-zigbuild", record)
        # The list of licenses needs the real `cargo tree` and `cargo metadata`.
        write_script(target / "bin/cargo", f'[ "$1" = build ] || exec {shutil.which("cargo")} "$@"\n{record}')
        environment = os.environ | {"CARGO_TARGET_DIR": name, "PATH": f"{target}/bin:{os.environ['PATH']}"}
        portable.mkdir(parents=True)
        compile_c(portable / "mesolith", PROGRAM, "-static")

        for function, cause in (("gettid", "it needs GLIBC_2.30"), ("absent", "unresolved symbols: absent")):
            compile_library(portable, function)
            assert cause in cli(BUILD, env=environment, status=1).stderr
            assert not (target / "packages").exists()

        shutil.copytree(portable, native)
        compile_library(native, "gettid")
        log.write_text("")
        check_requirements(cli(BUILD, "--host-toolchain", "--fast", env=environment).stdout, "2.30", "gzip")
        [build] = log.read_text().splitlines()
        assert build.startswith("cargo build --release --locked "), build

        # statx dates from glibc 2.28. sysconf is older, but Debian's symbols file lists it under 2.34.
        compile_library(portable, "statx", "sysconf")
        log.write_text("")
        check_requirements(cli(BUILD, env=environment).stdout, "2.28", "xz")
        install, build = log.read_text().splitlines()
        assert "cargo-zigbuild==" in install and "ziglang==" in install, install
        assert build.startswith("cargo-zigbuild zigbuild --release --locked ") and build.endswith(f"--target {triple}.2.28"), build


def write_script(path: Path, body: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


def compile_c(output: Path, source: str, *flags: str) -> None:
    cli("cc", "-x", "c", "-", "-o", output, *flags, input=source)


def compile_library(directory: Path, *functions: str) -> None:
    source = "".join(f"int {name}(void); int call_{name}(void) {{ return {name}(); }}" for name in functions)
    compile_c(directory / "libmesos.so", source, "-shared", "-fPIC")


def check_requirements(output: str, glibc: str, compressor: str) -> None:
    """Both packages require the glibc that the binaries need, not that of the build host."""
    _, deb, rpm = output.splitlines()
    assert cli("dpkg-deb", "--field", deb, "Depends").stdout == f"libc6 (>= {glibc})\n"
    query = ["rpm", f"--dbpath={Path(rpm).parent}/rpmdb", "--query", "--package", rpm]
    assert f"libc.so.6(GLIBC_{glibc})" in cli(*query, "--requires").stdout
    assert cli(*query, "--queryformat=%{VERSION} %{PAYLOADCOMPRESSOR}").stdout == f"1.2.3 {compressor}"
