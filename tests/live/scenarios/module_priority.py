"""Two pymesos frameworks compete under the example allocator, through kill -9 of the module and of the leader."""

import contextlib
import json
import random
import shutil
import subprocess
from pathlib import Path

from client import Client
from cluster import Cluster, is_running, kill
from daemons import TIMEOUT, wait
from modules import EXAMPLES, PROBE, environment, get, module_pid

MANIFEST = str(EXAMPLES / "priority" / "modules.json")
SLOTS = 2


def run(mesolith: str, rng: random.Random) -> None:
    flags = {"modules": MANIFEST, "allocator": "priority", "module_timeout": "60secs"}
    with contextlib.ExitStack() as stack:
        with environment(**flags):
            cluster = stack.enter_context(Cluster(mesolith, masters=3, agents=1))
        with Client(cluster.addresses(), "web", "prod") as high, Client(cluster.addresses(), "reports", "batch") as low:
            compete(cluster, high, low)
        leader = wait("a leader", cluster.leader)
        cluster.stop()
        for master in cluster.masters:
            cluster.verify(master)
        causes = {event["cause"] for event in cluster.journal(leader) if event["event"] == "OffersMade"}
        assert "ProposeOffers" in causes, causes
        check_what_if(mesolith, cluster.masters[leader]["work_dir"])


def running(client: Client) -> list[str]:
    with client.changed:
        return [name for name, task in client.tasks.items() if task.state == "TASK_RUNNING"]


def compete(cluster: Cluster, high: Client, low: Client) -> None:
    def finish_one() -> str:
        name = running(high)[0]
        Path(cluster.directory, name).touch()
        return name

    def check_replaced(name: str) -> None:
        """DRF would give the freed slot to the low framework, which has nothing."""
        high.wait_state(name, "TASK_FINISHED", TIMEOUT)
        wait("the slot to be taken", lambda: len(running(high) + running(low)) == SLOTS)
        assert not any(task.launch_sent for task in low.tasks.values()), low.summary()

    cpus = get(cluster.agents["agent-1"]["address"], "/state")["resources"]["cpus"] / SLOTS
    for number in range(10):
        high.run(f"high-{number}", f"until [ -e {cluster.directory}/high-{number} ]; do sleep 0.2; done", cpus=cpus, mem=32)
    wait("a full cluster", lambda: len(running(high)) == SLOTS)
    low.wait("a registration", lambda: low.registrations, TIMEOUT)
    low.run("low", "sleep 600", cpus=cpus, mem=32)
    check_replaced(finish_one())

    explain = [cluster.mesolith, "framework", "explain", low.framework_id, "--master", ",".join(cluster.addresses())]
    reason = "module 'priority': priority 10, place 2 of 2, behind 'web' with priority 100"
    wait("the module's reason", lambda: reason in subprocess.run(explain, stdout=subprocess.PIPE, text=True, check=False).stdout)
    why_not = f"/ui/api/why-not?framework_id={low.framework_id}"
    for address in cluster.addresses():
        wait("the reason in each master's web UI", lambda address=address: reason in json.dumps(get(address, why_not)))

    leader = cluster.masters[wait("a leader", cluster.leader)]
    kill(module_pid(leader["pid"], "priority"))
    recovered = {"modules/priority/restarts": 1, "modules/priority/up": 1, "allocator/module/active": 1}
    wait("the module's restart", lambda: recovered.items() <= get(leader["address"], "/metrics/snapshot").items())
    check_replaced(finish_one())

    module = module_pid(leader["pid"], "priority")
    cluster.kill(leader["name"])
    check_replaced(finish_one())
    wait("the module to exit with its master", lambda: not is_running(module))
    low.wait("a new subscription", lambda: low.registrations > 1, TIMEOUT)
    check_replaced(finish_one())

    with high.changed:
        high.queue.clear()
    finish_one()
    low.wait_state("low", "TASK_RUNNING", TIMEOUT)


def check_what_if(mesolith: str, journal: str) -> None:
    """The candidate module decides the simulation, and the tutorial's policy runs as printed."""
    directory = Path(journal).parent

    def simulate(manifest: str, name: str) -> subprocess.CompletedProcess:
        command = [mesolith, "replay", "what-if", journal, "--from", "1", "--json", "--modules", manifest, "--allocator", name]
        with environment(module_timeout="60secs"):
            return subprocess.run(command, capture_output=True, text=True, check=False)

    def launched(manifest: str, name: str) -> int:
        result = simulate(manifest, name)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)["would_have"]["waits"]["launched"]

    tutorial = (EXAMPLES.parents[1] / "reference/frameworks/writing-modules.md").read_text()
    shutil.copy(EXAMPLES / "mesolith_module.py", directory)
    for language, file in (("python", "fifo.py"), ("json", "modules.json")):
        (directory / file).write_text(tutorial.split(f"```{language}\n")[1].split("```")[0])
    (directory / "fifo.py").chmod(0o755)
    assert launched(str(directory / "modules.json"), "fifo") > SLOTS
    assert launched(MANIFEST, "priority") > SLOTS

    module = {"name": "nothing", "parameters": [{"key": "directory", "value": str(directory)}]}
    probe = json.dumps({"libraries": [{"file": str(PROBE), "modules": [module]}]})
    assert launched(probe, "nothing") == 0
    (directory / "Allocate.fault").write_text('"crash"')
    failed = simulate(probe, "nothing")
    assert failed.returncode and "module 'nothing' failed in Allocator/Allocate" in failed.stderr, failed
