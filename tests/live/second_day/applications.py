"""How each application stores an item, lists its items, and changes in a release."""

import json
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path

from daemons import TIMEOUT
from managed import Hosts

PROJECTS = Path(__file__).with_name("projects")


def eventually(check: Callable[[], object]) -> None:
    """Repeats a check until it raises no error. Most checks start programs, so it polls slowly."""
    deadline = time.monotonic() + 2 * TIMEOUT
    while True:
        try:
            check()
            return
        except (AssertionError, OSError, HTTPException):
            if time.monotonic() > deadline:
                raise
        time.sleep(4)


class Application:
    name: str
    images: tuple[str, ...]
    # The names of the processes that a crash kills.
    processes: tuple[str, ...]
    # Whether Docker keeps all items through `down` and `up`.
    survives_down = True

    def __init__(self, hosts: Hosts, environment: dict[str, str]) -> None:
        self.hosts, self.environment = hosts, environment | {"RELEASE": "1"}
        self.directory = shutil.copytree(PROJECTS / self.name, hosts.directory / self.name)

    def compose(self, *words: str) -> str:
        return self.hosts.cli("compose", "--namespace=team", *words, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL,
                              timeout=4 * TIMEOUT)

    def get(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.hosts.all[0].ip}:8080{path}", timeout=TIMEOUT) as response:
            return response.read().decode()

    def replace(self, name: str, old: str, new: str) -> None:
        (self.directory / name).write_text((self.directory / name).read_text().replace(old, new))

    def update(self) -> None:
        self.environment["RELEASE"] = "2"
        self.compose("up", "--wait")

    def down_and_up(self) -> None:
        self.compose("down")
        self.compose("up", "--wait")


class WordPress(Application):
    name, images, processes, survives_down = "wordpress", ("wordpress", "mariadb"), ("apache2", "mariadbd"), False

    def store(self, item: str) -> None:
        eventually(lambda: self.get("/wp-includes/version.php"))
        self.compose("cp", "publish.php", "wordpress:/var/www/html/")
        response = self.get(f"/publish.php?title={item}")
        assert response.endswith("published"), response

    def items(self) -> list[str]:
        page = self.get("/index.php?rest_route=/wp/v2/posts")
        assert page.startswith("["), page
        return [self.get(f"/wp-content/uploads/{it['title']['rendered']}.txt") for it in json.loads(page)]


class Celery(Application):
    name, images, processes, survives_down = "celery", ("rabbitmq", "celery"), ("beam.smp",), False

    def store(self, item: str) -> None:
        self.compose("exec", "worker", "python3", "tasks.py", item)

    def items(self) -> list[str]:
        queued, *done = self.compose("exec", "worker", "sh", "-c", "nc broker 5672 -e true && python3 tasks.py && sort -u done").split()
        assert int(queued) == len(done), (queued, done)
        return done

    def update(self) -> None:
        self.replace("app/tasks.py", "import sys", "import sys  # edited")
        super().update()
        self.compose("exec", "worker", "grep", "edited", "tasks.py")


class Postgres(Application):
    name, images, processes = "postgres", ("postgres",), ("postgres",)

    def query(self, statement: str) -> list[str]:
        return self.compose("exec", "-u", "postgres", "db", "psql", "shop", "-Atc", statement).split()

    def store(self, item: str) -> None:
        eventually(lambda: self.compose("exec", "app", "psql", "-c", f"INSERT INTO items VALUES ('{item}')"))

    def items(self) -> list[str]:
        return self.query("SELECT name FROM items")

    def update(self) -> None:
        assert self.compose("run", "--rm", "-T", "dump").count("\nbulk-row-") == 100_000
        (self.directory / "migrations/2.sql").write_text("ALTER TABLE items ADD IF NOT EXISTS price int DEFAULT 5;\n")
        super().update()
        assert self.query("SELECT DISTINCT price FROM items") == ["5"]

    def down_and_up(self) -> None:
        self.query("TRUNCATE stops")
        super().down_and_up()
        assert self.query("SELECT count(*) FROM stops") == ["1"], "the database stopped before its client"


class Prometheus(Application):
    name, images, processes = "prometheus", ("prometheus",), ("prometheus",)

    def store(self, item: str) -> None:
        eventually(lambda: self.compose("exec", "exporter", "sh", "-c", f"""echo 'stored{{item="{item}"}} 1' >/tmp/metrics"""))

    def items(self) -> list[str]:
        return json.loads(self.get("/api/v1/label/item/values"))["data"]

    def update(self) -> None:
        self.replace("config/prometheus.yml", "first", "second")
        self.compose("up", "--wait")
        eventually(self.items)
        assert "job_name: second" in self.get("/api/v1/status/config")


class Etcd(Application):
    name, images, processes = "etcd", ("etcd",), ("etcd",)

    def store(self, item: str) -> None:
        eventually(lambda: self.compose("exec", "a", "etcdctl", "put", f"items/{item}", item))

    def items(self) -> list[str]:
        self.compose("exec", "b", "etcdctl", "endpoint", "health", "--cluster")
        return self.compose("exec", "c", "etcdctl", "get", "--prefix", "items/", "--print-value-only").split()


class Mosquitto(Application):
    name, images, processes = "mosquitto", ("mosquitto",), ("mosquitto",)

    def shell(self, script: str) -> str:
        return self.compose("exec", "broker", "sh", "-c", script)

    def store(self, item: str) -> None:
        eventually(lambda: self.shell(f"mosquitto_pub -h broker -u ann -P secret -q 1 -r -t items/{item} -m {item}"))

    def items(self) -> list[str]:
        return self.shell("mosquitto_sub -h broker -u ann -P secret -t 'items/#' -W 1; true").split()

    def update(self) -> None:
        """The edit must arrive, although the entrypoint has changed the file's owner, and the new password must stay."""
        self.shell("mosquitto_passwd -b /mosquitto/config/passwords bob other")
        self.replace("config/mosquitto.conf", "listener 1883", "listener 1883\nlistener 1884")
        self.compose("up", "--wait")
        eventually(lambda: self.shell("mosquitto_pub -p 1884 -u bob -P other -t test -n"))


APPLICATIONS = {it.name: it for it in (Mosquitto, Postgres, Etcd, Prometheus, WordPress, Celery)}
