"""An open cluster of three masters and an agent moves to managed certificates, and its task keeps running."""

import contextlib
import http.client
import json
import random
import subprocess

from cluster import is_running
from daemons import TIMEOUT, wait
from managed import Host, Hosts


def run(mesolith: str, _: random.Random) -> None:
    with Hosts(mesolith, 4) as hosts:
        *masters, agent = hosts
        addresses = ",".join(it.address for it in masters)

        def restart(host: Host, *flags: str) -> None:
            if host.process:
                host.process.terminate()
                host.process.wait(TIMEOUT)
            own = ["agent", f"--master={addresses}", f"--hostname={host.name}"] if host is agent else ["master", f"--masters={addresses}"]
            command = [*host.enter, mesolith, *own, f"--ip={host.ip}", f"--work-dir={host.work_dir}/state"]
            command += flags or ["--allow-unauthenticated"]
            with open(host.work_dir.with_suffix(".log"), "ab") as log:
                host.process = subprocess.Popen(command, stderr=log, env=host.environment())

        def registrations() -> int:
            return agent.log().count("registered with the leader")

        for host in hosts:
            restart(host)
        wait("the agent", registrations)
        before = hosts.environment | {"MESOLITH_MASTER": addresses}
        hosts.cli("service", "run", "kept", "--", f"echo $$ > {hosts.directory}/pid; exec sleep 1000", env=before)
        pid = wait("the task", lambda: int((hosts.directory / "pid").read_text() or 0))
        [task] = json.loads(hosts.cli("task", "list", "--json", env=before))

        for host in masters:
            authority = [] if host is masters[0] else [f"--authority={masters[0].work_dir}/node/authority.json"]
            host.run(*host.command("init", "--no-start", f"--ip={host.ip}", *authority))
        for host in masters:
            restart(host, f"--node-dir={host.work_dir}/node", "--accept-unmanaged-agents")

        def agent_is_active() -> bool:
            status, body = hosts.request("GET", "/slaves")
            return status == 200 and [it["active"] for it in json.loads(body)["slaves"]] == [True]

        wait("all masters to be nodes", lambda: hosts.request("GET", "/nodes")[1].count('"master"') == 3)
        wait("the agent without a certificate", agent_is_active)
        assert hosts.request("GET", "/state", anonymous=True)[0] == 401

        agent.run(*agent.command("join", "--no-start", hosts.token()))
        seen = registrations()
        restart(agent, f"--node-dir={agent.work_dir}/node")
        wait("the agent with its certificate", lambda: registrations() > seen)
        seen = registrations()
        for host in masters:
            restart(host, f"--node-dir={host.work_dir}/node")
        wait("the agent after the last restart", lambda: registrations() > seen and agent_is_active())
        [after] = json.loads(hosts.cli("task", "list", "--json"))
        assert (after["task_id"], after["state"]) == (task["task_id"], "TASK_RUNNING") and is_running(pid), after

        # A removed master receives no revocation, so it must accept no token.
        leaving, token = masters[-1], hosts.cli("token", "create").strip()
        members = json.loads(hosts.cli("quorum", "show", "--json"))["members"]
        node = next(str(it["node"]) for it in members if it["address"] == leaving.address)
        wait("the transfer", lambda: hosts.cli("quorum", "transfer", node, check=False).returncode == 0)
        # The removal rotates the CA, and the removed master gets no certificate from the new one.
        previous_ca = hosts.context()
        hosts.cli("node", "remove", leaving.name)

        def is_rejected() -> bool:
            with contextlib.closing(http.client.HTTPSConnection(leaving.address, timeout=TIMEOUT, context=previous_ca)) as connection:
                connection.request("GET", "/api/auth/whoami", headers={"Authorization": f"Bearer {token}"})
                return connection.getresponse().status == 503

        wait("its rejection", is_rejected)
