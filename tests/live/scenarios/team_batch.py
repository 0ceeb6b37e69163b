"""A member runs pipelines on a shared directory, and frameworks run beside a team's application, on a managed cluster."""

import io
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

from builtin import http
from client import Client
from daemons import wait
from docker_run.images import build_layer, save
from jvm import CACHE, pyspark_runtime
from jvm.managed_spark import driver_environment
from tenants.site import Site, site_of

PROFILE = Path(__file__).parents[3] / "docs/examples/snakemake"
SNAKEFILE = """
rule merge:
    input: "a.part", "b.part"
    output: "all.txt"
    shell: "cat {input} > {output}"
rule part:
    output: "{name}.part"
    shell: "echo {wildcards.name} > {output}"
"""


def job(site: Site, name: str, *words: str, status: int = 0) -> subprocess.CompletedProcess:
    return site.ann.run("job", "run", f"zebra.{name}", "--image", "plain", *words, status=status)


def shared_directory(site: Site, data: Path) -> None:
    write = ("--mount", f"{data}:/data", "--", "sh", "-c", "echo one two >/data/words")
    assert "namespace share" in job(site, "write", *write, status=1).stderr
    site.admin.run("namespace", "share", "zebra", data, "--read-only")
    assert "read-only" in job(site, "write", *write, status=1).stderr
    site.admin.run("namespace", "share", "zebra", data)
    job(site, "write", *write)
    assert (data / "words").read_text() == "one two\n"
    assert "exactly" in job(site, "inner", "--mount", f"{data}/words", "--", "true", status=1).stderr
    assert "symlink" in site.admin.run("namespace", "share", "blog", data / "inner", status=1).stderr
    site.bob.run("job", "run", "blog.write", "--image", "plain", *write, status=1)
    assert "zebra.write" in site.admin.run("namespace", "unshare", "zebra", data, status=1).stderr
    absent = site.directory / "absent"
    site.admin.run("namespace", "share", "zebra", absent)
    assert "does not exist" in job(site, "absent", "--mount", str(absent), "--", "true", status=1).stderr
    (exposed := site.directory / "exposed").mkdir()
    site.admin.run("namespace", "share", "zebra", exposed)
    if not os.statvfs(exposed).f_flag & os.ST_NOSUID:
        assert "nosuid" in job(site, "exposed", "--mount", str(exposed), "--", "true", status=1).stderr


def pipeline(site: Site, data: Path) -> None:
    job(site, "extract", "--no-start", "--", "true")
    job(site, "transform", "--after", "zebra.extract", "--retries", "0", "--mount", f"{data}:/data", "--", "test -e /data/words")
    job(site, "load", "--after", "zebra.transform", "--", "true")
    for status in (0, 1):
        site.ann.run("job", "start", "zebra.extract", "--detach")
        waited = site.ann.run("job", "wait", "zebra.load", status=status)
        (data / "words").unlink(missing_ok=True)
    assert "run 2 of zebra.transform failed" in waited.stderr, waited
    (data / "words").touch()
    site.ann.run("job", "repeat", "zebra.transform", "--detach")
    assert "run 2 succeeded" in site.ann.run("job", "wait", "zebra.load").stderr
    site.ann.run("job", "suspend", "zebra.load")
    assert "stays suspended" in job(site, "load", "--after", "zebra.transform", "--", "echo").stderr
    site.ann.run("job", "start", "zebra.extract", "--detach")
    assert "does not reach" in site.ann.run("job", "wait", "zebra.load", status=1).stderr


def pause(site: Site, data: Path) -> None:
    def shown() -> dict:
        return site.ann.workloads("GET", "runs/zebra.array/1")

    command = "until [ -e /data/go ]; do sleep 0.2; done"
    job(site, "array", "--count", "4", "--parallelism", "1", "--detach", "--mount", f"{data}:/data", "--", command)
    site.ann.run("job", "scale", "zebra.array", "2")
    wait("two tasks", lambda: shown()["running"] == 2)
    site.ann.run("job", "pause", "zebra.array")
    (data / "go").touch()
    wait("their end", lambda: shown()["succeeded"] >= 2)
    assert [shown()[key] for key in ("succeeded", "running", "reasonCode")] == [2, 0, "paused"], shown()
    site.ann.run("job", "unpause", "zebra.array")
    site.ann.run("job", "wait", "zebra.array")


def application(site: Site) -> None:
    file = site.directory / "compose.yaml"
    web = {"image": "plain", "command": "sleep 1000", "x-mesolith": {"monitor": "0s"}}
    file.write_text(json.dumps({"name": "zebra", "services": {"web": web}}))
    site.ann.run("compose", "-f", file, "up", "--wait")


