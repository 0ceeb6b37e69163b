"""A project with anonymous volumes that only a released CLI ever deploys."""

import json
import subprocess

from daemons import wait

from released.application import Application

SERVICE = {
    "image": "app:1",
    "command": ["sh", "-c", "echo start >>/data/starts; exec httpd -f -p 8000 -h /data"],
    "healthcheck": {"disable": True},
    "restart": "always",
    "stop_grace_period": "1s",
    "volumes": ["/data"],
}
SERVICES = {
    "alone": SERVICE,
    "beside": SERVICE | {"volumes": ["/data", "named:/named"]},
    "everywhere": SERVICE | {"deploy": {"mode": "global"}},
}


class Untouched:
    def __init__(self, application: Application) -> None:
        self.application, self.hosts = application, application.hosts
        self.deploy("1")
        self.wait_for_starts(1)

    def compose(self, *words: str, **options: object) -> subprocess.CompletedProcess:
        return self.application.run("compose", "-p", "untouched", "-f", "untouched.yaml", *words, **options)

    def deploy(self, release: str) -> None:
        services = {name: it | {"environment": {"RELEASE": release}} for name, it in SERVICES.items()}
        (self.application.directory / "untouched.yaml").write_text(json.dumps({"services": services, "volumes": {"named": {}}}))
        self.compose("up", "--wait")

    def wait_for_starts(self, count: int) -> None:
        def starts() -> set[str]:
            try:
                return {self.compose("exec", name, "cat", "/data/starts").stdout for name in SERVICES}
            except AssertionError:  # an instance is restarting
                return set()

        wait(f"{count} lines in each anonymous volume", lambda: starts() == {"start\n" * count})

    def check_kept(self, released: str) -> None:
        """The data survives the end of every task, and an update by the released CLI."""
        self.wait_for_starts(1)
        for name in SERVICES:
            for instance in json.loads(self.hosts.cli("service", "show", f"team/untouched/{name}", "--json"))["instances"]:
                self.hosts.cli("task", "kill", instance["tasks"][0]["id"])
        self.wait_for_starts(2)
        self.application.client = released
        self.deploy("2")
        self.application.client = self.hosts.mesolith
        self.wait_for_starts(3)
