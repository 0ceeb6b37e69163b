"""Follows docs/reference/access/security.md, rotates its CA, credentials and ACLs with SIGHUP, and checks that passwords are masked."""

import base64
import http.client
import json
import os
import re
import signal
import ssl
import subprocess
from pathlib import Path

from cluster import free_ports
from daemons import TIMEOUT, request, start, wait, workspace

MANUAL = Path(__file__).parents[3] / "docs/reference/access/security.md"


class SecureCluster:
    def __init__(self, mesolith, directory):
        self.mesolith, self.directory = mesolith, directory
        first = free_ports(24)
        *self.masters, self.agent = self.ports = [first, first + 10, first + 20, first + 1]
        manual = re.sub(r"\b50[567]\d\b", lambda port: str(int(port[0]) - 5050 + first), MANUAL.read_text())
        self.steps = re.findall(r"```sh\n(.*?)```", manual, re.DOTALL)
        self.addresses = ",".join(f"localhost:{port}" for port in self.masters)
        (directory / "mesolith").symlink_to(mesolith)

    def shell(self, script):
        environment = os.environ | {"PATH": f"{self.directory}:{os.environ['PATH']}"}
        with open(self.directory / "shell.out", "w") as out:
            subprocess.run(["sh", "-ec", script], cwd=self.directory, env=environment, stdout=out, stderr=out, timeout=TIMEOUT, check=True)
        return self.read("shell.out")

    def read(self, name):
        return (self.directory / name).read_text()

    def login(self):
        return "Basic " + base64.b64encode(f"ops:{json.loads(self.read('ops.json'))['secret']}".encode()).decode()

    def request(self, port, path, call=None, login=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.directory / "ca.pem")
        connection = http.client.HTTPSConnection("localhost", port, context=context, timeout=TIMEOUT)
        return request(connection, path, call, **{"Authorization": login or self.login(), "Mesolith-Min-Index": "0"})

    def metric(self, port, name):
        status, body, _ = self.request(port, "/metrics/snapshot")
        return json.loads(body)[name] if status == 200 else None

    def signal(self, port, number):
        os.kill(int(self.read(f"{port}.pid")), number)

    def reload(self, count, failed):
        for port in self.ports:
            self.signal(port, signal.SIGHUP)
        for port in self.ports:
            wait("a reload", lambda port=port: self.metric(port, "security/reloads") == count)
            assert self.metric(port, "security/last_reload_failed") == failed

    def execute(self, arguments):
        return self.shell(f"mesolith execute --master {self.addresses} --ssl-ca-file ca.pem --credential ops.json {arguments} || true")


def run(mesolith, rng):
    with workspace(mesolith) as directory:
        cluster = SecureCluster(mesolith, directory)
        assert "hello over TLS\n" in cluster.shell("".join(cluster.steps))
        check_masking(cluster)
        check_rotation(cluster)
        check_agent_acls(cluster)
        check_unsupported_key(cluster)


def check_masking(cluster):
    """The fetch fails because the master's port does not accept plaintext."""
    outputs = [cluster.execute(f"--uri http://me:hush@localhost:{cluster.masters[0]}/file true"), cluster.read(f"{cluster.agent}.log")]
    for port in cluster.ports:
        outputs.append(wait("the failure", lambda port=port: failed_state(cluster, port)))
        assert "hush" not in cluster.request(port, "/state")[1]
    for output in outputs:
        assert "hush" not in output and "http://***@" in output, output


def failed_state(cluster, port):
    state = cluster.request(port, "/api/v1", {"type": "GET_STATE"})[1]
    return "TASK_FAILED" in state and state


def check_rotation(cluster):
    old_login = cluster.login()
    allow_flags = "sed -i 's/\"permissive\": false/\"permissive\": true/' acls.json"
    cluster.shell(f"echo garbage > host.key; {allow_flags}")
    cluster.reload(1, failed=1)
    assert cluster.request(cluster.masters[0], "/flags")[0] == 403, "one invalid file keeps all old settings"
    cluster.shell(cluster.steps[0].replace("-days 365 ", "-days 5 ") + cluster.steps[1] + allow_flags)
    cluster.reload(2, failed=0)
    for port in cluster.ports:
        assert cluster.request(port, "/flags")[0] == 200
        assert cluster.request(port, "/flags", login=old_login)[0] == 401
        assert cluster.metric(port, "security/certificate_expiry_secs") > 0
        wait("an expiry warning", lambda port=port: "certificate expires at" in cluster.read(f"{port}.log"))
    # A failover makes masters and agent reconnect with the new CA and secrets.
    leader = wait("a leader", lambda: next((port for port in cluster.masters if cluster.metric(port, "master/elected")), None))
    cluster.signal(leader, signal.SIGKILL)
    wait("a new leader", lambda: any(cluster.metric(port, "master/elected") for port in cluster.masters if port != leader))
    assert "42\n" in cluster.execute("'echo $((6 * 7))'")


def check_agent_acls(cluster):
    """Restarts the agent with an ACL file, and with its CA only in SSL_CERT_FILE."""
    cluster.signal(cluster.agent, signal.SIGTERM)
    os.waitpid(int(cluster.read(f"{cluster.agent}.pid")), 0)
    acls = cluster.directory / "agent-acls.json"
    acls.write_text("{}")
    command = cluster.steps[2][cluster.steps[2].index("mesolith agent") :]
    cluster.shell(f"export SSL_CERT_FILE=ca.pem MESOLITH_ACLS={acls} MESOLITH_MASTER={cluster.addresses}\n{command}")
    wait("registration", lambda: cluster.metric(cluster.agent, "slave/registered"))
    acls.write_text(json.dumps({"run_tasks": [{"principals": {"type": "ANY"}, "users": {"type": "NONE"}}]}))
    cluster.signal(cluster.agent, signal.SIGHUP)
    wait("a reload", lambda: cluster.metric(cluster.agent, "security/reloads"))
    assert "run_tasks" in cluster.execute("true")


def check_unsupported_key(cluster):
    cluster.shell("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -subj /CN=x -keyout p.key -out p.pem")
    master = start(cluster.directory, 0, cluster.mesolith, "master", "--ip=127.0.0.1", "--ssl-cert-file=p.pem", "--ssl-key-file=p.key")
    assert master.wait(TIMEOUT) != 0
    assert "unsupported key type; reissue" in cluster.read("0.log")
