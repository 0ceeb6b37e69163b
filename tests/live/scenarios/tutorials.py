"""Runs the commands of the tutorials and of "Your first cluster" as printed, and compares their output with that on the page.

`TUTORIALS` selects pages, such as `application,lost-host`; all others need `application`.
"""

import contextlib
import os
import random
import shutil
from unittest import SkipTest

from managed import Hosts
from reader import ROOT, Reader
from shop.images import POSTGRES, TUTORIAL_IMAGES, save_all

TUTORIALS = ["application", "bad-release", "killed-leader", "batch-pipeline", "shared-cluster", "lost-host"]
TOOLS = {"busybox": "busybox-static", "curl": "curl", "nft": "nftables", "openssl": "openssl", "pebble": "pebble"}
TOOLS |= {"restic": "restic", "rsync": "rsync"}


def one_host(mesolith: str) -> list[str]:
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry, {"busybox": ([], {})})
        (hosts.directory / "docs").symlink_to(ROOT / "docs")
        reader = Reader(hosts)
        reader.follow("docs/start/first-cluster.md")
        assert reader.interrupt() == [0]
        return reader.mismatches


def three_hosts(mesolith: str, pages: list[str]) -> list[str]:
    example = ROOT / "docs/examples/shop"
    assert (example / "compose.yaml").read_text() in (ROOT / "docs/tutorials/application.md").read_text()
    with Hosts(mesolith, 3) as hosts, contextlib.ExitStack() as stack:
        save_all(hosts.registry, TUTORIAL_IMAGES)
        reader = Reader(hosts)
        stack.callback(reader.start_pebble(hosts.all, "shop.example.org").close)
        reader.cwd.write_text(str(shutil.copytree(example, hosts.directory / "shop")))
        for name in pages:
            reader.follow(f"docs/tutorials/{name}.md")
        if pages == TUTORIALS:
            reader.check_excerpt("README.md")
        return reader.mismatches


def run(mesolith: str, _: random.Random) -> None:
    if missing := [package for tool, package in TOOLS.items() if not shutil.which(tool)] + ([] if POSTGRES.exists() else ["postgresql"]):
        raise SkipTest(f"needs {', '.join(missing)}")
    selected = os.environ.get("TUTORIALS")
    mismatches = three_hosts(mesolith, selected.split(",")) if selected else one_host(mesolith) + three_hosts(mesolith, TUTORIALS)
    assert not mismatches, "the output or exit status differs from the page:\n" + "\n".join(mismatches)
