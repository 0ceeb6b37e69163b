"""Follows docs/tutorials/framework.md as printed, as a member of a cluster from `init`."""

import random
import subprocess
import sys

import transcript
from managed import Hosts
from reader import ROOT, Reader
from shop.images import save_all
from systems.images import build, cached
from systems.python import PYTHON

PAGE = "docs/tutorials/framework.md"
LINES_MAX = 39


def run(mesolith: str, _: random.Random) -> None:
    script = next(it.text for it in transcript.read(ROOT / PAGE) if isinstance(it, transcript.File))
    assert len(script.splitlines()) <= LINES_MAX
    # The hosts' namespaces reach no registry, so pip finds the library's build backend in a directory.
    download = [sys.executable, "-m", "pip", "download", "--quiet", "flit_core", "--dest"]
    image, wheels = build(PYTHON), cached("flit", lambda it: subprocess.run([*download, it], check=True))
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry, {"busybox": ([], {})})
        (hosts.registry / f"{PYTHON.image}.tar").symlink_to(image)
        (hosts.directory / "mesolith").symlink_to(ROOT)
        reader = Reader(hosts)
        (reader.programs / "python3").symlink_to(sys._base_executable)
        hosts.environment |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(wheels), "PIP_ROOT_USER_ACTION": "ignore"}
        [host] = hosts
        host.init()
        hosts.cli("namespace", "create", "team", "--operator", "alice")
        (hosts.directory / "token").write_text(hosts.cli("token", "create", "alice"))
        login = f"mesolith login {host.ip} --ssl-ca-file {host.work_dir}/node/ca.pem --token-file ~/token"
        assert reader.check(transcript.Step("alice", login, set(), ["…"]))
        reader.follow(PAGE)
        assert not reader.mismatches, "the output or exit status differs from the page:\n" + "\n".join(reader.mismatches)
