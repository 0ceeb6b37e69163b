"""One team exhausts memory, processes, disk space and its quota. The other team's service and the master are unharmed."""

import contextlib
import io
import json
import os
import random
import re
import shutil
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import SkipTest

from daemons import cli, wait
from docker_run.images import add, build_layer
from managed import Host, Hosts
from tenants.site import Site, template

from scenarios.image_push import images, save

DISK_MB = 400
IDLE = "exec sleep 1000"


def hold(megabytes: int) -> str:
    """Returns a command that keeps this much memory in one background process."""
    return f"/bin/dd if=/dev/zero bs={megabytes}M count=1 | sleep 1000 &"


def fill(path: str) -> str:
    return f"while :; do dd if=/dev/zero bs=1M count=8 >> {path} 2> /dev/null; sleep 0.1; done"


def cgroup(host: Host, controller: str) -> Path:
    """Returns the cgroup above those of the host's agent."""
    root, name = Path("/sys/fs/cgroup"), host.environment()["MESOLITH_CGROUPS_ROOT"]
    return root / name if (root / name).exists() else root / controller / name


@contextlib.contextmanager
def small_site(mesolith: str, count: int) -> Iterator[Site]:
    """Yields a site whose first host has a small disk, 512 MB and 300 PIDs, and checks that `blog/db` is never restarted."""
    if not (shutil.which("busybox") and shutil.which("mkfs.ext4") and Path("/dev/loop-control").exists()):
        raise SkipTest("needs busybox-static, e2fsprogs and loop devices")
    with Hosts(mesolith, count) as hosts, contextlib.ExitStack() as stack:
        host, image = hosts.all[0], hosts.directory / "disk.img"
        host.work_dir.mkdir()
        # A tmpfs would count as memory.
        cli("mkfs.ext4", "-q", "-m0", "-b4096", image, f"{DISK_MB}M")
        cli("mount", "-oloop", image, host.work_dir)
        stack.callback(cli, "umount", "--lazy", host.work_dir)
        stack.callback(hosts.kill_all)
        site = Site(mesolith, hosts)
        memory = cgroup(host, "memory")
        next(it for it in (memory / "memory.max", memory / "memory.limit_in_bytes") if it.exists()).write_text(str(512 << 20))
        (cgroup(host, "pids") / "pids.max").write_text("300")
        database = template(f"{hold(100)} head -c 20000000 /dev/zero > /file; {IDLE}", limits={"mem": {"atMost": 512}},
                            resources={"cpus": 1, "mem": 140, "disk": 32})
        site.bob.workloads("PUT", "services", {"services": [{"id": "blog/db", "template": database}]})
        site.healthy("blog/db")
        wait("its memory", lambda: holders(host))
        before = holders(host)
        yield site
        assert not site.healthy("blog/db").get("lastFailure") and holders(host) == before


def holders(host: Host) -> list[str]:
    """Returns the process that has the memory of `blog/db`."""
    found = []
    for file in cgroup(host, "memory").glob("*/*/cgroup.procs"):
        with contextlib.suppress(OSError):
            found += [pid for pid in file.read_text().split() if "100M\0count" in Path(f"/proc/{pid}/cmdline").read_text()]
    return found


class Project:
    """A member's Compose project, whose service declares no resources. Only its first tasks run the script."""

    def __init__(self, site: Site, name: str, script: str, **keys: object) -> None:
        self.site, self.name, self.directory = site, name, site.directory / name
        script = f"until [ -e $MESOS_SANDBOX/go ]; do sleep 0.1; done; {script}"
        service = {"image": "plain", "command": ["sh", "-c", script.replace("$", "$$")], "stop_grace_period": "0s", "restart": "always"}
        self.directory.mkdir()
        volumes = {"data": {"x-mesolith": {"size": "16M"}}} if "volumes" in keys else {}
        (self.directory / "compose.yaml").write_text(json.dumps({"services": {"app": service | keys}, "volumes": volumes}))
        self.compose("up", "-d")
        for sandbox in self.sandboxes():
            (sandbox / "go").touch()

    def compose(self, *words: str, status: int = 0) -> subprocess.CompletedProcess:
        return self.site.ann.run("compose", "--namespace=zebra", *words, cwd=self.directory, status=status, stdin=subprocess.DEVNULL)

    def sandboxes(self) -> list[Path]:
        return list(self.site.directory.glob(f"host*/agent/slaves/*/frameworks/*/executors/zebra_{self.name}_app*/runs/latest"))

    def await_failure(self, cause: str) -> None:
        path = f"services/zebra/{self.name}/app"
        wait(cause, lambda: cause in (self.site.ann.workloads("GET", path).get("lastFailure") or {}).get("message", ""))

    def check_evicted(self, cause: str) -> None:
        self.await_failure(f"Evicted: {cause}")
        assert len(self.evictions()) == 1, self.evictions()
        self.compose("down")

    def evictions(self) -> list[str]:
        lines = "".join(host.log() for host in self.site.hosts).splitlines()
        return [line for line in lines if "evicting a task" in line and f"zebra_{self.name}_app" in line]


