"""A member restores one file, a copy of a project and replaced data, and a drill finds a corrupt backup."""

import json
import os
import re
import struct
from pathlib import Path
from random import Random
from typing import Any

from daemons import require, wait
from managed import Hosts

from .backups import Shop, start_cluster

PORT = 18080
FILES = """cd /a; mkdir -p docs/empty; echo one >docs/one; ln -s one docs/link; chown 7:8 docs/one; chmod 640 docs/one
touch -d '2001-02-03 04:05:06' docs/one; echo old >note"""
DESCRIBE = "cd /a/docs; stat -c '%N %u %g %a %F' *; stat -c %Y one; cat one"
BIND_SERVICE = struct.pack("<5I", 2 << 24, 1 << 10, 0, 0, 0)
# user::rw-,user:1234:r--,group::---,mask::r--,other::---
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 6, -1, 2, 4, 1234, 4, 0, -1, 16, 4, -1, 32, 0, -1)
ATTRIBUTES = {"docs/one": {"user.note": b"two\nlines\0", "user.empty": b"", "security.capability": BIND_SERVICE,
                           "system.posix_acl_access": ACL},
              "docs": {"user.top": b"1", "system.posix_acl_default": ACL}, "docs/empty": {"user.inner": b"2"}}


def volume_of(shop: Shop) -> Path:
    [note] = shop.hosts.directory.glob("host*/agent/volumes/roles/*/*/note")
    return note.parent


def attributes(shop: Shop) -> dict[str, dict[str, bytes]]:
    paths = {name: volume_of(shop) / name for name in ATTRIBUTES}
    return {name: {key: os.getxattr(path, key) for key in os.listxattr(path) if "selinux" not in key} for name, path in paths.items()}


def up(shop: Shop, **keys: Any) -> None:
    """Deploys a server that exits unless its volume has data, once that was written."""
    command = ["sh", "-c", 'test -z "$$NEEDS" || test -e /a/note || exit 1; exec httpd -f -p 80 -h /a']
    (shop.directory / "site.conf").write_text("uploaded")
    shop.up(command=command, volumes=["data:/a", "log:/b", "./site.conf:/site.conf:ro"], ports=[f"{PORT}:80"], labels={},
            **{"x-mesolith": {"monitor": "0s", "ingress": {"host": "shop.test", "port": 80}}}, **keys)


def sh(shop: Shop, script: str, project: str = "shop", status: int = 0) -> str:
    def is_serving() -> bool:
        return any(it["id"] == f"/team/{project}/db" and it["serving"] for it in json.loads(shop.run("service", "list", "--json")))

    wait("the service", is_serving)
    return shop.run("compose", "--namespace=team", f"-p={project}", "exec", "db", "sh", "-ec", script, status=status)


def copies(shop: Shop) -> list[dict]:
    return json.loads(shop.run("backup", "copies", "--json"))


def run(mesolith: str, _: Random) -> None:
    require(nft="nftables", restic="restic", rsync="rsync")
    with Hosts(mesolith, 2) as hosts:
        shop = start_cluster(hosts)
        up(shop)
        sh(shop, FILES)
        up(shop, environment={"NEEDS": "data"})
        files = sh(shop, DESCRIBE)
        for name, values in ATTRIBUTES.items():
            for key, value in values.items():
                os.setxattr(volume_of(shop) / name, key, value)
        os.setxattr(volume_of(shop) / "docs/one", "trusted.reserved", b"1")
        hosts.cli("backup", "enable", hosts.directory / "repository")
        shop.run("backup", "now", "team/shop")
        for check in (lambda shop: check_files(shop, files), check_copy, check_undo, check_access, check_recreated, check_drill):
            check(shop)


