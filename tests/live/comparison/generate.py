"""Generates a project and a sequence of actions from a seed."""

import copy
import random
from dataclasses import dataclass, field

UP = ["up", "-d", "--remove-orphans"]
# The service that runs to completion before another starts.
MIGRATION = "migrate"
# Each service has at most one of the alternatives in a row.
MOUNTS = [
    [["rows:/seeded"], ["rows:/seeded"], ["rows:/seeded:ro"]],
    [["files:/files"], ["files:/store:nocopy"], ["/files"]],
    [["./conf:/conf:ro"], ["./conf:/conf"], ["./conf:/var/lib/conf"]],
    [["./src:/app"], ["./src:/app", "/app/modules"], ["/app/modules"]],
    [["./data:/data"], ["./data:/state"], ["./missing:/state"]],
    [["./single.conf:/etc/single.conf:ro"], ["./single.db:/single.db"]],
]
OPTIONS = {
    "user": ["app", "1234:50", "33"],
    "working_dir": ["/layer", "/app"],
    "init": [True],
    "read_only": [True],
    "tmpfs": [["/scratch"]],
    "group_add": [["staff"]],
    "stop_signal": ["SIGINT", "SIGQUIT"],
    "secrets": [["password"]],
    "post_start": [[{"command": ["sh", "-c", "id -u >/dev/shm/post_start"]}]],
    "pre_stop": [[{"command": ["sh", "-c", "echo after pre_stop >/dev/shm/pre_stop"]}]],
    "healthcheck": [{"test": "test -e /dev/shm/ready", "interval": "3s", "retries": 20}],
}
# The local files that a user edits, by the source that mounts them. No container writes to these files.
EDITABLE = {"./conf": ["conf/app.conf", "conf/new.conf", "conf/old.conf"], "./src": ["src/main"], "./single.conf": ["single.conf"],
            "./password": ["password"]}


@dataclass
class Step:
    """An action. The harness writes the files, runs the command or ends the service's processes, and observes."""

    action: str
    project: dict
    file: str
    words: list[str]
    service: str | None = None
    # The status with which the service's processes exit.
    status: int | None = None
    # The new content of local files, or None to delete one.
    edits: dict[str, str | None] = field(default_factory=dict)

    def __str__(self) -> str:
        details = self.words or [f"{self.service} exits with {self.status}"]
        return f"{self.action}: {' '.join(details)}" + (f" after {self.edits}" if self.edits else "")


def local_sources(service: dict) -> list[str]:
    """Lists the relative paths that a service mounts."""
    return [it.split(":")[0] for it in service["volumes"] if it.startswith("./")] + [f"./{it}" for it in service.get("secrets", [])]