def pymesos(site: Site) -> None:
    address = site.host.address
    credential = json.loads(site.admin.run("framework", "create", "py", "--user", "root", "--allow-plaintext").stdout)
    with Client([address], role="py", **credential) as client:
        client.run("hello", "true")
        client.wait_state("hello", "TASK_FINISHED")
    subscribe = {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"name": "a", "user": "root", "role": "zebra"}}}
    for path, token in (("/api/v1/scheduler", site.admin.token), ("/api/v1", credential["secret"])):
        status, text = http(address + path, "POST", subscribe, Authorization=f"Bearer {token}")
        assert status == 403 and "TLS is required" in text, (status, text)
    assert "Not authorized" in site.hosts.request("POST", "/api/v1/scheduler", subscribe, token=credential["secret"])[1]
    assert "zebra" not in site.hosts.request("GET", "/api/workloads/services", token=credential["secret"])[1]
    site.admin.run("framework", "create", "other", "--role", "zebra", status=1)
    site.admin.run("framework", "create", "marathon", status=1)
    site.admin.run("framework", "revoke", "py")
    assert site.hosts.request("POST", "/api/v1/scheduler", subscribe, token=credential["secret"])[0] == 401


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, 1) as site:
        data = site.hosts.shareable()
        application(site)
        shared_directory(site, data)
        pipeline(site, data)
        pause(site, data)
        pymesos(site)
        site.healthy("zebra/web")


def run_snakemake(mesolith: str, rng: random.Random) -> None:
    """The image is Debian's Python with Snakemake."""
    tools = CACHE / "snakemake"
    if not (tools / "bin/snakemake").exists():
        subprocess.run(["/usr/bin/python3", "-m", "venv", "--without-pip", tools], check=True)
        pip = [sys.executable, "-m", "pip", "--python", tools / "bin/python"]
        subprocess.run([*pip, "install", "--quiet", "snakemake", "snakemake-executor-plugin-cluster-generic"], check=True)
    with site_of(mesolith, 1) as site:
        data = site.hosts.shareable()
        shutil.copytree(tools, data / "tools", symlinks=True)
        (data / "Snakefile").write_text(SNAKEFILE)
        save_python_image(site.hosts.registry, data / "tools/bin")
        site.admin.run("namespace", "share", "zebra", data)
        variables = {"WORKFLOW_NAMESPACE": "zebra", "WORKFLOW_IMAGE": "python"}
        variables |= {"MESOLITH_MASTER": site.host.address, "MESOLITH_TOKEN": site.ann.token, "MESOLITH_CA": site.ca.read_text()}
        variables |= {"PATH": f"{PROFILE}:{Path(mesolith).parent}:/usr/bin:/bin", "HOME": str(site.directory / "ann")}
        command = [data / "tools/bin/python", "-m", "snakemake", "--profile", PROFILE]
        subprocess.run(command, cwd=data, env=variables, check=True, timeout=400)
        assert (data / "all.txt").read_text().split() == ["a", "b"]
        assert site.ann.workloads("GET", "jobs/zebra.part")["successes"] == 2


def save_python_image(registry: Path, programs: Path) -> None:
    (standard,) = Path("/usr/lib").glob("python3.*")
    files = ["/usr/bin/python3", "/usr/bin/bash"]
    linked = subprocess.check_output(["ldd", *files, *standard.glob("lib-dynload/*.so")], text=True)
    files += {"/usr" + path for path in re.findall(r"\s(/lib\S+)", linked)}
    files += [str(path) for name in ("pthread", "dl", "rt", "gcc_s") for path in Path("/usr/lib").glob(f"*/lib{name}.so.*")]
    layer = io.BytesIO(build_layer())
    with tarfile.open(fileobj=layer, mode="a", dereference=True) as tar:
        for path in {*files, standard}:
            tar.add(path, filter=lambda entry: None if "/config-" in entry.name else entry)
    save(registry, "python", {"Env": [f"PATH={programs}:/usr/bin:/bin"]}, layer.getvalue())


def run_spark(mesolith: str, rng: random.Random) -> None:
    pyspark_runtime.install()
    with site_of(mesolith, 1) as site:
        application(site)
        environment = driver_environment(site.hosts, mesolith)
        program = f"import pyspark; print(pyspark.SparkContext('mesos://{site.host.address}', 'sum').range(101).sum())"
        output = subprocess.check_output([pyspark_runtime.PYTHON, "-c", program], env=environment, cwd=site.directory, timeout=240)
        assert output.split()[-1] == b"5050", output
        site.healthy("zebra/web")
