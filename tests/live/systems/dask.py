"""The manual's Dask cluster grows and shrinks, and two teams share the hosts with it through faults."""

import contextlib
import json
import shutil
import statistics
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from cluster import descendants, kill
from daemons import require, wait
from data_loss.site import Site
from managed import Hosts
from shop.images import save_all

from .example import EXAMPLES
from .images import build
from .jobs import WITH_MASTER
from .python import DASK

JOB = Path(__file__).with_name("dask_job.py")
TIMEOUT = 300
# Two workers fit on a host, also beside the services of the first.
SETTINGS = {"WORKER_CPUS": 3, "WORKER_MEM": 512, "IDLE_SECONDS": 5, "LIFETIME_SECONDS": 30}
WEIGHTS = {"team": 2, "other": 1}
SHARE_SAMPLES = 15
SITE_PORT = 8080


def poll[T](what: str, condition: Callable[[], T]) -> T:
    """Waits for a condition that is expensive to check."""
    return wait(what, lambda: condition() or time.sleep(1), TIMEOUT)


class Team:
    """A namespace whose member has deployed the example. Only its workers leave the first host."""

    def __init__(self, site: Site, pushed: Path | None) -> None:
        self.site, self.name = site, site.namespace
        site.environment["MESOLITH_NAMESPACE"] = self.name
        self.project = f"{self.name}/dask-cluster"
        directory = shutil.copytree(EXAMPLES / "dask", site.hosts.directory / self.project)
        shutil.copy(JOB, directory)
        services = {"scheduler": WITH_MASTER, "scaler": WITH_MASTER | {"environment": SETTINGS}, "job": WITH_MASTER}
        if pushed:
            site.member("image", "push", pushed, "dask")
        else:
            services = {name: it | {"image": DASK.image, "build": None} for name, it in services.items()}
            services["scaler"]["environment"] = SETTINGS | {"WORKER_IMAGE": DASK.image}
        (directory / "compose.override.yaml").write_text(json.dumps({"services": services}).replace("null", "!reset null"))
        self.compose("up", "--wait", "--no-build")

    def compose(self, *words: str, **options: object) -> str:
        return self.site.compose(self.project, *words, **options)

    def framework(self) -> dict:
        """Returns the framework as the member sees it, once there is a leader."""

        def read() -> dict | None:
            with contextlib.suppress(OSError):
                status, body = self.site.hosts.request("GET", "/frameworks", token=self.site.environment["MESOLITH_TOKEN"])
                return next((it for it in json.loads(body)["frameworks"] if it["name"] == "dask"), None) if status == 200 else None
            return None

        return poll("the framework", read)

    def workers(self) -> list[dict]:
        return [it for it in self.framework()["tasks"] if it["state"] == "TASK_RUNNING"]

    def await_new_worker(self) -> None:
        known = {it["id"] for it in self.framework()["tasks"]}
        poll(f"a new worker of {self.name}", lambda: {it["id"] for it in self.workers()} - known)

    def start_job(self) -> str:
        """Returns the job's name. It is detached, because a command ends with the master that relays its output."""
        return self.compose("run", "-d", "-v", f"./{JOB.name}:/busy.py:ro", "job", "python", "/busy.py").strip()

    def stop_job(self) -> None:
        self.compose("exec", "scheduler", "python", "-c", "import distributed as d; d.Event('stop', d.Client('scheduler:8786')).set()")

    def check(self, job: str) -> None:
        def printed() -> str | None:
            return next((it for it in self.site.member("job", "logs", job).splitlines() if it.startswith("{")), None)

        result = json.loads(poll("the job's result", printed))
        parts = result["parts"]
        assert result == {"parts": parts, "total": sum(it * it for it in range(parts)), "started": parts, "repeated": []}, result
        self.site.step(f"{self.name} has the right result, and each of its {parts} parts has started once")

    def await_idle(self) -> None:
        poll(f"{self.name} to return its resources", lambda: not self.framework()["resources"]["cpus"])
        tasks = self.framework()["completed_tasks"]
        assert {it["state"] for it in tasks} == {"TASK_FINISHED"}, Counter(it["state"] for it in tasks)
        assert len({it["name"] for it in tasks}) == len(tasks)
        self.site.step(f"{self.name} holds no resources, and its {len(tasks)} workers have finished")


