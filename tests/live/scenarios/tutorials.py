"""Runs the commands of the tutorials and of "Your first cluster" as printed, and compares their output with that on the page.

It prints the real transcript, from which a page can be updated. docs/internals/testing.md lists the substitutions.
`TUTORIALS` selects pages, such as `application,lost-host`; all others need `application`.
"""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from unittest import SkipTest

import transcript
from cluster import descendants, kill
from daemons import TIMEOUT, wait
from managed import GATEWAY, Host, Hosts, ip
from shop.images import DATA, IMAGES, POSTGRES, PYTHON, save_all
from transcript import Step
from web.pebble import Pebble

ROOT = Path(__file__).resolve().parents[3]
TUTORIALS = ["application", "bad-release", "killed-leader", "batch-pipeline", "lost-host"]
TOOLS = {"busybox": "busybox-static", "curl": "curl", "nft": "nftables", "openssl": "openssl", "pebble": "pebble"}
TOOLS |= {"restic": "restic", "rsync": "rsync"}
CERTIFICATE_SECONDS = 90 * 24 * 3600
START_POSTGRES = f"""
[ -e {DATA}/PG_VERSION ] || {{
    initdb -A trust --pwfile "$POSTGRES_PASSWORD_FILE" --no-sync && echo 'host all all all scram-sha-256' >>{DATA}/pg_hba.conf
}}
exec postgres -h '*' -k /tmp -c jit=off
"""
STAND_INS = {
    "python:3.13": (["/usr/bin/python3", f"/usr/lib/{PYTHON.name}", POSTGRES / "bin/pg_isready"], {}),
    "postgres:17": (IMAGES["postgres"][0], IMAGES["postgres"][1] | {"Cmd": ["sh", "-c", START_POSTGRES]}),
}
DAEMON_LOG = re.compile(r"^\d{4}-\d\d-\d\dT.*\n", re.MULTILINE)


