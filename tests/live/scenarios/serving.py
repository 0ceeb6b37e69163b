"""An IPv6 quorum runs a task, daemons change their log level and parse headers as Mesos does, and a master out of client connections
still serves its peers and health checks."""

import http.client
import json
import socket
import subprocess

from cluster import free_ports
from daemons import TIMEOUT, request, start, wait, workspace

OPEN_FILES = 256
CLIENTS = OPEN_FILES * 3 // 4 - 64


def connect(port):
    return http.client.HTTPConnection("::1", port, timeout=TIMEOUT)


def run(mesolith, rng):
    with workspace(mesolith) as directory:
        first = free_ports(4)
        *masters, agent = range(first, first + 4)
        addresses = ",".join(f"[::1]:{port}" for port in masters)
        for port in masters:
            start(directory, port, "prlimit", f"--nofile=100:{OPEN_FILES}", mesolith, "master", "--ip", "::1", "--masters", addresses)
        start(directory, agent, mesolith, "agent", "--ip", "::1", "--hostname", "localhost", "--master", addresses)
        leader = wait("a leader", lambda: next((port for port in masters if request(connect(port), "/state")[0] == 200), None))
        assert request(connect(leader), "/redirect")[2]["Location"] == f"//[::1]:{leader}"
        command = [mesolith, "execute", "--master", addresses, "echo $MESOS_CONTAINER_IP"]
        assert subprocess.run(command, capture_output=True, timeout=TIMEOUT, check=True).stdout == b"::1\n"
        state = json.loads(request(connect(leader), "/state")[1])
        assert (state["pid"], state["slaves"][0]["pid"]) == (f"master@[::1]:{leader}", f"slave(1)@[::1]:{agent}")
        for port in leader, agent:
            check_http(port)
            check_log_level(port, directory / f"{port}.log")
        check_connection_limit(mesolith, leader)


def check_http(port):
    connection, body = connect(port), b'{"type":"GET_HEALTH"}'
    connection.putrequest("POST", "/api/v1")
    for accept in "application/json", "application/x-protobuf":
        connection.putheader("Accept", accept)
    connection.putheader("Content-Type", "application/json")
    connection.putheader("Content-Length", len(body))
    connection.endheaders(body)
    assert ("Content-Type", "application/x-protobuf") in connection.getresponse().getheaders()
    connection.close()
    statistics = json.loads(request(connect(port), "/system/stats.json")[1])
    assert set(statistics) == {"avg_load_1min", "avg_load_5min", "avg_load_15min", "cpus_total", "mem_free_bytes", "mem_total_bytes"}


def check_log_level(port, log):
    def level():
        return json.loads(request(connect(port), "/api/v1", {"type": "GET_LOGGING_LEVEL"})[1])["get_logging_level"]["level"]

    assert "DEBUG" not in log.read_text()
    call = {"type": "SET_LOGGING_LEVEL", "set_logging_level": {"level": 1, "duration": {"nanoseconds": 10**12}}}
    assert request(connect(port), "/api/v1", call)[0] == 200
    assert level() == 1
    with socket.create_connection(("::1", port)) as malformed:
        malformed.sendall(b"GET / HTTP/1.1\r\nnot a header\r\n\r\n")
        wait("a debug line", lambda: "DEBUG" in log.read_text())
    assert request(connect(port), "/logging/toggle?level=1")[0] == 400
    assert request(connect(port), "/logging/toggle?level=2&duration=10ms")[0] == 200
    wait("the level to revert", lambda: level() == 0)


def check_connection_limit(mesolith, port):
    streams = []
    for _ in range(OPEN_FILES + 10):
        connection = connect(port)
        connection.request("POST", "/api/v1", '{"type":"SUBSCRIBE"}', {"Content-Type": "application/json"})
        streams.append((connection, connection.getresponse()))
    statuses = [response.status for _, response in streams]
    assert set(statuses) == {200, 503} and 100 < statuses.count(200) <= CLIENTS, statuses
    assert request(connect(port), "/health")[0] == 200
    metrics = json.loads(request(connect(port), "/metrics/snapshot")[1])
    assert metrics["master/operator_event_stream_subscribers"] == statuses.count(200), "no subscription was evicted"
    assert metrics["master/slaves_connected"] == 1
    subprocess.run([mesolith, "quorum", "show", "--master", f"[::1]:{port}"], capture_output=True, timeout=TIMEOUT, check=True)
    for connection, _ in streams:
        connection.close()
    wait("clients to be served again", lambda: request(connect(port), "/state")[0] == 200)
