"""Types the commands of the manual's pages into the shells of managed hosts, and compares the output with the pages.

It prints the real transcript, from which a page can be updated. docs/internals/testing.md lists the substitutions.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import transcript
from cluster import descendants, kill
from daemons import TIMEOUT, wait
from managed import GATEWAY, Host, Hosts, ip
from transcript import File, Step
from web.pebble import Pebble

ROOT = Path(__file__).resolve().parents[2]
CERTIFICATE_SECONDS = 90 * 24 * 3600
DAEMON_LOG = re.compile(r"^\d{4}-\d\d-\d\dT.*\n", re.MULTILINE)


class Reader:
    """A prompt such as `host2$` is the administrator on that host. Any other, such as `alice$`, is a person outside the cluster."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.outputs: list[tuple[str, str]] = []
        self.mismatches: list[str] = []
        self.background: list[subprocess.Popen] = []
        self.compose_files = ["compose.yaml"]
        # The hosts, by their names on the pages.
        self.names = {it.name: it for it in hosts}
        # The pages' repository is on another disk than the volumes.
        hosts.runtime_dirs.append(repository := Path("/dev/shm", f"{hosts.directory.name}-backups"))
        self.substitutions = {"/mnt/backups": str(repository), "/etc/mesolith": f"{hosts.directory}/etc"}
        self.substitutions |= {"/usr/share/doc/mesolith": str(ROOT), "/var/lib/mesolith": str(hosts.all[0].work_dir)}
        self.cwd = hosts.directory / "cwd"
        self.cwd.write_text(str(hosts.directory))
        self.programs = hosts.directory / "bin"
        self.programs.mkdir()
        (self.programs / "mesolith").symlink_to(hosts.mesolith)
        (self.programs / "sudo").symlink_to(shutil.which("env"))
        hosts.environment = {name: value for name, value in hosts.environment.items() if not name.lower().endswith("_proxy")}
        hosts.environment |= {"PATH": f"{self.programs}:{os.environ['PATH']}", "CURL_HOME": str(hosts.directory)}
        hosts.environment |= {"MESOLITH_RESOURCES": "cpus:2;mem:4096"}
        (hosts.directory / ".curlrc").write_text("silent\nshow-error\n")

    def start_pebble(self, proxies: list[Host], *names: str) -> Pebble:
        """Replaces Let's Encrypt and public DNS. `curl` then trusts Pebble, and finds the names at the first proxy."""
        directory = self.hosts.directory
        pebble = Pebble(directory, GATEWAY, [it.ip for it in proxies], CERTIFICATE_SECONDS)
        pebble.released.set()
        self.substitutions["acme enable"] = f"acme enable --directory {pebble.directory} --server-ca {pebble.certificate}"
        (directory / "root.pem").write_text(pebble.root())
        with open(directory / ".curlrc", "a") as settings:
            settings.writelines([f"cacert {directory}/root.pem\n", *(f"resolve {it}:443:{proxies[0].ip}\n" for it in names)])
        return pebble

    def follow(self, page: str) -> None:
        print(f"  {page}")
        for step in transcript.read(ROOT / page):
            if isinstance(step, File):
                self.write(step)
            elif not self.check(step):
                self.mismatches.append(f"{page}: {step.command}")

    def check(self, step: Step) -> bool:
        print(f"{step.prompt}$ {step.command}", flush=True)
        deadline = time.monotonic() + TIMEOUT
        if "power-off" in step.modes:
            self.power_off()
        while True:
            status, output = self.execute(step)
            for on_page, real in self.substitutions.items():
                output = output.replace(real, on_page)
            is_expected = status == int("fails" in step.modes) and step.matches(output)
            if is_expected or not step.modes & {"poll", "power-off"} or time.monotonic() > deadline:
                break
            time.sleep(2)
        print(output, end="\n" if output and not output.endswith("\n") else "", flush=True)
        self.outputs.append((step.command, output))
        if not is_expected:
            print(f"  ^ differs from the page (exit status {status})")
        return is_expected

    def substitute(self, text: str) -> str:
        for on_page, real in self.substitutions.items():
            text = text.replace(on_page, real)
        return text

    def write(self, file: File) -> None:
        name = file.name or f"compose.{len(self.compose_files)}.yaml"
        if not file.name:
            self.compose_files.append(name)
            self.hosts.environment["COMPOSE_FILE"] = ":".join(self.compose_files)
        path = Path(self.cwd.read_text().strip(), self.substitute(name))
        path.parent.mkdir(exist_ok=True)
        path.write_text(self.substitute(file.text))

    def execute(self, step: Step) -> tuple[int, str]:
        host, command = self.names.get(step.prompt or "host1"), self.substitute(step.command)
        match command.replace("\\\n", "").split():
            case ["sudo", "mesolith", "init", *flags]:
                return 0, self.set_up(host, lambda: host.init(*flags))
            case ["mesolith", "node", "add", *words]:
                return 0, "".join(self.add(it, "master" in words) for it in self.hosts if it.name in words)
            case ["sudo", "mesolith", "join", *flags]:
                host.stop()
                return 0, self.set_up(host, lambda: host.start(*flags))
            case ["sudo", "systemctl", "kill", "--signal=KILL", "mesolith-master"]:
                assert self.hosts.leader() is host, f"{host.name} is not the leader"
                os.kill(host.daemon("master"), signal.SIGKILL)
                return 0, ""
        if "host3" in self.names:
            command = command.replace("host3", self.names["host3"].name)
        return self.run_in_shell(step, host, command)

    def run_in_shell(self, step: Step, host: Host | None, command: str) -> tuple[int, str]:
        """All prompts share the working directory. Each keeps its own exported variables, and each person has a login."""
        profile = self.hosts.directory / f"profile-{step.prompt}"
        with open(profile, "a") as exports:
            if command.startswith("export "):
                exports.write(f"{command}\n")
        environment = host.environment() if host else self.hosts.environment | {"XDG_CONFIG_HOME": f"{profile}.config"}
        options = {"cwd": self.cwd.read_text().strip(), "env": environment | {"BASH_ENV": str(profile)}}
        options |= {"stdin": subprocess.DEVNULL, "stderr": subprocess.STDOUT}
        shell = [*(host.enter if host else []), "bash", "-c"]
        if "background" in step.modes:
            path = self.hosts.directory / f"background-{len(self.background)}.log"
            with open(path, "wb") as log:
                self.background.append(subprocess.Popen([*shell, f"exec {command}"], stdout=log, **options))
            with contextlib.suppress(AssertionError):
                wait("its output", lambda: step.matches(path.read_text()))
            return 0, path.read_text()
        script = f"trap 'pwd >{self.cwd}' EXIT; {command}"
        result = subprocess.run([*shell, script], check=False, text=True, timeout=2 * TIMEOUT, stdout=subprocess.PIPE, **options)
        return result.returncode, result.stdout

    def interrupt(self) -> list[int]:
        """Presses Ctrl-C in the terminals of the background commands, and returns their exit statuses."""
        processes, self.background = self.background, []
        for process in processes:
            process.send_signal(signal.SIGINT)
        return [it.wait(TIMEOUT) for it in processes]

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

    def add(self, host: Host, is_master: bool) -> str:
        """Runs `join` on a host, and returns its output as `node add` prints it."""
        output = self.set_up(host, lambda: host.join(self.hosts.token(master=is_master)))
        return output.replace("mesolith: ", f"mesolith: {host.name}: ")

    @staticmethod
    def set_up(host: Host, start: Callable[[], object]) -> str:
        """Runs `init` or `join` in the foreground, and returns its own stdout and stderr without the log of the daemons."""
        if not (earlier := host.log()):
            host.work_dir.with_suffix(".out").symlink_to(host.work_dir.with_suffix(".log"))
        start()
        return DAEMON_LOG.sub("", host.log().removeprefix(earlier))

    def check_excerpt(self, page: str) -> None:
        """Checks that a page shows only commands that have run, with their output."""
        for step in transcript.read(ROOT / page):
            if not any(command == step.command and step.matches(output) for command, output in self.outputs):
                self.mismatches.append(f"{page}: {step.command}")