class Reader:
    """Types the commands of a page into the shells of the hosts."""

    def __init__(self, hosts: Hosts, suffixes: dict[str, str] | None = None) -> None:
        self.hosts, self.suffixes = hosts, suffixes or {}
        self.outputs: list[tuple[str, str]] = []
        self.mismatches: list[str] = []
        self.background: list[subprocess.Popen] = []
        # The hosts, by their names on the pages.
        self.names = {it.name: it for it in hosts}
        self.cwd = hosts.directory / "cwd"
        self.cwd.write_text(str(hosts.directory))
        programs = hosts.directory / "bin"
        programs.mkdir()
        (programs / "mesolith").symlink_to(hosts.mesolith)
        (programs / "sudo").symlink_to(shutil.which("env"))
        hosts.environment = {name: value for name, value in hosts.environment.items() if not name.lower().endswith("_proxy")}
        hosts.environment |= {"PATH": f"{programs}:{os.environ['PATH']}", "CURL_HOME": str(hosts.directory)}
        hosts.environment |= {"MESOLITH_RESOURCES": "cpus:2;mem:4096"}
        (hosts.directory / ".curlrc").write_text("silent\nshow-error\n")

    def follow(self, page: str) -> None:
        print(f"  {page}")
        for step in transcript.read(ROOT / page):
            print(f"{step.host}$ {step.command}", flush=True)
            deadline = time.monotonic() + TIMEOUT
            if step.mode == "power-off":
                self.power_off()
            while True:
                status, output = self.execute(step)
                is_expected = status == int(step.mode == "fails") and step.matches(output)
                if is_expected or step.mode not in ("poll", "power-off") or time.monotonic() > deadline:
                    break
                time.sleep(0.5)
            print(output, end="", flush=True)
            self.outputs.append((step.command, output))
            if not is_expected:
                print(f"  ^ differs from the page (exit status {status})")
                self.mismatches.append(f"{page}: {step.command}")

    def execute(self, step: Step) -> tuple[int, str]:
        host = self.names[step.host or "host1"]
        match step.command.split():
            case ["sudo", "mesolith", "init", *flags]:
                return 0, self.set_up(host, lambda: host.init(*flags))
            case ["mesolith", "node", "add", "--role", "master", *names]:
                return 0, "".join(self.add(it) for it in self.hosts if it.name in names)
            case ["sudo", "systemctl", "kill", "--signal=KILL", "mesolith-master"]:
                assert self.hosts.leader() is host, f"{host.name} is not the leader"
                host.kill_master()
                return 0, ""
        command = step.command + "".join(suffix for start, suffix in self.suffixes.items() if step.command.startswith(start))
        command = command.replace("host3", self.names.get("host3", host).name).replace("/mnt/backups", f"{self.hosts.directory}/backups")
        options = {"cwd": self.cwd.read_text().strip(), "env": host.environment(), "stdin": subprocess.DEVNULL, "stderr": subprocess.STDOUT}
        if step.mode == "background":
            path = self.hosts.directory / f"background-{len(self.background)}.log"
            with open(path, "wb") as log:
                self.background.append(subprocess.Popen([*host.enter, "bash", "-c", f"exec {command}"], stdout=log, **options))
            with contextlib.suppress(AssertionError):
                wait("its output", lambda: step.matches(path.read_text()))
            return 0, path.read_text()
        script = f"trap 'pwd >{self.cwd}' EXIT; {command}"
        result = host.run("bash", "-c", script, check=False, capture_output=False, stdout=subprocess.PIPE, **options)
        return result.returncode, result.stdout

    def power_off(self) -> None:
        """Disconnects the host that has the only volume, and kills its processes. Placement varies, so this renames the hosts."""
        [volume] = json.loads(self.hosts.cli("service", "volumes", "--json"))
        lost = self.names[volume["host"]]
        self.names[lost.name], self.names["host3"] = self.names["host3"], lost
        settings = self.hosts.directory / ".curlrc"
        settings.write_text(settings.read_text().replace(lost.ip, self.names["host1"].ip))
        ip(f"link set {lost.name} down")
        lost.stop(signal.SIGKILL)
        namespace, pids = os.readlink(lost.netns), []
        for pid in descendants():
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/net") == namespace:
                    pids += [pid, *descendants(pid)]
        for pid in pids:
            kill(pid)

    def add(self, host: Host) -> str:
        """Runs `join` on a host, and returns its output as `node add` prints it."""
        output = self.set_up(host, lambda: host.join(self.hosts.token(master=True)))
        return output.replace("mesolith: ", f"mesolith: {host.name}: ")

    @staticmethod
    def set_up(host: Host, start: Callable[[], object]) -> str:
        """Runs `init` or `join` in the foreground, and returns its own stdout and stderr without the log of the daemons."""
        host.work_dir.with_suffix(".out").symlink_to(host.work_dir.with_suffix(".log"))
        start()
        return DAEMON_LOG.sub("", host.log())

    def check_excerpt(self, page: str) -> None:
        """Checks that a page shows only commands that have run, with their output."""
        for step in transcript.read(ROOT / page):
            if not any(command == step.command and step.matches(output) for command, output in self.outputs):
                self.mismatches.append(f"{page}: {step.command}")


def one_host(mesolith: str) -> list[str]:
    with Hosts(mesolith, 1) as hosts:
        save_all(hosts.registry, {"busybox": ([], {})})
        (hosts.directory / "docs").symlink_to(ROOT / "docs")
        reader = Reader(hosts)
        reader.follow("docs/start/first-cluster.md")
        for process in reader.background:
            process.send_signal(signal.SIGINT)
            assert process.wait(TIMEOUT) == 0
        return reader.mismatches


def three_hosts(mesolith: str, pages: list[str]) -> list[str]:
    example = ROOT / "docs/examples/shop"
    assert (example / "compose.yaml").read_text() in (ROOT / "docs/tutorials/application.md").read_text()
    with Hosts(mesolith, 3) as hosts, contextlib.ExitStack() as stack:
        save_all(hosts.registry, STAND_INS)
        pebble = stack.enter_context(contextlib.closing(Pebble(hosts.directory, GATEWAY, [it.ip for it in hosts], CERTIFICATE_SECONDS)))
        pebble.released.set()
        reader = Reader(hosts, {"mesolith ingress acme enable": f" --directory {pebble.directory} --server-ca {pebble.certificate}"})
        reader.cwd.write_text(str(shutil.copytree(example, hosts.directory / "shop")))
        (hosts.directory / "root.pem").write_text(pebble.root())
        with open(hosts.directory / ".curlrc", "a") as settings:
            settings.write(f"cacert {hosts.directory}/root.pem\nresolve shop.example.org:443:{hosts.all[0].ip}\n")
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
