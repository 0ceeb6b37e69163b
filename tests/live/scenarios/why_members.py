"""A team's history has no secret, cannot be filled by a viewer, and explains a child's OOM kill and a waiting job."""

import contextlib
import json
import random
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from daemons import wait
from tenants.site import Site, site_of

COMPOSE = """
name: zebra
services:
  web: {image: plain, entrypoint: [sleep], command: ["1000"], mem_limit: 32m, stop_grace_period: 0s}
"""
DOWNLOADS, SAMPLE_MS = 20, 10_000


def check_secrets(site: Site) -> None:
    for name in "variable", "file":
        site.ann.run("secret", "set", f"zebra/{name}", input=f"horse-{name}")
    probe = "--health-command=[ ! -e /broken ] || { echo rejected $KEY and $(cat /key) as $(busybox base64 /key); exit 1; }"
    secrets = ["--secret=KEY=zebra/variable", "--secret=/key=zebra/file"]
    site.ann.run("service", "run", "zebra/sick", "--image=plain", *secrets, probe, "--", "exec sleep 1000")
    site.ann.run("service", "exec", "zebra/sick", "touch", "/broken")
    report = wait("the probe's output", lambda: "rejected" in (text := site.vic.run("why", "sick").stdout) and text)
    assert "rejected *** and *** as ***" in report, report
    assert "horse" not in site.admin.run("events").stdout


def check_commands(site: Site) -> None:
    """The password is no secret yet, so nothing could mask it."""
    site.ann.run("service", "exec", "zebra/web", "echo", "new-password")
    for caller in site.ann, site.admin:
        assert "echo new-password" in caller.run("why", "zebra/web").stdout
    site.ann.run("compose", "-f", site.directory / "compose.yaml", "run", "-T", "--entrypoint=echo", "web", "one-off", input="")
    assert "one-off" in site.ann.run("why", "zebra/web").stdout
    views = [site.vic.run("why", "web").stdout, site.admin.run("events").stdout]
    views.append(site.vic.send("GET", "/ui/api/log?order=desc&limit=1000")[1])
    assert all("echo ***" in view and "new-password" not in view and "one-off" not in view for view in views), views
    assert "/zebra/web  run by ann" in views[0], views[0]
    assert not files_with(b"new-password", site.host.work_dir / "master")
    # The session's runtime directory has its command until the agent has cleaned up.
    agent = site.host.work_dir / "agent"
    wait("the agent to delete the command", lambda: not files_with(b"new-password", agent, site.host.work_dir / "run"))
    assert "new-password" not in site.host.log()


def check_running_command(site: Site) -> None:
    """While a session runs, only a directory that is private to the agent has its command."""
    work = site.host.work_dir
    with ThreadPoolExecutor() as pool:
        script = "until [ -e /done ]; do sleep 1; done; : own-password"
        session = pool.submit(site.ann.run, "service", "exec", "zebra/web", "sh", "-c", script)
        try:
            found = wait("the session's files", lambda: files_with(b"own-password", work / "agent", work / "run"))
            assert all(file.name.startswith("spec") and file.parent.stat().st_mode & 0o077 == 0 for file in found), found
        finally:
            site.ann.run("service", "exec", "zebra/web", "touch", "/done")
        session.result()


def files_with(text: bytes, *directories: Path) -> list[Path]:
    files = [file for directory in directories for file in directory.rglob("*") if file.is_file() and not file.is_symlink()]
    found = []
    for file in files:
        # A mounted namespace cannot be read, and other files disappear.
        with contextlib.suppress(OSError):
            found += [file] if text in file.read_bytes() else []
    return found