def check_files(shop: Shop, files: str) -> None:
    sh(shop, "rm -r /a/docs; echo new >/a/note")
    shop.compose("restore", "--path=db:/a/docs/one")
    assert sh(shop, "cat /a/docs/*; chmod 777 /a/docs") == "one\n" and os.getxattr(volume_of(shop) / "docs", "user.top") == b"1"
    shop.compose("restore", "--path=db:/a/docs")
    assert sh(shop, DESCRIBE + "; cat /a/note") == files + "new\n"
    assert attributes(shop) == ATTRIBUTES and sh(shop, "stat -c %a /a/docs") == "755\n", attributes(shop)
    sh(shop, "echo changed >/a/docs/one; chown 0 /a/docs/one")
    overwritten = re.search(r"as the copy (\w+)", shop.compose("restore", "--path=db:/a/docs/one"))[1]
    assert sh(shop, DESCRIBE) == files and attributes(shop) == ATTRIBUTES, attributes(shop)
    assert "has only docs/one" in shop.run("backup", "restore-copy", overwritten, status=1)
    shop.compose("restore", "--path=db:/a/docs/one", f"--snapshot={overwritten}")
    assert sh(shop, "cat /a/docs/one; stat -c %u /a/docs/one") == "changed\n0\n"
    shop.compose("restore", "--path=db:/a/docs/one")
    shop.run("backup", "extract", "/team/shop/data", "note", "old-note")
    shop.run("backup", "extract", "/team/shop/data", "/", "all")
    assert [(shop.directory / it).read_text() for it in ("old-note", "all/docs/link")] == ["old\n", "one\n"]
    extracted = shop.directory / "all/docs/one"
    assert os.getxattr(extracted, "system.posix_acl_access") == ACL and "security.capability" not in os.listxattr(extracted)
    for path, cause in [("absent", "has no absent"), ("../x", "'..'"), ("docs/link", "neither")]:
        assert cause in shop.run("backup", "extract", "/team/shop/data", path, "none", status=1)
    assert "no named volume" in shop.compose("restore", "--path=db:/etc/passwd", status=1)
    assert not (shop.directory / "none").exists()


def check_copy(shop: Shop) -> None:
    """The copy's server would exit on an empty volume."""
    for name, cause in [("shop", "has the original"), ("team", "has the original"), ("a-", "lowercase")]:
        assert cause in shop.compose("restore", f"--into={name}", status=1)
    shop.compose("restore", "--into=trial")
    assert (sh(shop, "cat /a/note /site.conf", "trial"), sh(shop, "cat /a/note")) == ("old\nuploaded", "new\n")
    assert "exists" in shop.compose("restore", "--into=trial", status=1)
    services = {name: json.loads(shop.hosts.request("GET", f"/api/workloads/services/team/{name}/db")[1]) for name in ("shop", "trial")}
    assert not services["trial"]["template"].get("routes") and not services["trial"]["lastFailure"]
    host = shop.hosts.all[0].ip
    for project, address, text in [("shop", f"{host}:{PORT}", "new\n"), ("trial", "db", "old\n"), ("trial", f"{host}:{PORT}", None),
                                   ("trial", services["shop"]["address"], None), ("shop", services["trial"]["address"], None)]:
        output = sh(shop, f"timeout 10 wget -qO- http://{address}/note 2>/dev/null || echo closed", project)
        assert output == (text or "closed\n"), (project, address, output)
    shop.run("compose", "--namespace=team", "-p=trial", "down", "--purge")
    assert sh(shop, "cat /a/note") == "new\n"


def check_undo(shop: Shop) -> None:
    assert "no restore on record" in shop.compose("restore", "--undo", status=1)
    shop.run("backup", "restore-volume", "/team/shop/data")
    assert sh(shop, "cat /a/note; echo newer >/a/note") == "old\n"
    shop.compose("restore", "--undo")
    assert sh(shop, "cat /a/note") == "new\n"
    assert "undone already" in shop.compose("restore", "--undo", status=1)
    [copy] = [it for it in copies(shop) if (it["volume"], it["kind"]) == ("/team/shop/data", "replaced")]
    shop.run("backup", "restore-copy", copy["id"][:8])
    assert sh(shop, "cat /a/note") == "newer\n"

    # The copy of a move returns the volumes to its host.
    source = shop.host()
    shop.hosts.cli("node", "drain", source.name, "--wait", timeout=300)
    shop.hosts.cli("agent", "reactivate", source.name)
    sh(shop, "echo moved >/a/note")
    wait("the former copies", lambda: [it["kind"] for it in copies(shop)].count("former") == 2)
    former = [it["id"] for it in copies(shop) if it["kind"] == "former"]
    assert "name its copy as well" in shop.run("backup", "restore-copy", former[0], status=1)
    shop.run("backup", "restore-copy", *former)
    assert sh(shop, "cat /a/note") == "newer\n" and shop.host() is source
    wait("the other host's copies", lambda: [it["kind"] for it in copies(shop)].count("former") == 2)
    wait("their sizes", lambda: all(it["bytes"] is not None for it in copies(shop)))


