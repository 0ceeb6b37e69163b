"""A volume is backed up as a tar archive, and restored into another service."""

import io
import json
import random
import re
import subprocess
import tarfile

from builtin import User, user_of
from daemons import wait


def define(user: User, name: str) -> None:
    command = f"test -e data/origin || echo {name} >data/origin; cat data/origin; exec sleep 1000"
    user.run("service", "run", name, "--volume", "data=16", "--", command)


def stop(user: User, name: str) -> None:
    user.run("service", "scale", name, "0")
    wait("an idle volume", lambda: "idle" in user.run("service", "volumes", name).stdout)


def copies(user: User) -> dict[str, dict]:
    return {it["id"][:8]: it for it in json.loads(user.run("backup", "copies", "--json").stdout)}


def copy_of(user: User, *words: str) -> str:
    """Runs a command, and returns the kept copy that it names."""
    [copy] = re.findall(r"as the copy (\w+)", user.run(*words).stderr)
    wait("the kept copy", lambda: copy in copies(user))
    return copy


def origin_in(user: User, copy: str) -> str:
    user.run("backup", "extract", copy, "origin", str(user.directory / copy))
    return (user.directory / copy).read_text()


def check_destruction(user: User) -> None:
    """Without a repository, the data of a removed service can be read, brought back and deleted."""
    copy = copy_of(user, "service", "remove", "second", "--destroy-volumes")
    assert (copies(user)[copy]["volume"], copies(user)[copy]["kind"], origin_in(user, copy)) == ("/second/data#0", "destroyed", "first\n")
    assert "has no absent" in user.run("backup", "extract", copy, "absent", "-", status=1).stderr
    assert "deploy its service again" in user.run("backup", "restore-copy", copy, status=1).stderr
    define(user, "second")
    user.run("backup", "restore-copy", copy)
    stop(user, "second")
    assert origin_in(user, copy_of(user, "service", "wipe", "second", "0")) == "first\n"
    user.run("backup", "delete-copy", *copies(user))
    assert not list(user.directory.glob("**/volumes/.replaced/*"))


def check_concurrent_write(user: User, mesolith: str) -> None:
    """The export of an idle volume fails if the volume changes meanwhile."""
    stop(user, "first")
    [volume] = user.directory.glob("**/volumes/roles/*/first*")
    (volume / "large").write_bytes(bytes(64 << 20))
    command = [mesolith, "service", "export-volume", "--master", user.leader(), "first", "-"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as export:
        export.stdout.read(1)
        (volume / "origin").write_text("changed")
        export.stdout.read()
    assert export.returncode == 1


def run(mesolith: str, rng: random.Random) -> None:
    with user_of(mesolith, 1, 2) as user:
        archive = user.directory / "first.tar"

        def rejected(verb: str, name: str, *flags: str) -> str:
            return user.run("service", verb, name, str(archive), *flags, status=1).stderr

        define(user, "first")
        define(user, "second")
        assert "--live" in rejected("export-volume", "first")
        assert not archive.exists()
        user.run("service", "export-volume", "first", str(archive), "--live")
        assert subprocess.check_output(["tar", "-xOf", archive, "origin"], text=True) == "first\n"
        assert "scale the service to 0" in rejected("import-volume", "second", "--replace")
        stop(user, "second")
        assert "--replace" in rejected("import-volume", "second")

        complete = archive.read_bytes()
        archive.write_bytes(complete[:1024])
        assert "truncated" in rejected("import-volume", "second", "--replace")
        with tarfile.open(archive, "w") as tar:
            entry = tarfile.TarInfo("large")
            entry.size = 40 << 20
            tar.addfile(entry, io.BytesIO(rng.randbytes(entry.size)))
        assert "larger than the volume" in rejected("import-volume", "second", "--replace")
        user.run("service", "export-volume", "second", str(archive))
        assert subprocess.check_output(["tar", "-xOf", archive], text=True) == "second\n"

        archive.write_bytes(subprocess.check_output(["gzip"], input=complete))
        overwritten = copy_of(user, "service", "import-volume", "second", str(archive), "--replace")
        assert origin_in(user, overwritten) == "second\n"
        user.run("service", "scale", "second", "1")
        wait("the imported data", lambda: "first" in user.run("service", "logs", "second").stdout)
        check_destruction(user)
        check_concurrent_write(user, mesolith)
