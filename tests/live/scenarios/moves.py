"""When a host joins, a member's stateless replicas move there, and no container loses a file or its memory."""

import json
import random

from daemons import require
from managed import Hosts
from tenants.site import Site

from scenarios.placement import RESOURCES, SERVER, eventually, layout

SCRIPTS = {
    "web": SERVER,
    "worker": "mkdir -p /run; echo 1 >/run/state; exec sleep 900",
    "writer": "echo 42 >/key; exec sleep 900",
    "cache": "exec busybox httpd -f -p 6379",
    # Like Redis, it saves only when it is stopped.
    "saver": "trap 'busybox hostname >/dump; exit' TERM; sleep 900 & wait",
}


def run(mesolith: str, _: random.Random) -> None:
    require(busybox="busybox-static", nft="nftables")
    with Hosts(mesolith, 2) as hosts:
        site = Site(mesolith, hosts, RESOURCES)
        directory = site.directory / "site"
        directory.mkdir()
        services = {name: {"image": "plain", "command": ["sh", "-c", script], "init": True, "scale": 2} for name, script in SCRIPTS.items()}
        services["web"]["x-mesolith"] = {"ingress": [{"host": "web.test", "port": 8080}]}

        def compose(*words: str) -> str:
            (directory / "compose.yaml").write_text(json.dumps({"services": services}))
            return site.bob.run("compose", "--namespace=blog", *words, cwd=directory).stdout

        def in_savers(script: str) -> list[str]:
            indexes = range(1, services["saver"]["scale"] + 1)
            return [word for index in indexes for word in compose("exec", "-T", f"--index={index}", "saver", "sh", "-c", script).split()]

        def why(name: str) -> str:
            return site.bob.run("why", f"blog/site/{name}").stdout

        compose("up", "--wait")
        containers = in_savers("busybox hostname")
        hosts.all[1].join(hosts.token(), f"--agent-flag=--resources={RESOURCES}")
        eventually("the stateless replicas", lambda: layout(site, "site/web") == layout(site, "site/worker") == [1, 1])
        eventually("the undone move", lambda: "replica 3 is stopped with its files" in why("saver"))
        warnings = site.bob.run("compose", "--namespace=blog", "ps", cwd=directory).stderr
        assert warnings.count("has a stopped container") == 1 and "scale /blog/site/saver 3`" in warnings, warnings
        compose("up", "--wait")
        assert [layout(site, f"site/{name}") for name in ("writer", "cache", "saver")] == [[2, 0]] * 3
        assert "has written data outside volumes" in why("writer") and "data in memory" in why("cache"), why("writer") + why("cache")
        assert in_savers("busybox hostname") == containers
        assert why("saver").startswith("No incidents"), why("saver")

        services["saver"]["scale"] = 3
        services["writer"]["x-mesolith"] = {"scratch": True}
        compose("up", "--wait")
        moved, successor = in_savers("cat /dump || true")
        assert moved in containers and successor not in containers
        eventually("the disposable replica", lambda: layout(site, "site/writer") == [1, 1])
