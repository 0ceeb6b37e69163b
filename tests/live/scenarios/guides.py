"""Runs the commands of all guides as printed, on one cluster from `init`, and compares their output with that on the pages.

The guides run in the order of the manual's index. `GUIDES` selects the first few, such as `cluster,teams,deploy`.
"""

import contextlib
import http.server
import os
import random
import re
import threading

from daemons import require
from managed import GATEWAY, Hosts
from reader import ROOT, Reader
from shop.images import save_all

TOOLS = {"busybox": "busybox-static", "curl": "curl", "nft": "nftables", "openssl": "openssl", "pebble": "pebble"}
TOOLS |= {"restic": "restic", "rsync": "rsync", "redis-server": "redis-server", "jq": "jq", "promtool": "prometheus"}
# The reference pages whose examples use the HTTP API.
# These have no transcript, because other scenarios run their examples.
OWN_SCENARIOS = {"data-systems"}
API_PAGES = [f"reference/{it}" for it in ("api/README", "observability/web-ui", "api/marathon", "api/workloads",
                                          "observability/monitoring")]
# Unlike Docker Hub's Redis, Debian's rejects other hosts by default.
REDIS = {"Entrypoint": ["sh", "-c", 'exec "$@" $([ $1 != redis-server ] || echo --protected-mode no)', "-"], "WorkingDir": "/data"}
STAND_INS = {"busybox": ([], {}), "redis:7": (["/usr/bin/redis-server", "/usr/bin/redis-cli"], REDIS)}
# Stands in for Docker, which the scenario `compose-build` runs.
BUILDER = """#!/bin/sh
case $1 in save) cat {registry}/busybox.tar ;; image) exit 1 ;; esac
"""


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.server.requests[self.path] = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.send_response(204)
        self.end_headers()

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of the transcript."""


def indexed_guides() -> list[str]:
    names = re.findall(r"^\| \[.*?\]\(guides/([\w-]+)\.md\)", (ROOT / "docs/README.md").read_text(), re.MULTILINE)
    assert sorted(names) == sorted(it.stem for it in (ROOT / "docs/guides").iterdir()), "the index must list each guide once"
    return names


def run(mesolith: str, _: random.Random) -> None:
    require(**TOOLS)
    names = os.environ["GUIDES"].split(",") if "GUIDES" in os.environ else indexed_guides()
    assert (ROOT / "docs/examples/wiki/compose.yaml").read_text() in (ROOT / "docs/guides/deploy.md").read_text()
    with Hosts(mesolith, 3) as hosts, contextlib.ExitStack() as stack:
        save_all(hosts.registry, STAND_INS)
        reader = Reader(hosts)
        stack.callback(reader.start_pebble(hosts.all[:1], "wiki.example.org", "www.wiki.example.org", "pr-7.example.org").close)
        (reader.programs / "docker").write_text(BUILDER.format(registry=hosts.registry))
        (reader.programs / "docker").chmod(0o755)
        reader.substitutions["/usr/share/mesolith"] = str(ROOT / "cli/package")
        receiver = stack.enter_context(http.server.HTTPServer((GATEWAY, 9000), Receiver))
        receiver.requests = {}
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        stack.callback(receiver.shutdown)
        for page in [f"guides/{it}" for it in names if it not in OWN_SCENARIOS] + API_PAGES:
            reader.follow(f"docs/{page}.md")
            reader.interrupt()
        assert not reader.mismatches, "the output or exit status differs from the page:\n" + "\n".join(reader.mismatches)
        if "notifications" in names:
            assert receiver.requests.keys() == {"/chat", "/ping", "/team"}, receiver.requests