def set_quota(site: Site, quota: str) -> None:
    site.admin.run("namespace", "create", "zebra", "--quota", quota)


def check_killed_child(site: Site) -> None:
    """While the agent is paused, the kernel kills the producer of a job's pipeline. The shell exits with 0, and the job fails."""
    script = "cd $MESOS_SANDBOX; touch ready; until [ -e go ]; do sleep 0.1; done; /bin/dd if=/dev/zero bs=700M count=1 | wc -c; touch done"
    site.ann.workloads("PUT", "jobs", {"jobs": [{"name": "zebra.pipe", "template": template(script, limits={"mem": {"atMost": 1024}})}]})
    site.ann.run("job", "start", "zebra.pipe", "--detach")
    pattern = "agent/slaves/*/frameworks/*/executors/*zebra.pipe*/runs/latest/ready"
    [ready] = wait("its start", lambda: list(site.host.work_dir.glob(pattern)))
    agent = site.host.daemon("agent")
    os.kill(agent, signal.SIGSTOP)
    try:
        ready.with_name("go").touch()
        wait("its end", ready.with_name("done").exists)
    finally:
        os.kill(agent, signal.SIGCONT)
    assert "OOM-killed because the host ran out of memory" in site.ann.run("job", "wait", "zebra.pipe", status=1).stderr
    site.ann.run("job", "remove", "zebra.pipe")


def check_logs(site: Site) -> None:
    for name, keys, count in (("chatty", {}, 5), ("silent", {"logging": {"driver": "none"}}, 0)):
        project = Project(site, name, f"head -c 70000000 /dev/zero; touch $MESOS_SANDBOX/done; {IDLE}", **keys)
        [sandbox] = project.sandboxes()
        wait("the output", (sandbox / "done").exists)
        sizes = [size for file in sandbox.glob("stdout*") if (size := file.stat().st_size)]
        assert len(sizes) == count and max(sizes, default=0) <= 10 << 20, sizes
        project.compose("down")


def check_full_volume(site: Site, name: str, cause: str) -> None:
    """Its writer stays stopped and its data stays, until a job has deleted some."""
    project = Project(site, name, f"echo precious > /data/rows; {fill('/data/big')}", volumes=["data:/data"])
    project.await_failure("delete files with a job")
    assert cause in project.evictions()[0], project.evictions()
    script = "(echo more > /data/other); cat /data/rows /data/other; rm /data/big"
    assert project.compose("run", "--rm", "-T", "app", "sh", "-c", script).stdout == "precious\n"
    site.healthy(f"zebra/{name}/app")
    project.compose("down", "-v")


def waiting_run(site: Site, name: str) -> dict:
    """Returns a job's first run once an agent has dropped one index twice for lack of disk space. No index has failed."""

    def dropped() -> list[dict]:
        attempts = site.ann.workloads("GET", f"runs/{name}/1/attempts")["attempts"]
        return [attempt for attempt in attempts if attempt["state"] == "TASK_DROPPED" and attempt["attempt"] > 0]

    task = wait("a shortage", dropped)[0]["taskId"]
    assert not list(site.host.work_dir.glob(f"agent/slaves/*/frameworks/*/executors/{task}")), "it got a sandbox"
    run = site.ann.workloads("GET", f"runs/{name}/1")
    assert not run["endedAt"] and not run["failed"], run
    return run


