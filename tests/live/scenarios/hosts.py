"""Daemons cope with what hosts and operators do: shared directories, edited attributes, shutdowns, typos and TLS setups."""

import json
import random
import socket
import ssl
import subprocess
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

from client import Client
from cluster import free_ports
from daemons import TIMEOUT, cli, get, request, start, wait, workspace

from scenarios.libmesos import certificate

LOOPBACK = "--ip=127.0.0.1"


def active_agents(port: int) -> list[dict]:
    return [agent for agent in json.loads(get(port, "/slaves"))["slaves"] if agent["active"]]


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as root:
        port = free_ports(2)
        start(root, port, mesolith, "master", LOOPBACK)
        wait("the master", lambda: get(port, "/slaves"))
        # The agent shares the master's work directory, which also holds an unrelated file.
        (root / f"{port + 1}").symlink_to(str(port))
        (root / f"{port}/notes").write_text("keep")

        def agent(*flags: str) -> subprocess.Popen:
            return start(root, port + 1, mesolith, "agent", LOOPBACK, f"--master=http://127.0.0.1:{port}/", *flags)

        def stop(process: subprocess.Popen) -> None:
            process.terminate()
            process.wait(TIMEOUT)
            wait("the disconnection", lambda: not active_agents(port))

        first = agent("--attributes=rack:a")
        [before] = wait("the agent", lambda: active_agents(port))
        with Client([f"127.0.0.1:{port}"]) as client:
            client.wait("a registration", lambda: client.registrations)
            client.run("service", f"trap 'sleep 1; touch {root}/flushed; exit' TERM; touch {root}/ready; while :; do sleep 1; done")
            wait("the task", (root / "ready").exists)
            client.wait_state("service", "TASK_RUNNING")
            stop(first)
            assert agent("--attributes=rack:b", "--reconfiguration-policy=equal").wait(TIMEOUT) == 1
            second = agent("--attributes=rack:b")
            [after] = wait("the changed agent", lambda: active_agents(port))
            assert (after["id"], after["attributes"]) == (before["id"], {"rack": "b"}), after
            assert [task["state"] for task in json.loads(get(port, "/tasks"))["tasks"]] == ["TASK_RUNNING"]

            stop(second)
            grown = f"--resources=disk:{int(after['resources']['disk']) + 1000}"
            assert agent("--attributes=rack:b", "--resources=disk:1").wait(TIMEOUT) == 1
            second = agent("--attributes=rack:b", grown)
            [larger] = wait("the grown agent", lambda: active_agents(port))
            assert larger["id"] == before["id"] and larger["resources"]["disk"] > after["resources"]["disk"], larger
            assert [task["state"] for task in json.loads(get(port, "/tasks"))["tasks"]] == ["TASK_RUNNING"]

            stop(second)
            (root / "elsewhere").mkdir()
            cli(mesolith, "agent", "stop-containers", "--under", root / "elsewhere")
            assert not (root / "flushed").exists()
            cli(mesolith, "agent", "stop-containers", "--under", root)
            assert (root / "flushed").exists()
            agent("--attributes=rack:b", grown)
            client.wait_state("service", "TASK_FAILED")
        assert (root / f"{port}/notes").read_text() == "keep"
        check_misspelled_requests(port)
        check_defaults_error(mesolith, root)
    check_seven_masters(mesolith)


def check_misspelled_requests(port: int) -> None:
    """A misspelled key would erase a setting. Other unknown keys are ignored."""
    quota = {"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [{"role": "web", "limit": {"cpus": {"value": 1}}}]}}
    for path, call, status, text in (
        ("/maintenance/schedule", {"window": []}, 400, "did you mean 'windows'"),
        ("/maintenance/schedule", {"windows": [], "comment": ""}, 200, ""),
        ("/api/v1", quota, 400, "did you mean 'limits'"),
    ):
        response = request(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT), path, call)
        assert response[0] == status and text in response[1], response


def check_defaults_error(mesolith: str, root: Path) -> None:
    (root / "default").mkdir()
    (root / "default/mesos").write_text("A=1\nB=2\nC=3\n")
    (root / "default/mesos-slave").write_text("# comment\nISOLATION = cgroups/cpu\n")
    (root / "mesos-init-wrapper").symlink_to(mesolith)
    failed = cli("env", f"MESOLITH_ETC_DIR={root}", root / "mesos-init-wrapper", "slave", "--check", status=127)
    assert f"{root}/default/mesos-slave: line 2:" in failed.stderr, failed


def check_seven_masters(mesolith: str) -> None:
    with workspace(mesolith) as root:
        first = free_ports(7)
        masters = ",".join(f"127.0.0.1:{first + index}" for index in range(7))
        for index in range(7):
            start(root, first + index, mesolith, "master", LOOPBACK, f"--masters={masters}")
        wait("a leader", lambda: any(json.loads(get(first + index, "/metrics/snapshot"))["master/elected"] for index in range(7)))


def run_tls(mesolith: str, rng: random.Random) -> None:
    """Each daemon has its own self-signed certificate, and the master has a cipher list."""
    with workspace(mesolith) as root:
        port = free_ports(2)

        def variables(name: str) -> list[str]:
            path = certificate(root / name)
            settings = ["ENABLED=1", "VERIFY_CERT=0", f"CERT_FILE={path}", f"KEY_FILE={path}.key"]
            return ["env", *(f"LIBPROCESS_SSL_{it}" for it in settings)]

        def negotiates(cipher: str) -> bool:
            context = ssl.create_default_context(cafile=root / "master")
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(cipher)
            try:
                with context.wrap_socket(socket.create_connection(("127.0.0.1", port), TIMEOUT), server_hostname="localhost"):
                    return True
            except ssl.SSLError:
                return False

        skip = "--ssl-insecure-skip-verify"
        start(root, port, *variables("master"), "LIBPROCESS_SSL_CIPHERS=AES128-SHA:EECDH+AES256", mesolith, "master", LOOPBACK, skip)
        wait("an allowed cipher", lambda: negotiates("ECDHE-ECDSA-AES256-GCM-SHA384"))
        assert not negotiates("ECDHE-ECDSA-AES128-GCM-SHA256")

        agent = [*variables("agent"), mesolith, "agent", LOOPBACK, f"--master=https://127.0.0.1:{port}"]
        assert start(root, port + 1, *agent).wait(TIMEOUT) != 0
        assert skip in (root / f"{port + 1}.log").read_text()
        start(root, port + 1, *agent, skip)
        context = ssl.create_default_context(cafile=root / "master")
        wait("the agent", lambda: '"active":true' in request(HTTPSConnection("127.0.0.1", port, context=context), "/slaves")[1])
