"""Two copies of a team's scheduler run as a service with an identity, through the loss of the leader and of the active copy."""

import json
import random
from pathlib import Path

from daemons import require, wait
from docker_run.images import save_all
from managed import Hosts
from tenants.team import start_team

SCHEDULER = Path(__file__).parents[1] / "tenants/scheduler.py"
PRINCIPAL = "service:team/scheduler"


def subscriptions(hosts: Hosts) -> dict[str, list[str]]:
    """Returns the framework ids that each copy has received, by its task."""
    logs = {path.name: path.read_text().splitlines() for path in hosts.shareable().iterdir()}
    return {task: ids for task, lines in logs.items() if (ids := [it.split()[1] for it in lines if it.startswith("subscribed")])}


def workers(hosts: Hosts) -> list[list[float]]:
    """Returns the times of the updates of each running task of the framework."""
    status, text = hosts.request("GET", "/tasks", address=hosts.leader().address)
    running = [it for it in json.loads(text)["tasks"] if (it["id"], it["state"]) == ("worker", "TASK_RUNNING")] if status == 200 else []
    return [[update["timestamp"] for update in it["statuses"]] for it in running]


def check_jobs(hosts: Hosts, member: dict[str, str]) -> None:
    """The CLI works in a container with an identity, and no other container reaches a master."""
    binary = Path(hosts.mesolith).resolve()
    hosts.cli("namespace", "share", "team", binary.parent, "--read-only")
    flags = ["--image=plain", "--mem=512", "--mount=/usr:ro", f"--mount={binary.parent}:/cli:ro"]
    command = f"/cli/{binary.name} whoami && ! /cli/{binary.name} token create 2>&1"
    output = hosts.cli("job", "run", "team.cli", "--identity", *flags, "--", command, env=member)
    assert "job:team.cli" in output and "an identity cannot create" in output, output
    refused = " && ".join(f"wget -O- http://{host.address}/ 2>&1 | grep refused" for host in hosts)
    hosts.cli("job", "run", "team.plain", "--image=plain", "--", f"{refused} && test ! -e /run/mesolith", env=member)


def run(mesolith: str, rng: random.Random) -> None:
    require(nft="nftables", busybox="busybox-static")
    with Hosts(mesolith, 3) as hosts:
        save_all(hosts.registry)
        member = start_team(hosts, are_masters=True)
        hosts.cli("namespace", "share", "team", "/usr", "--read-only")
        hosts.cli("namespace", "share", "team", hosts.shareable())
        mounts = ["--mount=/usr:ro", f"--mount={hosts.shareable()}:/shared:shared", f"--file=/scheduler.py={SCHEDULER}"]
        command = ["--image=plain", "--cpus=0.5", "--mem=128", *mounts, "--", "exec /usr/bin/python3 /scheduler.py"]
        hosts.cli("service", "run", "team/scheduler", "-n", "2", "--identity", *command, env=member)
        worker = wait("the framework's task", lambda: workers(hosts))
        wait("the standby", lambda: any("503 Framework 'keeper' has another" in it.read_text() for it in hosts.shareable().iterdir()))
        [(active, [framework])] = subscriptions(hosts).items()

        def token() -> str:
            return hosts.cli("task", "exec", active, "cat", "/run/mesolith/token", env=member, check=False).stdout

        first = token()
        assert json.loads(hosts.request("GET", "/api/auth/whoami", token=first)[1])["principal"] == PRINCIPAL
        check_jobs(hosts, member)

        hosts.leader().kill_master()
        wait("the resubscription", lambda: len(subscriptions(hosts)[active]) > 1)
        assert list(subscriptions(hosts)) == [active]
        renewed = wait("a new token", lambda: (text := token()) != first and text)

        hosts.cli("task", "kill", active, env=member)
        wait("the takeover", lambda: len(subscriptions(hosts)) == 2)
        leader = hosts.leader()
        assert {it for ids in subscriptions(hosts).values() for it in ids} == {framework}
        [successor] = set(subscriptions(hosts)) - {active}
        wait("its view of the task", lambda: "tasks ['worker']" in (hosts.shareable() / successor).read_text())
        for text in (first, renewed):
            wait("the end of the token", lambda text=text: hosts.request("GET", "/tasks", token=text, address=leader.address)[0] == 401)
        assert wait("the task", lambda: workers(hosts)) == worker

        log = hosts.cli("replay", "log", leader.work_dir / "master", "--json")
        launches = [it for it in map(json.loads, log.splitlines()) if it["event"] == "TaskLaunched" and "worker" in it.values()]
        assert [it["principal"] for it in launches] == [PRINCIPAL], launches
        stored = [it for it in (leader.work_dir / "master").rglob("*") if it.is_file()]
        assert stored and not any(b"mesolith_task_" in it.read_bytes() for it in stored) and "mesolith_task_" not in log
