"""Chooses the requests that the fixture of a release's API records. Only the recorder uses this."""

from collections.abc import Iterator

from tenants import samples

EVERYONE = ["anonymous", "outsider", "member", "admin"]
# The prefixes of the routes that Mesos, Marathon and Chronos lack. Other tests compare the rest with those.
OWN = ("/api/", "/ui/api/", "/enroll", "/nodes", "/keys", "/takeover", "/held-agents", "/unhealthy-agents", "/kill-task", "/routes")
# The keys of these responses depend on timing, or describe the API itself.
UNSTABLE = ("openapi.json", *(f"/ui/api/{name}" for name in ("state?", "get-state", "diff", "log", "entry", "containers")))

# Each line is CALLER METHOD PATH [BODY]. They are sent in this order, after the samples.
WORKLOADS = """
member POST   /compose?dryRun=true {"name": "shop", "namespace": "zebra", "file": "services: {a: {image: plain, scale: 0}}"}
member POST   /compose {"name": "shop", "namespace": "zebra", "file": "services: {a: {image: plain, scale: 0}}"}
member POST   /compose {"name": "shop", "namespace": "zebra", "file": "services: {a: {imag: plain}}"}
member PUT    /services {"services": [{"id": "zebra/new", "unknown": 1}]}
member PUT    /services {"services": [{"id": "zebra/new", "template": {"containers": [{"command": {"shell": "true"}}]}}]}
member PUT    /services?ifVersion=none&force=true {"services": [{"id": "zebra/stuck", "template": $template}]}
member PUT    /marathon/apps [{"id": "zebra/unconfined", "cmd": "true"}]
member PUT    /services {"services": [{"id": "zebra/new", "instances": 0, "template": $template}]}
member POST   /services/zebra/new/restart?force=true
member DELETE /services/zebra/new?force=true
member POST   /services/zebra/stuck/scale {"instances": 2}
member POST   /deployments/$deployment/cancel
member POST   /services/zebra/stuck/scale {"instances": 2}
member POST   /services/zebra/old/wipe {}
member PUT    /jobs {"jobs": [{"name": "zebra.new", "template": $template}]}
member POST   /jobs/zebra.new/suspend
member POST   /jobs/zebra.new/resume
member DELETE /jobs/zebra.new
member POST   /jobs/zebra.backup/start
member PUT    /secrets/zebra/new value
member DELETE /secrets/zebra/new
member PUT    /files/$digest file
member PUT    /files/$digest other
member PUT    /webhooks/zebra.new {"url": "http://127.0.0.1:5099/"}
member DELETE /webhooks/zebra.new
admin  PUT    /namespaces/new {}
admin  POST   /namespaces/new/members {"name": "eve", "level": "viewer"}
admin  DELETE /namespaces/new
admin  PUT    /administrators/eve
admin  DELETE /administrators/eve
admin  GET    /unknown
"""
PLATFORM = """
member GET    /v2/mesolith/volumes/unknown
member GET    /v2/mesolith/secrets
member GET    /v1/scheduler/mesolith/secrets
member GET    /master/api/auth/whoami
member GET    /api/network?brief
member GET    /api/network/explain
admin  PUT    /api/network {}
admin  PUT    /api/network {"range": "nonsense"}
admin  GET    /api/network/unknown
member POST   /api/auth/tokens {"ttlSeconds": 60, "description": "new"}
member POST   /api/auth/sessions {}
member DELETE /api/auth/tokens/unknown
admin  POST   /api/auth/tokens {"principal": "a b"}
admin  DELETE /api/auth/tokens?principal=vic
admin  DELETE /api/auth/sso
admin  GET    /api/auth/unknown
member PUT    /api/images/blobs/zebra/sha256:$digest file
member PUT    /api/images/blobs/zebra/nonsense file
member PUT    /api/images/names/zebra/web:1 {"id": "sha256:$digest", "layers": []}
member DELETE /api/images/names/zebra/web:1
member DELETE /api/images/names/zebra/web:1
admin  PUT    /api/images/names/web:1 {"id": "sha256:$digest", "layers": []}
admin  GET    /api/images/unknown
member PUT    /api/ingress/certificates/zebra.test {"chain": "", "key": ""}
member DELETE /api/ingress/certificates/zebra.test
member POST   /api/ingress/renewals/zebra.test
admin  PUT    /api/ingress/hosts/new.test {"namespace": "blog"}
admin  DELETE /api/ingress/hosts/new.test
admin  DELETE /api/ingress/hosts/zebra.test
admin  PUT    /api/ingress/settings {"trustedProxies": ["10.77.0.0/24"]}
admin  PUT    /api/ingress/settings {"unknown": 1}
admin  DELETE /api/ingress/acme
admin  GET    /api/ingress/unknown
member POST   /api/tasks/$framework/$task/agent {"type": "READ_FILE", "read_file": {"path": "stdout", "offset": 0}}
member POST   /api/volumes/$agent/import?role=zebra&id=$volume
admin  POST   /nodes/tokens {"role": "agent", "ttl_ms": 60000}
admin  POST   /nodes/tokens {}
admin  POST   /nodes/tokens/revoke {"id": "unknown"}
admin  POST   /nodes/remove {"name": "unknown"}
admin  GET    /nodes/unknown
admin  POST   /held-agents
admin  POST   /keys/import nonsense
admin  POST   /keys/rotate
member POST   /kill-task frameworkId=$framework&taskId=unknown
member POST   /kill-task frameworkId=$framework&taskId=$task
member POST   /api/auth/logout
member GET    /api/auth/whoami
admin  POST   /nodes/rotate-ca {}
"""


def without_effect() -> Iterator[tuple[str, str]]:
    """Yields the samples of the access test as reads, dry runs and rejected requests."""
    rows = samples.rows(samples.TYPED, "/api/workloads") + samples.rows(samples.UI, "/ui/api") + samples.rows(samples.OTHERS)
    for access, method, path, body in rows:
        if not path.startswith(OWN) or any(part in path for part in UNSTABLE):
            continue
        callers, target = EVERYONE, path
        if method != "GET" and path.startswith("/api/workloads"):
            target += "" if "dryRun" in path else "?dryRun=true"
        elif method != "GET" and access != "public":
            callers = EVERYONE[: 3 if access == "admin" else 2]
        yield from ((caller, f"{method} {target} {body}") for caller in callers)
        # The route `kill` ignores its body.
        if body.startswith(("{", "[")) and "/kill" not in path:
            yield "admin", f"{method} {target} {{"
        if method == "GET" and not path.startswith("/ui/"):
            yield "admin", f"PATCH {path}"
            yield "admin", f"GET {path.replace('zebra', 'unknown')} "


def chosen() -> list[tuple[str, str]]:
    """Returns the callers and their requests."""
    changes = samples.rows(WORKLOADS, "/api/workloads") + samples.rows(PLATFORM)
    requests = [*dict.fromkeys(without_effect()), *((caller, " ".join(words)) for caller, *words in changes)]
    return [(caller, request.strip()) for caller, request in requests]
