"""A virtual machine under qemu's software emulation, driven over SSH. It cannot reach the host or the internet."""

import contextlib
import http.client
import json
import os
import random
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from disk import make_filesystem, output

# Seconds. Emulation on a busy host can be very slow, and only a failing test waits this long.
TIMEOUT = int(os.environ.get("GUEST_TIMEOUT", "600"))
ADDRESS = "10.0.2.15"
SSH, HTTP, MASTER, AGENT, MAPPED = 22, 80, 5050, 5051, 31000


def wait(what: str, condition: Callable[[], Any]) -> Any:
    """Polls until the condition is true, and returns its value."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        started = time.monotonic()
        with contextlib.suppress(OSError, http.client.HTTPException):
            if value := condition():
                return value
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        # Polling must leave most of a slow guest's CPU to the work that it waits for.
        time.sleep(min(1 + 4 * (time.monotonic() - started), 20))


def free_ports(count: int) -> list[int]:
    """Returns loopback ports below the ephemeral range, so that outgoing connections do not take them during a reboot."""
    ports: set[int] = set()
    while len(ports) < count:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", random.randrange(10000, 20000)))
            ports.add(probe.getsockname()[1])
    return list(ports)


class Guest:
    """Its disks are an overlay of the base image, the payload, and an empty one at /mnt/data."""

    def __init__(self, name: str, directory: Path, image: Path, payload: Path, options: Sequence[str] = ()) -> None:
        self.name, self.directory, self.image, self.payload, self.options = name, directory, image, payload, options
        self.ports = dict(zip((SSH, HTTP, MASTER, AGENT, MAPPED), free_ports(5)))
        self.tls: ssl.SSLContext | None = None
        self.ssh_config = directory / "ssh_config"
        (directory / "empty").mkdir()
        make_filesystem(directory / "data.raw", "256M", directory / "empty")
        output("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", f"{image}/root.raw", f"{directory}/root.qcow2")
        self.ssh_config.write_text(
            f'HostName 127.0.0.1\nPort {self.ports[SSH]}\nUser root\nIdentityFile "{image}/key"\nIdentitiesOnly yes\nBatchMode yes\n'
            f"UserKnownHostsFile {directory}/known_hosts\nStrictHostKeyChecking accept-new\nLogLevel ERROR\nConnectTimeout 60\n"
            f"ControlMaster auto\nControlPath {directory}/ssh\nControlPersist yes\n"
        )
        self.power_on()

    def power_on(self) -> None:
        forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{outer}-{ADDRESS}:{inner}" for inner, outer in self.ports.items())
        kernel = f"root=/dev/nvme0n1 rw console=ttyS0 quiet panic=-1 net.ifnames=0 mitigations=off systemd.hostname={self.name}"
        # The timer check fails when the host is busy, and the kernel then panics.
        kernel += " no_timer_check nvme_core.io_timeout=600"
        # With fixed addresses, qemu can reuse the code that it translated for earlier processes.
        kernel += " norandmaps"
        command = ["setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-smp", "1", "-m", "1024"]
        command += ["-nodefaults", "-display", "none", "-no-reboot", "-serial", f"file:{self.directory}/console"]
        command += ["-qmp", f"unix:{self.directory}/monitor,server=on,wait=off"]
        command += ["-kernel", f"{self.image}/vmlinuz", "-append", kernel]
        disks = [f"{self.directory}/root.qcow2,format=qcow2", f"{self.payload},format=raw,snapshot=on"]
        for number, disk in enumerate([*disks, f"{self.directory}/data.raw,format=raw"], 1):
            command += ["-drive", f"if=none,id=disk{number},cache=unsafe,file={disk}"]
            # The kernel boots from NVMe without modules, but names several such disks in any order.
            command += ["-device", f"{'nvme,serial=1' if number == 1 else 'virtio-blk-pci'},drive=disk{number}"]
        command += ["-netdev", f"user,id=host,restrict=on,ipv6=off,{forwards}", "-device", "virtio-net-pci,netdev=host,romfile="]
        self.qemu = subprocess.Popen([*command, *self.options], stdin=subprocess.DEVNULL)

    def wait_booted(self) -> None:
        def booted() -> bool:
            assert self.qemu.poll() is None, f"qemu exited with {self.qemu.returncode}"
            return self.attempt("systemctl is-system-running --wait").stdout.strip() in ("running", "degraded")

        wait(f"{self.name} to boot", booted)

    def cut_power(self) -> None:
        """Kills qemu, which loses the guest's page cache."""
        self.qemu.kill()
        self.qemu.wait()
        subprocess.run(["ssh", "-F", self.ssh_config, "-O", "exit", self.name], capture_output=True, check=False)

    def power_off(self) -> None:
        self.attempt("systemctl poweroff")
        assert self.qemu.wait(TIMEOUT) == 0
        self.cut_power()

    def attempt(self, script: str, timeout: float = TIMEOUT) -> subprocess.CompletedProcess[str]:
        """Runs a shell script, which stops at its first failing command."""
        command = ["ssh", "-F", str(self.ssh_config), self.name, f"set -e\n{script}"]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=False)

    def run(self, script: str) -> str:
        """Runs a shell script that must succeed, and returns its output."""
        result = self.attempt(script)
        assert result.returncode == 0, f"status {result.returncode} from: {script}\n{result.stdout}{result.stderr}"
        return result.stdout.strip()

    def succeeds(self, script: str) -> bool:
        result = self.attempt(script)
        assert result.returncode != 255, f"cannot reach {self.name}: {result.stderr}"
        return result.returncode == 0

    def log_in(self) -> None:
        """Makes the requests to a managed master use its administrator's certificate."""
        certificate = self.directory / "admin.pem"
        certificate.write_text(self.run("cat /var/lib/mesolith/node/admin.pem"))
        self.tls = ssl.create_default_context(cadata=self.run("cat /var/lib/mesolith/node/ca.pem"))
        # The certificate need not name the forwarded address.
        self.tls.check_hostname = False
        self.tls.load_cert_chain(certificate)

    def change_hardware(self, command: str) -> None:
        """Sends a command to qemu's monitor."""
        with socket.socket(socket.AF_UNIX) as monitor, monitor.makefile("rw") as stream:
            monitor.settimeout(TIMEOUT)
            monitor.connect(f"{self.directory}/monitor")
            stream.readline()
            for call in ({"execute": "qmp_capabilities"}, {"execute": "human-monitor-command", "arguments": {"command-line": command}}):
                print(json.dumps(call), file=stream, flush=True)
                response = next(it for it in map(json.loads, stream) if "event" not in it)
                assert response in ({"return": {}}, {"return": ""}), (command, response)

    def connect(self, port: int, timeout: float | None = 60) -> http.client.HTTPConnection:
        if port == MASTER and self.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.ports[port], timeout=timeout, context=self.tls)
        return http.client.HTTPConnection("127.0.0.1", self.ports[port], timeout=timeout)

    def request(self, port: int, path: str, call: dict | None = None, timeout: float = 60, **headers: str) -> str:
        """Sends a GET, or a POST of the call, and returns the body of a successful response."""
        with contextlib.closing(self.connect(port, timeout)) as connection:
            connection.request("POST" if call else "GET", path, call and json.dumps(call), {"Content-Type": "application/json", **headers})
            response = connection.getresponse()
            body = response.read().decode()
        if response.status >= 300:
            raise http.client.HTTPException(f"{path} returned {response.status}: {body}")
        return body

    def get(self, port: int, path: str) -> Any:
        return json.loads(self.request(port, path))

    def logs(self) -> str:
        text = (self.directory / "console").read_text(errors="replace")[-3000:]
        with contextlib.suppress(subprocess.TimeoutExpired):
            text += self.attempt("journalctl --no-pager --lines 60 --unit 'meso*'", timeout=90).stdout
        return text