class Generator:
    def __init__(self, seed: int) -> None:
        self.rng, self.name, self.file = random.Random(seed), f"p{seed}", "compose.yaml"
        self.services: dict[str, dict] = {}
        self.volumes: dict[str, dict] = {"rows": {}, "files": {}}
        self.steps: list[Step] = []
        for name in ["db", "web", "worker"][: self.rng.choice([1, 1, 2, 2, 2, 3])]:
            self.services[name] = self.new_service(name)
        last = self.services[name]
        if self.chance(0.25) and "scale" not in last:
            last["ports"] = [f"{10000 + seed % 20000}:8000"]
        if self.chance(0.1):
            self.services[MIGRATION] = self.minimal_service(MIGRATION)
            last["depends_on"][MIGRATION] = {"condition": "service_completed_successfully"}

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def minimal_service(self, name: str) -> dict:
        return {"image": "probe", "command": ["sh", "/probe", self.name, name], "volumes": [], "depends_on": {}}

    def new_service(self, name: str) -> dict:
        choice = self.rng.choice
        service = self.minimal_service(name) | {key: choice(values) for key, values in OPTIONS.items() if self.chance(0.13)}
        service["image"] = choice(["probe", "probe", "probe-volume"])
        service["volumes"] = [mount for row in MOUNTS if self.chance(0.27) for mount in choice(row)]
        if policy := choice(["always", "always", "unless-stopped", "unless-stopped", "on-failure", "no", None]):
            service["restart"] = policy
        networks = choice([{"back": {}}, {"default": {}, "back": {}}, {"default": {"aliases": [f"{name}-alias"]}}])
        service |= choice([{}, {}, {}, {"hostname": f"{name}-host"}, {"container_name": f"{self.name}-{name}-named"}, {"scale": 2}])
        service |= {"networks": networks} if self.chance(0.25) else {}
        for other, definition in self.services.items():
            if self.chance(0.6):
                service["depends_on"][other] = {"condition": "service_healthy" if "healthcheck" in definition else "service_started"}
        return service

    def emit(self, action: str, words: list[str], **details: object) -> None:
        project = {"name": self.name, "services": self.services, "volumes": self.volumes, "networks": {"back": {}},
                   "secrets": {"password": {"file": "./password"}}}
        self.steps.append(Step(action, copy.deepcopy(project), self.file, words, **details))

    def one_or_all(self, name: str) -> list[str]:
        return self.rng.choice([[], [name]])

    def up(self, name: str) -> None:
        self.emit("up", self.rng.choice([UP, [*UP, "--force-recreate", "--no-deps", name]]))

    def edit(self, name: str) -> None:
        self.services[name]["environment"] = {"RELEASE": f"{len(self.steps)} 'a' \"b\" $$c", "EMPTY": ""}
        self.emit("edit", UP, service=name)

    def edit_file(self, name: str) -> None:
        if paths := [path for source in local_sources(self.services[name]) for path in EDITABLE.get(source, [])]:
            path = self.rng.choice(paths)
            self.emit("edit-file", UP, edits={path: None if "old" in path else f"edit {len(self.steps)}\n"})

    def edit_mount(self, name: str) -> None:
        """Makes a mount read-only, or writable again."""
        mounts = self.services[name]["volumes"]
        if indices := [index for index, it in enumerate(mounts) if it.startswith(("rows", "./conf", "./data", "./single.db"))]:
            index = self.rng.choice(indices)
            mounts[index] = mounts[index].removesuffix(":ro") if mounts[index].endswith(":ro") else f"{mounts[index]}:ro"
            self.emit("edit-mount", UP, service=name)

    def crash(self, name: str) -> None:
        self.emit("crash", [], service=name, status=self.rng.choice([0, 1, 1]))
        if not restarts(self.steps[-1]):
            self.emit("start", self.rng.choice([UP, ["start", name]]))

    def restart(self, name: str) -> None:
        self.emit("restart", ["restart", *self.one_or_all(name)])

    def stop(self, name: str) -> None:
        verb = self.rng.choice(["stop", "stop", "stop", "kill"])
        self.emit(verb, [verb, *self.one_or_all(name)])
        self.emit("start", self.rng.choice([UP, ["start"], ["start"]]))

    def scale(self, name: str) -> None:
        service = self.services[name]
        if not {"ports", "container_name"} & service.keys():
            service["scale"] = 3 - service.get("scale", 1)
            self.emit("scale", UP, service=name)

    def rename(self, name: str) -> None:
        new = f"{name}x"
        self.services[new] = self.services.pop(name) | {"command": self.minimal_service(new)["command"]}
        for service in self.services.values():
            service["depends_on"] = {new if key == name else key: value for key, value in service["depends_on"].items()}
        # Docker Compose may create the new container before it has removed the old one.
        self.services[new].pop("container_name", None)
        self.emit("rename", UP, service=new)

    def rename_volume(self, name: str) -> None:
        if any(it.startswith("rows") for it in self.services[name]["volumes"]):
            self.volumes["rows"] = {} if self.volumes["rows"] else {"name": f"{self.name}-other"}
            self.emit("rename-volume", UP)

    def checkout(self, _: str) -> None:
        if self.chance(0.6):
            self.emit("checkout", UP)
        else:
            self.file = "deploy/compose.yaml" if self.file == "compose.yaml" else "compose.yaml"
            self.emit("move-file", UP)

    def down(self, _: str) -> None:
        self.emit("down", self.rng.choice([["down"], ["down", "-v"]]))
        self.emit("up", UP)

    def command(self, name: str) -> None:
        verb = self.rng.choice([["exec", "-T"], ["run", "--rm", "-T", "--no-deps"]])
        if "post_start" in self.services[name]:
            # Docker Compose fails a `run` that exits before its hook has ended.
            verb = ["exec", "-T"]
        flags = [word for it in (["-u", self.rng.choice(["app", "33", "0:50"])], ["-w", "/etc"], ["-e", "RELEASE=flag"])
                 if self.chance(0.4) for word in it]
        script = f'id; pwd; echo "$HOME $RELEASE"; cat /seeded/marks /data/marks /conf/app.conf -; exit {self.rng.choice([0, 7])}'
        self.emit(verb[0], [*verb, *flags, name, "sh", "-c", script], service=name)

    def inspect(self, name: str) -> None:
        words = self.rng.choice([["logs", "--no-log-prefix", name], ["ps", "-q"], ["cp", "conf", f"{name}:/layer/copy"]])
        self.emit(words[0], words, service=name)


def restarts(crash: Step) -> bool:
    """Returns whether Docker restarts the crashed service."""
    policy = crash.project["services"][crash.service].get("restart", "no")
    return crash.status != 0 if policy == "on-failure" else policy != "no"


def sequence(seed: int) -> list[Step]:
    it = Generator(seed)
    weights = {it.up: 1, it.edit: 3, it.edit_file: 5, it.edit_mount: 2, it.crash: 3, it.restart: 2, it.stop: 2, it.scale: 2, it.rename: 1,
               it.rename_volume: 2, it.checkout: 2, it.down: 2, it.command: 3, it.inspect: 2}
    it.emit("up", UP)
    while len(it.steps) < 6:
        [action] = it.rng.choices(list(weights), list(weights.values()))
        action(it.rng.choice([name for name in it.services if name != MIGRATION]))
    it.emit("down", ["down", "-v"])
    return it.steps
