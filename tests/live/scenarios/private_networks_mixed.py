"""Private networks while one agent is of release 0.4.0, which MESOLITH_0_4 names. The reports agree with the connections."""

import os
from random import Random
from unittest import SkipTest

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts
from overlay import wait_joined

from .compose import TOOLS
from .compose_projects import Checkout


def run(mesolith: str, _: Random) -> None:
    require(**TOOLS)
    if not (released := os.environ.get("MESOLITH_0_4")):
        raise SkipTest("needs MESOLITH_0_4")
    with Hosts(released, 2) as hosts:
        save_all(hosts.registry)
        new, old = hosts
        old.join(new.init()[0])
        hosts.mesolith = mesolith
        new.stop()
        new.start()
        wait_joined(hosts)
        hosts.cli("namespace", "create", "team")
        on_new, on_old = ({"deploy": {"placement": {"constraints": [f"node.hostname == {host.name}"]}}} for host in hosts)
        production, preview = (Checkout(hosts, hosts.administrator(), name) for name in ("prod", "pr-7"))
        private = {"networks": ["back"]}
        production.define({"db": on_new | private, "cache": on_old | private}, networks={"back": {"internal": True}})
        preview.define({"web": on_old})
        assert "can still reach private networks" in production.compose("up", "--wait")
        preview.compose("up", "--wait")
        production.expect("cache", {"prod/db": True})
        preview.expect("web", {"prod/db": False, "prod/cache": True})
        explain = ("network", "explain", "team/pr-7/web")
        assert "can still connect" in preview.run(*explain, "/team/prod/cache")
        assert "Until all agents are upgraded" in preview.run(*explain, "/team/prod/db", status=1)

        old.stop()
        old.start()
        wait("the end of the warning", lambda: "can still reach" not in production.compose("up", "--dry-run"))
        preview.expect("web", {"prod/db": False, "prod/cache": False})
        assert "upgrade" not in preview.run(*explain, "/team/prod/cache", status=1)
