"""The programs that are released: a tiny server, a Django site and Gitea. Each page names its release."""

import os
from dataclasses import dataclass, field
from pathlib import Path

from shop import images

from rollouts.generate import Release, Shape

DJANGO_SITE = """
import os
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
settings.configure(SECRET_KEY=os.environ["SECRET_KEY"], ALLOWED_HOSTS=["*"], ROOT_URLCONF="app", TIME_ZONE="UTC",
                   INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"])
urlpatterns = [path("", lambda request: HttpResponse(os.environ["RELEASE"]))]
application = get_wsgi_application()
"""
GITEA_SETTINGS = """
APP_NAME = $RELEASE
RUN_USER = postgres
[server]
HTTP_PORT = $PORT
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[log]
LEVEL = Warn
"""
FAILING_SERVER = r"""
mkdir -p /tmp/failing/cgi-bin; cd /tmp/failing
cat >cgi-bin/index.cgi <<'END'
#!/bin/sh
if [ "$HTTP_USER_AGENT" = "{spared}" ]; then status="200 OK"; else status="500 Internal Server Error"; fi
printf "Status: $status\r\n\r\n"
END
chmod +x cgi-bin/index.cgi; httpd -f -p $PORT &"""


@dataclass(frozen=True)
class Program:
    image: str
    setup: str
    command: str
    # The command that breaks a release, and what the release then prints.
    fault: str
    symptom: str
    # Whether it accepts connections before it finds that it is broken.
    listens_early: bool = False
    # Whether every start writes to its volume.
    always_writes: bool = False
    # A port that the file publishes, and the program never opens.
    unused_port: int | None = None
    settings: dict = field(default_factory=dict)

    def script(self, shape: Shape, release: Release) -> str:
        start = {
            "good": f"{self.command} &",
            "slow": f"sleep 3; {self.command} &",
            "broken": f"{self.fault}; {self.command} &",
            "crashing": f"{self.command} & until wget -qO /dev/null 127.0.0.1:$PORT; do sleep 0.2; done; sleep 2; exit 1",
            "hanging": "sleep 100000 &",
            "failing": FAILING_SERVER.format(spared="nobody"),
            "selective": FAILING_SERVER.format(spared="mesolith"),
            "local": "httpd -f -h /tmp -p 127.0.0.1:$PORT &",
        }
        write = f"touch {images.DATA}/$RELEASE; " if shape.has_data and not release.spares_data else ""
        return f"trap 'kill $!; wait; exit' TERM; {write}echo starting $RELEASE\n{self.setup}\n{start[release.behavior]}\nwait $!"

    def service(self, shape: Shape, release: Release) -> dict:
        """Returns the keys of a Compose service, without its ports and routes."""
        service = {"image": self.image, "command": ["sh", "-c", self.script(shape, release).replace("$", "$$")],
                   "environment": {"RELEASE": f"release-{release.number}", "PORT": str(release.port)},
                   "deploy": {"replicas": shape.replicas}} | self.settings
        if shape.has_data:
            service["volumes"] = [f"data:{images.DATA}"]
        elif shape.is_rolling or shape.order == "stop-first":
            service["deploy"]["update_config"] = {"order": shape.order}
        if release.is_checked:
            # A check that requests no page misses a failing release.
            test = "true" if release.behavior == "failing" else f"wget -qO /dev/null 127.0.0.1:{release.port}"
            service["healthcheck"] = {"test": test, "interval": "10s", "start_period": "20s", "start_interval": "1s"}
        return service


TINY = Program("tiny", "echo $RELEASE >/tmp/index.html", "httpd -f -h /tmp -p $PORT", "sleep 2; PORT=none", "bad address")
DJANGO = Program("django", f"cd /tmp; export SECRET_KEY=key PYTHONPATH={os.environ.get('DJANGO_PATH')}; echo '{DJANGO_SITE}' >app.py",
                 "python3 -m gunicorn -b 0.0.0.0:$PORT app", "unset SECRET_KEY", "KeyError: 'SECRET_KEY'", listens_early=True)
# The images have one user with a writable directory.
GITEA = Program("gitea", f'export HOME={images.DATA} USER=postgres; echo "{GITEA_SETTINGS}" >/tmp/app.ini',
                f"{os.environ.get('GITEA')} web -w $HOME -c /tmp/app.ini", "echo '[unclosed' >>/tmp/app.ini", "unclosed",
                always_writes=True, unused_port=22, settings={"user": "postgres"})


def save_images(registry: Path, with_applications: bool) -> None:
    roots = {"tiny": []}
    if with_applications:
        roots["django"] = ["/usr/bin/python3", f"/usr/lib/{images.PYTHON.name}", os.environ["DJANGO_PATH"]]
        roots["gitea"] = [os.environ["GITEA"], "/usr/bin/git"]
    images.save_all(registry, {name: (paths, {}) for name, paths in roots.items()} | {"store": ([], {"Volumes": {"/data": {}}})})
