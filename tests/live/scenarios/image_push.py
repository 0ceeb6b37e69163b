"""Pushed images on a managed cluster of three hosts: what is sent, who can read it, and the loss of a host."""

import hashlib
import io
import json
import random
import re
import shutil
import signal
import tarfile
from pathlib import Path

from daemons import wait
from docker_run.images import add, build_layer
from managed import Host
from tenants.site import Caller, Site, site_of

# In the config of every image, and in its last layer.
PRIVATE = "hushhush"


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def small_layer(release: str) -> bytes:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        add(tar, "release", f"{PRIVATE}-{release}\n".encode())
    return output.getvalue()


def save(path: Path, layers: list[bytes], claimed: list[bytes] | None = None, **config: str) -> Path:
    """Writes an archive of `docker save`, whose config lists the `claimed` layers."""
    rootfs = {"type": "layers", "diff_ids": [digest(it) for it in claimed or layers]}
    with tarfile.open(path, "w") as tar:
        manifest = [{"Config": "config.json", "RepoTags": ["web:1"], "Layers": [f"{it}.tar" for it in range(len(layers))]}]
        add(tar, "manifest.json", json.dumps(manifest).encode())
        add(tar, "config.json", json.dumps({"config": {"Env": ["PATH=/bin", f"WORD={PRIVATE}"]}, "rootfs": rootfs} | config).encode())
        for number, layer in enumerate(layers):
            add(tar, f"{number}.tar", layer)
    return path


def copies(site: Site) -> dict[str, list[Host]]:
    """Returns the running hosts that have each blob."""
    found: dict[str, list[Host]] = {}
    for host in site.hosts:
        for blob in host.work_dir.glob("agent/images/pushed/*/*") if host.process else []:
            found.setdefault(f"{blob.parent.name}/{blob.name}", []).append(host)
    return found


def images(caller: Caller) -> list[dict]:
    return json.loads(caller.run("image", "list", "--json").stdout)


def definition(image: str, command: str, host: Host) -> dict:
    container = {"image": {"name": image, "runtime": "docker"}, "command": {"shell": command}, "resources": {"cpus": 0.1, "mem": 32}}
    placement = {"constraints": [{"field": "hostname", "operator": "IS", "value": host.name}]}
    return {"template": {"containers": [container | {"killGracePeriod": 0}]}, "placement": placement}


def deploy(site: Site, image: str, host: Host) -> None:
    service = {"id": "zebra/web", "update": {"minimumReady": 0}} | definition(image, "exec sleep 1000", host)
    site.ann.workloads("PUT", "services", {"services": [service]})


def release(site: Site) -> str:
    wait("the deployment", lambda: not site.admin.call("GET", "/v2/deployments"))
    site.healthy("zebra/web")
    return site.ann.run("service", "exec", "zebra/web", "cat", "/release").stdout.strip().removeprefix(f"{PRIVATE}-")


def check_push(site: Site, base: bytes) -> None:
    ann, archive = site.ann, site.directory / "web.tar"
    pushed = ann.run("image", "push", "--namespace=zebra", save(archive, [base, small_layer("1")]))
    assert "sent 2 of 2 layers" in pushed.stderr and "only one host" not in pushed.stderr, pushed
    assert [len(it) for it in copies(site).values()] == [2, 2, 2]
    deploy(site, "mesolith.internal/zebra/web:1", site.host)
    assert release(site) == "1"

    before = copies(site)
    changed = ann.run("image", "push", save(archive, [base, small_layer("2")]), "zebra/web:1")
    assert re.findall(r"sending layer (\w+)", changed.stderr) == [digest(small_layer("2"))[7:19]], changed
    assert re.search(r"sent 1 of 2 layers, \d+ B$", changed.stderr, re.MULTILINE), changed
    assert set(copies(site)) - set(before) == {f"zebra/{digest(small_layer('2'))}", f"zebra/{changed.stdout.split('@')[1].strip()}"}
    assert "sent 0 of 2 layers, 0 B" in ann.run("image", "push", archive, "zebra/web:1").stderr
    deploy(site, changed.stdout.strip(), site.host)
    assert release(site) == "2"
    assert [(it["tag"], it["hosts"], it["usedBy"]) for it in images(site.vic)] == [("1", 2, ["/zebra/web"]), (None, 2, ["/zebra/web"])]
    assert "used by" in ann.run("image", "remove", "zebra/web:1", status=1).stderr

    log = site.admin.run("replay", "log", site.host.work_dir / "master", "--event=ImagePushed", "--json").stdout
    assert len(log.splitlines()) == 2, log
    files = [it for it in (site.host.work_dir / "master").rglob("*") if it.is_file()]
    assert files and not any(PRIVATE.encode() in it.read_bytes() for it in files)


def check_isolation(site: Site, base: bytes) -> None:
    bob, archive, hidden = site.bob, site.directory / "guess.tar", small_layer("2")
    assert images(bob) == []
    save(archive, [base, small_layer("other")])
    for caller, name in ((bob, "zebra/web:1"), (bob, "web:1"), (site.vic, "zebra/web:1")):
        assert "Not authorized" in caller.run("image", "push", archive, name, status=1).stderr
    assert "Not authorized" in bob.run("image", "remove", "zebra/web:1", status=1).stderr
    job = {"name": "blog.read"} | definition(images(site.ann)[0]["reference"], "cat /release", site.host)
    assert bob.send("PUT", "/api/workloads/jobs", {"jobs": [job]})[0] == 403

    # This image has the digest of zebra's layer, which the first host has extracted, but not its content.
    save(archive, [base, small_layer("other")], claimed=[base, hidden])
    assert "is corrupt" in bob.run("image", "push", archive, "blog/web", status=1).stderr
    shutil.copy(archive, site.hosts.registry / "guess.tar")
    guess = {"name": "blog.read"} | definition("guess", "cat /release", site.host)
    bob.workloads("PUT", "jobs", {"jobs": [guess]})
    bob.workloads("POST", "jobs/blog.read/start")
    wait("the guess to fail", lambda: "digest mismatch" in json.dumps(bob.workloads("GET", "jobs/blog.read")))


def check_loss(site: Site, base: bytes) -> None:
    first, *others = site.hosts
    lost = next(it for it in copies(site)[f"zebra/{digest(base)}"] if it is not first)
    survivor = next(it for it in others if it is not lost)
    lost.stop(signal.SIGKILL)
    deploy(site, images(site.ann)[0]["reference"], survivor)
    assert release(site) == "2"
    wait("the copies", lambda: all(hosts == [first, survivor] for name, hosts in copies(site).items() if name.startswith("zebra/")))
    wait("the list", lambda: [it["hosts"] for it in images(site.ann)] == [2, 2])


def check_collection(site: Site) -> None:
    ann, kept = site.ann, set(copies(site))
    ann.run("image", "push", save(site.directory / "unused.tar", [small_layer("unused")]), "zebra/unused")
    assert set(copies(site)) > kept
    ann.run("image", "remove", "zebra/unused")
    wait("the deletion", lambda: set(copies(site)) == kept)
    versions = site.admin.call("GET", "/v2/apps/zebra/web/versions")["versions"]
    ann.workloads("POST", "services/zebra/web/rollback", {"version": min(versions)})
    assert release(site) == "1"


def run(mesolith: str, _: random.Random) -> None:
    with site_of(mesolith, hosts=3) as site:
        for host in site.hosts.all[1:]:
            host.join(site.hosts.token(), detach=True)
        for host in site.hosts.all[1:]:
            host.wait_ready()
        base = build_layer()
        for check in (check_push, check_isolation, check_loss):
            check(site, base)
        check_collection(site)
