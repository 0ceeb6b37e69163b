"""The HTTP API of Mesos-DNS, with authentication and view ACLs."""

import base64
import json
from random import Random

from builtin import http, user_of
from daemons import wait

NOTHING = [{"host": "", "ip": ""}]
ACLS = {
    "view_tasks": [{"principals": {"values": ["dev"]}, "users": it} for it in ({"values": ["nobody"]}, {"type": "NONE"})],
    "view_flags": [{"principals": {"values": ["dev"]}, "flags": {"type": "NONE"}}],
}


def run(mesolith: str, rng: Random) -> None:
    with user_of(mesolith, 1, 1, dns=True) as user:
        cluster = user.cluster

        def request(path: str, principal: str | None = None, method: str = "GET") -> tuple[int, str]:
            login = principal and base64.b64encode(f"{principal}:s".encode()).decode()
            return http(f"{cluster.addresses()[0]}/v1/{path}", method, **({"Authorization": f"Basic {login}"} if login else {}))

        def get(path: str, principal: str | None = None) -> list | dict | None:
            status, text = request(path, principal)
            return json.loads(text) if status == 200 else None

        user.apply(user.web("v1", portDefinitions=[{"name": "http"}]))
        volumes = [{"containerPath": "data", "mode": "RW", "persistent": {"size": 1}}]
        user.apply({"id": "db", "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, "container": {"type": "MESOS", "volumes": volumes}})
        address = [{"host": "web.marathon.mesos.", "ip": "127.0.0.1"}]
        wait("the name", lambda: get("hosts/web.marathon.mesos") == address)
        (service,) = get("services/_http._web._tcp.marathon.mesos")
        assert http(f"{service['ip']}:{service['port']}/") == (200, "v1"), service
        (scheduler,) = get("services/_framework._tcp.marathon.mesos")
        assert f"{scheduler['ip']}:{scheduler['port']}" == cluster.addresses()[0], scheduler
        assert get("hosts/missing.marathon.mesos") == NOTHING
        statuses = [request(path)[0] for path in ("version", "hosts", "hosts/a/ports")]
        assert statuses == [200, 404, 501] and request("enumerate", method="POST")[0] == 405, statuses

        credentials = user.directory / "credentials"
        credentials.write_text(json.dumps({"credentials": [{"principal": it, "secret": "s"} for it in ("dev", "ops")]}))
        cluster.kill("master-1")
        access = [f"--credentials={credentials}", f"--acls={json.dumps(ACLS)}", "--authenticate-http-readonly"]
        cluster.masters["master-1"]["command"] += [*access, "--dns-ip-sources=host"]
        cluster.start("master-1")
        wait("the master", lambda: get("hosts/web.marathon.mesos", "ops") == address)
        for path in ("hosts/web.marathon.mesos", "services/_web._tcp.marathon.mesos", "enumerate", "axfr"):
            assert request(path)[0] == 401, path
            assert "web" in json.dumps(get(path, "ops")), path
            visible = get(path, "dev")
            assert visible and "web" not in json.dumps(visible), (path, visible)
        assert "0.db.marathon.mesos." in get("axfr", "ops")["Records"]["As"]
        assert get("hosts/0.db.marathon.mesos", "dev") == NOTHING != get("hosts/0.db.marathon.mesos", "ops")
        assert get("hosts/leader.mesos", "dev")[0]["ip"] == "127.0.0.1"
        assert get("config", "ops")["IPSources"] == ["host"] and request("config", "dev")[0] == 403