@contextlib.contextmanager
def cluster(mesolith: str, count: int, *namespaces: str) -> Iterator[list[Team]]:
    """Yields the namespace `team` and further ones, on hosts that are all masters. A single team pushes its image, which is slow."""
    require(nft="nftables")
    image = build(DASK)
    with Hosts(mesolith, count) as hosts:
        save_all(hosts.registry, {"busybox": ([], {})})
        (hosts.registry / f"{DASK.image}.tar").symlink_to(image)
        site = Site(hosts, hosts.all, count)
        site.timeout = TIMEOUT
        sites = [site, *(site.add_team(name, f"{name}-member") for name in namespaces)]
        with ThreadPoolExecutor() as pool:
            teams = list(pool.map(lambda it: Team(it, None if namespaces else image), sites))
        site.step("Dask is deployed")
        try:
            yield teams
        except BaseException:
            for team in teams:
                result = team.compose("logs", "--tail=30", check=False)
                print(result.stdout + result.stderr, flush=True)
            raise


def run(mesolith: str, _: Random) -> None:
    with cluster(mesolith, 1) as [team]:
        assert not team.framework()["tasks"]
        assert str(sum(it * it for it in range(10_000_000))) in team.compose("run", "-T", "job").split()
        team.site.step("the example's job has the right result")
        team.await_idle()
        job = team.start_job()
        poll("workers that fill the host", lambda: len(team.workers()) == 2)
        team.stop_job()
        team.check(job)
        team.await_idle()


@contextlib.contextmanager
def web_site(site: Site) -> Iterator[None]:
    """Runs a site on the first host, which must answer every request during the block."""
    command = ["sh", "-c", "echo hello >/tmp/index.html; exec httpd -f -p 8000 -h /tmp"]
    site.up("site", {"web": {"image": "busybox", "command": command, "ports": [f"{SITE_PORT}:8000"]} | WITH_MASTER}, [])
    opener, stop, answers = urllib.request.build_opener(urllib.request.ProxyHandler({})), threading.Event(), Counter()

    def request() -> str:
        try:
            with opener.open(f"http://{site.members[0].ip}:{SITE_PORT}/", timeout=30) as response:
                return response.read().decode()
        except OSError as error:
            return str(error)

    def load() -> None:
        while not stop.wait(0.5):
            answers[request()] += 1

    poll("the site", lambda: request() == "hello\n")
    threading.Thread(target=load, daemon=True).start()
    try:
        yield
    finally:
        stop.set()
    assert set(answers) == {"hello\n"}, answers
    site.step(f"the site has answered all {answers.total()} requests")


def kill_scalers() -> None:
    killed = 0
    for pid in descendants():
        with contextlib.suppress(OSError):
            if Path(f"/proc/{pid}/cmdline").read_bytes() == b"python\0/scaler.py\0":
                kill(pid)
                killed += 1
    assert killed == len(WEIGHTS), killed


def check_shares(heavy: Team, light: Team) -> None:
    """Requires that the workers converge to the weights, and stay there on average while they are replaced."""

    def count() -> list[int]:
        return [len(it.framework()["tasks"]) for it in (heavy, light)]

    poll("shares that follow the weights", lambda: count() == [4, 2])
    samples = [time.sleep(2) or count() for _ in range(SHARE_SAMPLES)]
    means = [statistics.mean(it) for it in zip(*samples, strict=True)]
    heavy.site.step(f"with the weights {WEIGHTS}, the teams have {means[0]:.1f} and {means[1]:.1f} workers on average")
    assert abs(means[0] / sum(means) - WEIGHTS[heavy.name] / sum(WEIGHTS.values())) < 0.1, samples


def run_teams(mesolith: str, _: Random) -> None:
    with cluster(mesolith, 3, "other") as teams, web_site(teams[0].site.add_team("shop", "carol")):
        heavy, light = teams
        site = heavy.site
        for name, weight in WEIGHTS.items():
            site.admin("role", "set", name, f"--weight={weight}")
        jobs = {light: light.start_job()}
        poll("the lighter team to fill the cluster", lambda: len(light.framework()["tasks"]) == 6)
        jobs[heavy] = heavy.start_job()
        check_shares(heavy, light)
        ids = [it.framework()["id"] for it in teams]

        for title, fault in [("leader", lambda: site.hosts.leader().kill_master()), ("schedulers", kill_scalers)]:
            fault()
            for team in teams:
                team.await_new_worker()
            site.step(f"both frameworks launch workers after the killed {title}")
        assert [it.framework()["id"] for it in teams] == ids

        site.drain(site.members[-1])
        site.step("a host with workers is drained")
        check_shares(heavy, light)
        for team in teams:
            team.stop_job()
        for team in teams:
            team.check(jobs[team])
        for team in teams:
            team.await_idle()
