"""The APIs of services and jobs run commands, so they must be no way around authentication and ACLs."""

import base64
import json
import random

from builtin import http
from cluster import free_ports
from daemons import start, wait, workspace

ACLS = {
    "run_tasks": [{"principals": {"values": ["dev"]}, "users": it} for it in ({"values": ["nobody"]}, {"type": "NONE"})],
    "register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}],
    "update_quotas": [{"principals": {"values": ["dev"]}, "roles": {"type": "NONE"}}],
    "destroy_volumes": [{"principals": {"values": ["dev"]}, "creator_principals": it} for it in ({"values": ["dev"]}, {"type": "NONE"})],
    "use_priorities": [{"principals": {"values": ["dev"]}, "priorities": {"type": "NONE"}}],
}


def run(mesolith: str, rng: random.Random) -> None:
    with workspace(mesolith) as directory:
        credentials, port = directory / "credentials", free_ports(1)
        credentials.write_text(json.dumps({"credentials": [{"principal": it, "secret": "s"} for it in ("dev", "ops")]}))
        flags = ["--ip=127.0.0.1", f"--credentials={credentials}", f"--acls={json.dumps(ACLS)}", "--authenticate-http-frameworks"]
        start(directory, port, mesolith, "master", *flags)

        def status(principal: str | None, method: str, path: str, body: dict | None = None, **headers: str) -> int:
            if principal:
                headers["Authorization"] = "Basic " + base64.b64encode(f"{principal}:s".encode()).decode()
            return http(f"127.0.0.1:{port}{path}", method, body, **headers)[0]

        app, job = {"id": "a", "cmd": "true", "user": "nobody"}, {"name": "a", "command": "true", "runAsUser": "nobody"}
        wait("the feature level", lambda: status("ops", "PUT", "/v2/apps/root", {"cmd": "true"}) == 201)
        chronos = [(f"{prefix}/scheduler/iso8601", job, "runAsUser") for prefix in ("", "/v1")]
        for path, body, user in [("/v2/apps", app, "user"), *chronos]:
            assert status(None, "POST", path, body) == status(None, "GET", path) == 401, path
            assert status("ops", "POST", path, body, Origin="http://example.test") == 403, path
            role = {"role": "secret"} if body is app else {"mesolith": {"role": "secret"}}
            for denied in [{user: "root"}, {"mesolith": {"priority": 1}}, role]:
                assert status("dev", "POST", path, body | denied) == 403, (path, denied)
            assert status("dev", "POST", path, body) in (201, 204), path
        assert status("dev", "DELETE", "/v2/apps/root") == status("dev", "PUT", "/v2/mesolith/preemption/roles/batch") == 403

        # Volumes belong to the principal that defined their service.
        stateful = app | {"container": {"volumes": [{"containerPath": "data", "persistent": {"size": 1}}]}}
        for owner, expected in [("ops", 403), ("dev", 200)]:
            assert status(owner, "POST", "/v2/apps", stateful | {"id": f"db-{owner}"}) == 201
            assert status("dev", "DELETE", f"/v2/apps/db-{owner}") == expected, owner
        assert status("dev", "DELETE", "/api/workloads/services/db-ops?force=true&destroyVolumes=true") == 403
        assert status("dev", "DELETE", "/api/workloads/services/db-ops?force=true") == 200
