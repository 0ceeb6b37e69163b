"""A member's site with one instance and a volume loses no request while it restarts, and shows its own page while it is stopped."""

import json
import random

from daemons import wait
from tenants.site import site_of
from web.clients import Load, Site

FILE = """
name: wiki
services:
  web:
    image: plain
    init: true
    command: sh -c 'sleep 1; exec httpd -f -p 80 -h /site'
    environment: {{VERSION: "{version}"}}
    expose: [80]
    volumes: ["data:/data", "./site:/site:ro"]
    x-mesolith:
      ingress:
        - {{host: wiki.test, error_page: sorry}}
        - {{host: wiki.test, path: /staff, password: staff}}
volumes: {{data: }}
configs: {{sorry: {{file: sorry.html}}}}
secrets: {{staff: {{file: staff.txt}}}}
"""
# BusyBox closes the connection after a script's response, and leaves that header to the script.
SCRIPT = '#!/bin/sh\nhead -c "$CONTENT_LENGTH" >/dev/null; printf "Connection: close\\r\\nContent-Length: 1\\r\\n\\r\\n$VERSION"\n'
PAGE = "<h1>Back soon</h1>"


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 1) as cluster:
        directory, site = cluster.directory / "wiki", Site("wiki.test", cluster.host.ip)
        (directory / "site/cgi-bin").mkdir(parents=True)
        for name, text in {"site/cgi-bin/index.cgi": SCRIPT, "sorry.html": PAGE, "staff.txt": "# Staff\nann:secret\n"}.items():
            (directory / name).write_text(text)
            (directory / name).chmod(0o755)

        def compose(*words: str) -> None:
            cluster.bob.run("compose", "--namespace=blog", *words, cwd=directory)

        def deploy(version: int) -> None:
            (directory / "compose.yaml").write_text(FILE.format(version=version))
            compose("up", "--wait")

        deploy(1)
        wait("the site", lambda: site.get() == (200, "1"))
        with Load([site]) as load:
            deploy(2)
            load.check("an update")
            assert site.get() == (200, "2")
            compose("restart")
            load.check("a restart")
        print(f"{load.counts.total()} requests, none failed")
        [secret] = cluster.bob.workloads("GET", "secrets")["secrets"]
        cluster.bob.run("secret", "set", secret["name"], input="ann:$2y$05$abc\n")
        wait("the condition", lambda: "line 1 has a password hash" in json.dumps(cluster.bob.call("GET", "/api/conditions")))
        compose("stop")
        assert site.get() == (503, PAGE)