def check_access(shop: Shop) -> None:
    """Another team finds nothing, and a viewer changes nothing. The owner then deletes all copies."""
    hosts, [copy, *_] = shop.hosts, copies(shop)
    snapshot = json.loads(shop.run("backup", "list", "team/shop", "--json"))[-1]["snapshot"]
    hosts.cli("namespace", "create", "other", "--operator", "bob")
    hosts.request("POST", "/api/workloads/namespaces/team/members", {"name": "vic", "level": "viewer"})
    for principal, status in [("bob", 404), ("vic", 403)]:
        token = json.loads(hosts.request("POST", "/api/auth/tokens", {"principal": principal})[1])["token"]
        assert ("shop" in hosts.request("GET", "/api/backups/copies", token=token)[1]) == (principal == "vic")
        for method, path, body in [("GET", "files?volume=/team/shop/data&file=note", None), ("DELETE", f"copies/{copy['id']}", None),
                                   ("GET", f"files?volume={copy['id']}&file=note", None),
                                   ("POST", "reinstatements", {"copies": [copy["id"]]}), ("POST", "restores", {"snapshot": snapshot}),
                                   ("POST", "restores", {"volume": "/team/shop/data"})]:
            assert hosts.request(method, f"/api/backups/{path}", body, token=token)[0] == status, (principal, path)
        assert hosts.request("POST", "/api/backups/restores", {"path": "team/shop", "into": "other/x"}, token=token)[0] == 403
    shop.run("backup", "delete-copy", *(it["id"] for it in copies(shop)))
    assert not copies(shop) and not list(hosts.directory.glob("host*/agent/volumes/.replaced/*"))


def check_recreated(shop: Shop) -> None:
    shop.run("backup", "now", "team/shop")
    destroyed = re.search(r"/team/shop/data is kept for seven days as the copy (\w+)", shop.compose("down", "--volumes"))[1]
    up(shop)
    shop.compose("restore", "--into=trial", f"--snapshot={destroyed}")
    assert sh(shop, "cat /a/note; echo trial >/a/note", "trial") == "newer\n" and sh(shop, "test ! -e /a/note") == ""
    shop.run("backup", "extract", destroyed, "note", "kept-note")
    assert (shop.directory / "kept-note").read_text() == "newer\n"
    shop.run("compose", "--namespace=team", "-p=trial", "down", "--purge")
    shop.run("backup", "now", "team/shop")
    earlier = re.search(r"`--at (\S+)` for the data before", shop.compose("restore", status=1))[1]
    shop.compose("restore", f"--at={earlier}")
    assert sh(shop, "cat /a/note") == "newer\n"
    assert "two backups" in shop.compose("restore", status=1), "the newest backup is still the empty one"
    shop.run("backup", "now", "team/shop")
    shop.compose("restore", "--dry-run")


def check_drill(shop: Shop) -> None:
    hosts = shop.hosts
    assert "none has passed" in shop.run("backup", "status")
    hosts.cli("backup", "drill", timeout=300)
    assert "extracted the backup of /team/shop/" in shop.run("backup", "status")
    wait("the removal of the extracted data", lambda: not list(hosts.directory.glob("host*/agent/volumes/.arrivals/*")))
    packs = {it: it.read_bytes() for it in hosts.directory.glob("repository/volumes/data/*/*")}
    for pack, content in packs.items():
        pack.write_bytes(bytes(len(content)))
    assert hosts.cli("backup", "drill", "team/shop", check=False, timeout=600).returncode == 1
    assert "cannot extract" in shop.run("backup", "status", status=1)
    wait("the condition", lambda: "drill-failed" in hosts.cli("conditions", "--json", check=False).stdout)
    shop.compose("restore", "--path=db:/a/note", status=1)
    assert sh(shop, "cat /a/note") == "newer\n"
    for pack, content in packs.items():
        pack.write_bytes(content)
    hosts.cli("backup", "drill", "team/shop", timeout=300)
    wait("the end of the condition", lambda: "drill-failed" not in hosts.cli("conditions", "--json", check=False).stdout)