def check_inodes(site: Site) -> None:
    """An array without files takes few inodes. One with many waits before they run out, and continues once there are more."""
    executors = "agent/slaves/*/frameworks/*/executors/*zebra.{}*"
    flags = ["--image=plain", "--parallelism=1", "--retries=0", "--mem=32"]
    site.ann.run("job", "run", "zebra.quiet", *flags, "--count=300", "--detach", "--", "echo $MESOLITH_JOB_INDEX")
    site.ann.run("job", "wait", "zebra.quiet")
    # The last 33 indexes may be tasks of their own.
    assert len(list(site.host.work_dir.glob(executors.format("quiet")))) <= 34
    assert site.ann.run("job", "logs", "zebra.quiet", "--index=7").stdout == "7\n"
    site.ann.run("job", "remove", "zebra.quiet")
    wait("the removal", lambda: not list(site.host.work_dir.glob(executors.format("quiet"))))

    ballast, disk = site.host.work_dir / "inodes", os.statvfs(site.host.work_dir)
    ballast.mkdir()
    for number in range(disk.f_favail - disk.f_files // 8):
        (ballast / str(number)).touch()
    script = f"cd $MESOS_SANDBOX; seq {disk.f_files // 400} | xargs touch"
    site.ann.run("job", "run", "zebra.files", *flags, "--count=60", "--detach", "--", script)
    waiting_run(site, "zebra.files")
    assert os.statvfs(site.host.work_dir).f_favail > disk.f_files // 25
    shutil.rmtree(ballast)
    site.ann.run("job", "wait", "zebra.files")
    site.ann.run("job", "remove", "zebra.files")
    wait("the removal", lambda: not list(site.host.work_dir.glob(executors.format("files"))))


def check_scarce_inodes(site: Site) -> None:
    """A team's empty files neither exceed its quota nor seem to grow when other files take the inodes."""
    script = "cd /data; seq 12000 | xargs touch; touch done; " + IDLE
    site.admin.run("namespace", "create", "blog", "--quota", "disk:50")
    site.bob.run("service", "run", "blog/files", "--image=plain", "--mem=32", "--volume=data:/data=2", "--", script)
    wait("its files", lambda: list(site.host.work_dir.glob("agent/volumes/roles/blog/*/done")))
    ballast, disk = site.host.work_dir / "inodes", os.statvfs(site.host.work_dir)
    ballast.mkdir()
    for number in range(disk.f_favail - disk.f_files // 12):
        (ballast / str(number)).touch()
    wait("the shortage", lambda: "almost out of inodes" in site.admin.run("status").stdout)
    # A quota is checked once a second.
    time.sleep(3)
    assert "evicting a task" not in site.host.log()
    assert not site.healthy("blog/files").get("lastFailure")
    shutil.rmtree(ballast)


def check_results(site: Site) -> None:
    """Short indexes fill the quota. None is evicted or fails, and their results outlast a full host."""

    def job(*words: str, status: int = 0) -> subprocess.CompletedProcess:
        return site.ann.run("job", *words, status=status, cwd=site.directory)

    script = "cd $MESOS_SANDBOX; head -c 2000000 /dev/zero > data; echo done > result; sleep 0.1"
    job("run", "zebra.sweep", "--image=plain", "--count=100", "--parallelism=1", "--retries=0", "--detach", "--", script)
    done = waiting_run(site, "zebra.sweep")["succeeded"]
    attempts = job("attempts", "zebra.sweep", "--json").stdout
    job("stop", "zebra.sweep")
    # The logs of earlier services may still take half of the quota.
    assert 20 < done < 100 and "the results of finished tasks" in attempts and "Evicted" not in attempts, attempts[-1000:]
    fetched = job("fetch", "zebra.sweep", "result", status=1).stderr
    assert f"copied {done} files from {done} of 100" in fetched, fetched
    assert f"{100 - done} index(es) have not succeeded: {done}, " in fetched, fetched
    ballast = site.host.work_dir / "ballast"
    ballast.touch()

    def is_host_short() -> bool:
        """Fills the disk again, because the agent first deletes the logs of earlier services."""
        if (free := shutil.disk_usage(site.host.work_dir).free) > 8 << 20:
            cli("fallocate", "-l", str(ballast.stat().st_size + free - (6 << 20)), ballast)
        return "the host ran out of disk space, and the results of finished tasks use" in site.host.log()

    wait("the shortage", is_host_short)
    ballast.unlink()
    assert f"copied {done} files from {done} of 100" in job("fetch", "zebra.sweep", "result", status=1).stderr
    kept = site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/*zebra.sweep*/runs/*/result")
    assert {result.with_name("data").stat().st_size for result in kept} == {2_000_000}
    job("remove", "zebra.sweep")
    wait("the removal", lambda: not list(site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/*zebra.sweep*")))


def check_neighbor_with_many_files(site: Site) -> None:
    """A quota stops its writer in time, although another namespace has a volume whose scan is slow."""
    site.admin.run("namespace", "create", "blog", "--quota", "disk:1000")
    volume = site.host.work_dir / "agent/volumes/roles/blog/links"
    volume.mkdir(parents=True)
    for directory in (volume / str(number) for number in range(20)):
        directory.mkdir()
        (directory / "file").touch()
        for number in range(10_000):
            os.link(directory / "file", directory / str(number))
    set_quota(site, "disk:20")
    script = "for i in $(seq 100); do dd if=/dev/zero bs=1M count=1 >> /big 2> /dev/null; sleep 0.2; done"
    for _ in range(3):
        cause = site.ann.run("job", "run", "zebra.steady", "--image=plain", "--retries=0", "--", script, status=137).stderr
        assert int(re.search(r"quota of disk:20, and this task used (\d+)MB", cause)[1]) < 50, cause
        site.ann.run("job", "remove", "zebra.steady")
    shutil.rmtree(volume)


def check_shared_directory(site: Site) -> None:
    """Its writer is evicted, and not the other team's job, which has files but reserves no disk space."""
    data = site.host.work_dir / "closed/shared"
    data.parent.mkdir(mode=0o700)
    data.mkdir()
    site.admin.run("namespace", "share", "zebra", data)
    site.bob.run("job", "run", "blog.train", "--detach", "--image=plain", "--", f"head -c 6000000 /dev/zero > model; {IDLE}")
    wait("its file", lambda: list(site.host.work_dir.glob("agent/slaves/*/frameworks/*/executors/*blog.train*/runs/latest/model")))
    cli("fallocate", "-l", str(shutil.disk_usage(data).free - (90 << 20)), data / "earlier")
    flags = ["--image=plain", f"--mount={data}:/data"]
    script = "while :; do dd if=/dev/zero bs=1M count=2 >> /data/big 2> /dev/null; sleep 0.2; done"
    site.ann.run("job", "run", "zebra.writer", "--detach", *flags, "--", script)
    assert f"the host path '{data}'" in site.ann.run("job", "wait", "zebra.writer", status=1).stderr
    site.ann.run("job", "run", "zebra.writer", *flags, "--", "rm /data/big /data/earlier")
    assert site.bob.workloads("GET", "runs/blog.train/1")["running"] == 1
    site.bob.run("job", "stop", "blog.train")
    site.bob.run("job", "remove", "blog.train")


def check_images(site: Site) -> None:
    set_quota(site, "disk:1")

    def is_rejected() -> bool:
        number = site.ann.run("job", "run", "zebra.large", "--detach", "--image=plain", "--retries=0", "--", "true").stdout.strip()
        wait("the run's end", lambda: site.ann.workloads("GET", f"runs/zebra.large/{number}")["endedAt"])
        return "the images of namespace 'zebra'" in site.ann.run("job", "attempts", "zebra.large", "--json").stdout

    # The agent receives the quota a moment later.
    wait("the rejection", is_rejected)


def check_full_layer(site: Site) -> None:
    """The container stays stopped with its files, and starts again once there is space."""
    ballast = site.host.work_dir / "ballast"
    ballast.write_bytes(bytes(100 << 20))
    project = Project(site, "layer", f"echo precious > /rows; {fill('/big')}")
    project.await_failure("--force-recreate")
    assert "the host ran out of disk space" in project.evictions()[0], project.evictions()
    ballast.unlink()
    site.healthy("zebra/layer/app")
    assert project.compose("exec", "-T", "app", "cat", "/rows").stdout == "precious\n"
    project.compose("down")


def check_full_disk(site: Site) -> None:
    """Something other than a task takes every block, and each one that is freed. A container keeps its earlier files."""
    project = Project(site, "doomed", f"head -c 20000000 /dev/zero > /rows; touch $MESOS_SANDBOX/done; {IDLE}")
    wait("its file", (project.sandboxes()[0] / "done").exists)
    ballast = site.host.work_dir / "ballast"
    refill = f"while :; do cat /dev/zero >> {ballast}; dd if=/dev/zero bs=4k >> {ballast}; sleep 0.1; done"
    filler = subprocess.Popen(["sh", "-c", refill], stderr=subprocess.DEVNULL)
    wait("a full disk", lambda: shutil.disk_usage(site.host.work_dir).free < 8192)
    for number in range(20):
        site.ann.run("secret", "set", f"zebra/s{number}", input=random.Random(number).randbytes(25_000).hex())
    site.ann.run("service", "remove", "zebra/doomed/app")
    assert "lost leadership" not in site.host.log()
    assert not project.evictions(), project.evictions()
    filler.kill()
    filler.wait()
    ballast.unlink()


def check_releases(site: Site, rng: random.Random) -> None:
    """Eight releases would need more than the disk has."""
    base = build_layer()

    def push(status: int = 0) -> subprocess.CompletedProcess:
        layer = io.BytesIO()
        with tarfile.open(fileobj=layer, mode="w") as tar:
            add(tar, "release", rng.randbytes(36 << 20))
        return site.ann.run("image", "push", save(site.directory / "web.tar", [base, layer.getvalue()]), "zebra/web:1", status=status)

    for _ in range(8):
        service = {"id": "zebra/web", "template": template(IDLE, image={"name": push().stdout.strip(), "runtime": "docker"})}
        site.ann.workloads("PUT", "services", {"services": [service]})
        wait("the deployment", lambda: not site.admin.call("GET", "/v2/deployments"))
        assert not site.healthy("zebra/web").get("updateFailure")
    assert 3 <= len(images(site.ann)) < 8, images(site.ann)
    site.ann.run("service", "rollback", "zebra/web")
    set_quota(site, "disk:100")
    assert "the disk quota of namespace 'zebra'" in push(status=1).stderr


def run(mesolith: str, _: random.Random) -> None:
    with small_site(mesolith, 1) as site:
        Project(site, "memory", f"for i in $(seq 18); do {hold(25)} sleep 0.1; done; {IDLE}").check_evicted("the host ran out of memory")
        check_killed_child(site)
        check_full_layer(site)
        check_shared_directory(site)
        check_logs(site)
        check_inodes(site)
        set_quota(site, "mem:256;disk:100")
        check_full_volume(site, "volume", "exceeded its quota of disk:100")
        check_results(site)
        check_full_disk(site)
        check_images(site)


def run_long(mesolith: str, rng: random.Random) -> None:
    with small_site(mesolith, 1) as site:
        check_scarce_inodes(site)
    with small_site(mesolith, 2) as site:
        Project(site, "forks", f"(for i in $(seq 280); do sleep 1000 & done); {IDLE}").check_evicted("the host ran out of processes")
        check_full_volume(site, "volume", "the host ran out of disk space")
        Project(site, "unlinked", f"exec 3> /big; rm /big; {fill('/dev/fd/3')}").check_evicted("the host ran out of disk space")
        check_full_disk(site)
        check_releases(site, rng)
        site.hosts.all[1].join(site.hosts.token())
        # Neither host exceeds a quota by itself.
        set_quota(site, "mem:200;disk:10000")
        everywhere = {"deploy": {"mode": "global"}}
        Project(site, "memory", f"{hold(120)} {IDLE}", **everywhere).check_evicted("namespace 'zebra' exceeded its quota of mem:200")
        pushed = sum(it.stat().st_size for it in site.host.work_dir.glob("agent/images/pushed/*/*")) >> 20
        set_quota(site, f"mem:200;disk:{pushed + 50}")
        script = f"head -c 35000000 /dev/zero > $MESOS_SANDBOX/big; {IDLE}"
        Project(site, "disk", script, **everywhere).check_evicted("namespace 'zebra' exceeded its quota of disk:")
    with small_site(mesolith, 1) as site:
        check_neighbor_with_many_files(site)