def check_manual_actions(site: Site) -> None:
    assert "sent SIGCONT to /zebra/web" in site.ann.run("compose", "-f", site.directory / "compose.yaml", "kill", "-s", "CONT").stderr
    assert "/zebra/web  was sent SIGCONT by ann" in site.vic.run("why", "web").stdout
    site.ann.run("job", "run", "zebra.extract", "--image=plain", "--secret=KEY=zebra/variable", "--", "echo no rows; exit 9", status=9)
    site.ann.run("job", "run", "zebra.report", "--image=plain", "--after=zebra.extract", "--detach", "--", "true")
    site.ann.run("job", "start", "zebra.extract", "--reason=month end", status=9)
    actions = site.vic.run("why", "extract").stdout.partition("Changes and access")[2]
    assert all(text in actions for text in ("was started by ann", "month end", "secrets  zebra/variable")), actions
    (cause,) = wait("the parent's failure", lambda: json.loads(site.vic.run("why", "report", "--json").stdout)["causes"])
    assert "zebra.extract, whose run 2 failed" in cause["cause"] and cause["timeline"][0]["summary"] == "exited with status 9", cause


def check_names(site: Site) -> None:
    """A name that one command prints works in the others."""
    task = json.loads(site.vic.run("top", "zebra/web", "--json").stdout)[0]["instance"]
    assert "/zebra/web" in site.vic.run("why", task).stdout
    assert "survived" in site.vic.run("logs", task).stdout
    assert "/zebra/web" in site.vic.run("top", site.host.name).stdout
    assert "mesolith service restart" in site.vic.run("restart", status=2).stderr


def check_readiness_response(site: Site) -> None:
    """Marathon's clients read the body of a failed readiness check from the deployment."""
    serve = "mkdir /www; echo rejected $KEY >/www/index.html; exec busybox httpd -f -p 80 -h /www"
    flags = ["--image=plain", "--secret=KEY=zebra/variable", "--port=http:80"]
    site.ann.run("service", "run", "zebra/unready", *flags, "--", serve)
    template = site.healthy("zebra/unready")["template"]
    check = {"name": "r", "port": "http", "path": "/", "interval": 1, "timeout": 0.9, "statuses": [204], "preservesResponse": True}
    template["containers"][0]["readinessChecks"] = [check]
    site.ann.workloads("PUT", "services", {"services": [{"id": "zebra/unready", "template": template}]})
    text = wait("the response", lambda: "rejected" in (it := json.dumps(site.admin.call("GET", "/v2/deployments"))) and it)
    assert "rejected ***" in text, text


def check_command(site: Site) -> None:
    """A new command replaces the entrypoint too."""
    file = site.directory / "compose.yaml"
    file.write_text(COMPOSE)
    site.ann.run("compose", "-f", file, "up", "-d")
    site.ann.run("service", "update", "zebra/web", "--", "dd if=/dev/zero of=/dev/null bs=200M; echo survived; exec sleep 1000")
    wait("the new command", lambda: "survived" in site.vic.run("logs", "zebra/web").stdout)
    assert "did you mean zebra/web" in site.vic.run("logs", "web", status=1).stderr


def check_kill(site: Site) -> None:
    """The time of a kill does not depend on the period that is searched."""

    def kills(period: str) -> list[dict]:
        report = json.loads(site.vic.run("why", "web", "--json", f"--since={period}").stdout)
        return [it for it in report["incidents"] if it["kind"] == "out-of-memory"]

    (kill,) = wait("the kill", lambda: kills("10m"))
    (same,) = kills("1d")
    assert (same["host"], same["first"]) == (site.host.name, kill["first"]) and same["last"] - same["first"] <= SAMPLE_MS, (kill, same)


def check_downloads(site: Site) -> None:
    service = site.healthy("zebra/web")
    ids = {"framework_id": service["frameworkId"], "task_id": service["instances"][0]["tasks"][0]["id"], "path": "stdout"}
    for _ in range(DOWNLOADS):
        assert site.vic.send("GET", f"/ui/api/files/download?{urllib.parse.urlencode(ids)}")[0] == 200
    assert 0 < site.ann.run("events").stdout.count("action=download") < DOWNLOADS / 2


def check_waiting(site: Site) -> None:
    site.ann.run("job", "run", "zebra.large", "--image=plain", "--cpus=2", "--detach", "--", "true")
    assert "the quota of role 'zebra'" in site.vic.run("why", "large").stdout
    assert "zebra" not in site.bob.run("why").stdout


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 1) as site:
        for check in check_command, check_secrets, check_kill, check_downloads, check_readiness_response, check_waiting:
            check(site)
        for check in check_commands, check_running_command, check_manual_actions, check_names:
            check(site)
