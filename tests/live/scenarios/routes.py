"""No route of a master or an agent shows or changes a namespace for anybody but its members.

The routes come from the daemons' own tables. One without a line in `tenants/samples.py` fails the scenario.
"""

import hashlib
import json
import random
import re
import string
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

from daemons import wait
from tenants import samples
from tenants.framework import Framework
from tenants.framework import task as task_info
from tenants.site import AGENT_PORT, MASTER_PORT, Caller, Site, Stream, site_of, template

# Every value of the namespace contains this word, and no request does.
PRIVATE = "hushhush"
# The values of its framework, which an identity may read.
FRAMEWORK = f"{PRIVATE}-framework"
IDENTITY = "service:zebra/scheduler"
PROTOS = Path(__file__).parents[3] / "protocol/proto/mesolith"
DENIED = (401, 403, 404)
SCHEDULER_APIS = ("/api/workloads/", "/v2/", "/scheduler/", "/v1/scheduler/")
# The samples of a route, by its declared permission. A handler can require more for an object.
ACCESS = {"public": ("public",), "user": ("user", "admin"), "member": ("member", "viewer", "operator", "own", "absent", "admin")}
# These would end or journal the sessions of the samples' callers, so `sessions` tries them.
SESSION_ROUTES = ("POST /api/auth/sessions", "POST /api/auth/logout", "DELETE /api/auth/tokens/{token}")
# The last is the response to every caller of the method with which outdated agents register.
GRPC_REJECTIONS = "authentication failed|no%20session|the agent is older than release"
POD = {"name": "main", "resources": {"cpus": 0.1, "mem": 32}, "image": {"kind": "DOCKER", "id": "plain"}}
POD |= {"exec": {"command": {"shell": "exec sleep 1000"}}}
NETWORKS = [{"mode": "container", "name": "mesolith-cluster"}]


def populate(site: Site) -> dict[str, str]:
    """Gives `zebra` one object of every kind, and returns the values for the samples."""
    ann, admin = site.ann, site.admin
    ann.workloads("PUT", "secrets/zebra/password", PRIVATE)
    own = {"environment": {"WORD": PRIVATE, "PASSWORD": {"secret": "zebra/password"}}, "labels": {PRIVATE: PRIVATE}}
    command = f"echo {PRIVATE} | tee /data/rows; httpd -p 80 -h /tmp; exec sleep 1000"
    web = template(command, **own, ports=[{"name": PRIVATE, "container": 80}])
    web["containers"][0]["mounts"] = [{"path": "/data", "source": {"volume": "data"}}]
    web["volumes"] = [{"name": "data", "size": 8}]
    routed = web | {"routes": [{"host": "zebra.test"}, {"host": f"{PRIVATE}.test"}]}
    nowhere = {"constraints": [{"field": "hostname", "operator": "IS", "value": PRIVATE}]}
    ann.workloads("PUT", "services", {"services": [{"id": "zebra/old", "template": web}, {"id": "zebra/web", "template": routed}]})
    stuck = {"id": "zebra/stuck", "template": template("true", **own), "placement": nowhere}
    deployment = ann.workloads("PUT", "services", {"services": [stuck]})["deploymentId"]
    ann.call("POST", "/v2/pods", {"id": "zebra/pod", "containers": [POD], "networks": NETWORKS, "labels": own["labels"]})
    ann.workloads("PUT", "jobs", {"jobs": [{"name": "zebra.backup", "template": template(f"echo {PRIVATE}", **own)}]})
    ann.workloads("POST", "jobs/zebra.backup/start")
    digest = f"sha256:{hashlib.sha256(b'file').hexdigest()}"
    ann.call("PUT", f"/api/images/blobs/zebra/{digest}", "file")
    assert not ann.call("PUT", f"/api/images/names/zebra/{PRIVATE}", {"id": digest, "layers": []})["missing"]
    ann.call("POST", "/api/auth/tokens", {"description": PRIVATE})
    admin.workloads("PUT", "preemption/roles/zebra", {"priority": 0})
    admin.workloads("POST", "webhook-hosts", {"allow": ["127.0.0.1:5099"]})
    ann.workloads("PUT", "webhooks/zebra.ops", {"url": f"http://127.0.0.1:5099/{PRIVATE}", "kinds": ["run-missed"]})
    admin.run("role", "set", "zebra", "--weight", "3")
    site.bob.workloads("PUT", "services", {"services": [{"id": "blog/web", "template": template("exec sleep 1000")}]})
    for name in ("zebra/web", "zebra/old", "zebra/pod", "blog/web"):
        site.healthy(name)
    ann.workloads("DELETE", "services/zebra/old")
    wait("the removal", lambda: ann.send("GET", "/api/workloads/services/zebra/old")[0] == 404)
    wait("the run", lambda: "succeeded" in json.dumps(ann.workloads("GET", "jobs/zebra.backup")["runs"]))
    run_framework(ann)
    return describe(site) | {"deployment": deployment}


def run_framework(caller: Caller) -> None:
    """Leaves a framework with one running task and without offers."""
    framework = Framework(caller, FRAMEWORK)

    def cpus(offer: dict) -> float:
        return sum(it["scalar"]["value"] for it in offer["resources"] if it["name"] == "cpus")

    # A second agent is too small for a task.
    wait("an offer with room", lambda: any(cpus(it) >= 0.1 for it in framework.offers))
    framework.send("SUPPRESS")
    framework.offers.sort(key=cpus, reverse=True)
    labels = {"labels": [{"key": FRAMEWORK, "value": FRAMEWORK}]}
    framework.launch(task_info(FRAMEWORK, f"echo {FRAMEWORK}; exec sleep 1000", labels=labels))
    framework.reach(FRAMEWORK, "TASK_RUNNING")
    while framework.offers:
        framework.accept()


def describe(site: Site) -> dict[str, str]:
    tasks = site.admin.call("POST", "/api/v1", {"type": "GET_TASKS"})["get_tasks"]["tasks"]
    task = next(it for it in tasks if it["task_id"]["value"].startswith("zebra_web"))
    framework, container = task["framework_id"]["value"], task["statuses"][-1]["container_status"]["container_id"]
    resource = next({k: v for k, v in it.items() if k != "allocation_info"} for it in task["resources"] if "disk" in it)
    session = {"container_id": {"value": "session", "parent": container}, "command": {"value": "true"}}
    image = {"type": "DOCKER", "docker": {"image": "plain"}}
    objects = {
        "template": template("true"),
        "app": {"id": "/zebra/app", "container": image},
        "pod": {"id": "/zebra/new", "containers": [POD], "networks": NETWORKS},
        "job": {"name": "zebra.new", "command": "true", "container": {"image": "plain"}},
        "session": {"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": session},
        "resource": resource,
        "disk": {k: v for k, v in resource.items() if k != "disk"},
    }
    return {name: json.dumps(it) for name, it in objects.items()} | {
        "framework": framework,
        "digest": hashlib.sha256(b"file").hexdigest(),
        "agent": task["agent_id"]["value"],
        "task": task["task_id"]["value"],
        "ids": f"framework_id={framework}&task_id={task['task_id']['value']}",
        "container": container["value"],
        "volume": urllib.parse.quote(resource["disk"]["persistence"]["id"]),
        "instance": site.admin.call("GET", "/v2/pods/zebra/pod::status")["instances"][0]["id"],
        "version": site.admin.call("GET", "/v2/apps/zebra/web")["app"]["version"],
        "index": str(site.admin.call("GET", "/ui/api/summary")["index"]),
    }


def declared(site: Site) -> list[tuple[str, str, dict]]:
    """Returns the method, path and description of each route in the table."""
    paths = site.admin.call("GET", "/api/openapi.json")["paths"]
    return [(method.upper(), path, operation) for path, methods in paths.items() for method, operation in methods.items()]


def unknown_routes(site: Site) -> Iterator[str]:
    """Yields the routes that the daemons have and the samples lack."""

    def missing(rows: list[list[str]], patterns: dict[str, str]) -> Iterator[str]:
        lines = [f"{method} {path.split('?')[0]}" for _, method, path, _ in rows]
        return (name for name, pattern in patterns.items() if not any(re.fullmatch(pattern, it) for it in lines))

    def own_prefix(prefixes: list[str]) -> dict[str, str]:
        longer = {it: "|".join(re.escape(other) for other in prefixes if other.startswith(f"{it}/")) or "$" for it in prefixes}
        return {it: rf"\w+ (?!{longer[it]}){re.escape(it)}(/.*)?" for it in prefixes}

    tables, rows = site.admin.call("GET", "/routes"), samples.master()
    yield from missing(rows, own_prefix(tables["prefixes"]))
    yield from missing(rows, {it: it.replace("/**", "(/.+)?").replace("*", "[^/]+") for it in tables["open_to_members"]})
    for method, path, operation in declared(site):
        # A sample counts only if it expects what the table declares.
        own = [row for row in rows if row[0] in ACCESS.get(operation["x-permission"], ("admin",))]
        if (name := f"{method} {path}") not in SESSION_ROUTES:
            yield from missing(own, {name: re.sub(r"\{\w+\}", ".+", name)})
    yield from set(tables["operator_calls"]) - {*samples.MEMBER_CALLS.split(), *samples.ADMIN_CALLS}
    yield from set(tables["scheduler_calls"]) - set(samples.SCHEDULER_CALLS)
    of_agent = json.loads(site.root.send("GET", "/routes", port=AGENT_PORT)[1])
    yield from missing(samples.rows(samples.AGENT_ROUTES), own_prefix(of_agent["prefixes"]))


def allowed(site: Site, access: str) -> list[Caller]:
    """Returns the callers of `try_route` that a request may succeed for."""
    members = [site.ann, site.vic, site.bob]
    return {
        "public": [],
        "user": [*members, site.guest],
        "member": members,
        "absent": members,
        "viewer": [site.ann, site.vic],
        "operator": [site.ann],
        "ignored": [site.ann, site.bob],
        "own": [site.ann, site.bob],
        "admin": [],
    }[access]


def try_route(site: Site, agent: Caller, row: list[str], values: dict[str, str], port: int) -> Iterator[str]:
    """Sends one sample as every caller, and yields what is wrong."""
    access, method, path, body = (string.Template(it).substitute(values) for it in row)
    words = [PRIVATE, "zebra", *(values[it] for it in ("deployment", "container"))]
    hidden = [it for it in words if it not in path + body]
    is_endless = path in ("/v2/events", "/events", "/api/logs/changes") or '"SUBSCRIBE"' in body
    # The host's certificate is a master's, which an agent serves.
    nodes = [site.node] if port == MASTER_PORT else []
    for caller in (site.anonymous, site.guest, *nodes, agent, site.bob, site.vic, site.ann):
        is_allowed, target = caller in allowed(site, access), path
        if caller is site.ann and access in ("operator", "ignored") and method != "GET":
            # A request that its owner could not make would prove nothing. `owned` tries those without a dry run.
            if not path.startswith(SCHEDULER_APIS):
                continue
            target += ("&" if "?" in path else "?") + "dryRun=true"
        status, text = caller.send(method, target, body or None, port, is_endless)
        if access == "public":
            is_right = status < 500
        elif is_allowed and access == "absent":
            is_right = status == 404
        elif is_allowed:
            is_right = status < 300 or (status == 409 and method != "GET")
        else:
            # As in Chronos, an unknown job is a bad request.
            is_unknown = status == 400 and "scheduler/" in path and "does not exist" in text
            is_right = is_unknown or status in (DENIED[:2] if access == "admin" else DENIED)
        leaked = [it for it in hidden if it in text] if caller not in (site.ann, site.vic) else []
        if leaked or not is_right:
            place = text.find(leaked[0]) if leaked else 0
            yield f"{method} {target} as {caller.name}: {status}, {leaked=}: {text[max(place - 100, 0) : place + 200]}"
        if caller is site.bob and not is_allowed and access != "public" and "zebra" in path + body:
            absent = caller.send(method, path.replace("zebra", "yacht"), body.replace("zebra", "yacht") or None, port)
            if absent[0] != status:
                yield f"{method} {path} reveals that it exists: {status} instead of {absent}"


def identity_of(site: Site) -> Caller:
    """Starts a service of `zebra` with an identity, and returns a client with its token."""
    service = {"id": "zebra/scheduler", "template": template("exec sleep 1000", identity=True)}
    site.ann.workloads("PUT", "services", {"services": [service]})
    site.healthy("zebra/scheduler")
    caller = Caller(site, IDENTITY, site.ann.run("service", "exec", "zebra/scheduler", "cat", "/run/mesolith/token").stdout)
    assert caller.call("GET", "/api/auth/whoami")["principal"] == IDENTITY
    return caller


def try_identity(identity: Caller, row: list[str], values: dict[str, str], port: int) -> Iterator[str]:
    """Sends one sample with an identity of `zebra`, which neither reads nor changes its services, and yields what is wrong."""
    access, method, path, body = (string.Template(it).substitute(values) for it in row)
    is_endless = path in ("/v2/events", "/events", "/api/logs/changes") or '"SUBSCRIBE"' in body
    status, text = identity.send(method, path, body or None, port, is_endless)
    is_read = access in ("member", "user") and (method == "GET" or path == "/api/v1")
    is_unknown = status == 400 and "scheduler/" in path and "does not exist" in text
    is_right = status < 500 if access == "public" else status in DENIED or is_unknown or (is_read and status < 300)
    if not is_right or any(it in text.replace(FRAMEWORK, "") and it not in path + body for it in (PRIVATE, "zebra_web", "blog")):
        yield f"{method} {path} as {identity.name}: {status}: {text[:300]}"


def try_grpc(site: Site, agent: Caller) -> Iterator[str]:
    """Calls every gRPC method with an empty message, and yields those that serve a member or, for the quorum, an agent."""
    methods = ["agents.channel.Channel/Session", "agents.channel.Channel/Feed", "agents.Secrets/Fetch"]
    for file in PROTOS.glob("*.proto"):
        for service, block in re.findall(r"^service (\w+) \{(.*?)^\}", file.read_text(), re.DOTALL | re.MULTILINE):
            methods += [f"{file.stem}.{service}/{it}" for it in re.findall(r"rpc (\w+)", block)]
    assert "quorum.Quorum/Append" in methods, methods
    for method in set(methods) - {"quorum.Quorum/Identify"}:
        for caller in (site.anonymous, site.bob, *([agent] if method.startswith("quorum") else [])):
            # A session is rejected only after its hello.
            message = b"\x0a\x00" if method.endswith("/Session") else b""
            if method.endswith("Channel/Session"):
                message = b"\x0a\x02" + message
            with caller.open("POST", f"/mesolith.{method}", len(message).to_bytes(5, "big") + message) as response:
                text = f"{response.getheaders()} {response.read()}"
                # The codes are PERMISSION_DENIED and UNAUTHENTICATED.
                if response.getheader("grpc-status") not in ("7", "16") and not re.search(GRPC_REJECTIONS, text):
                    yield f"{method} as {caller.name}: {text}"


def objects(site: Site) -> list:
    """Returns everything that a request could have changed."""
    paths = ("services/zebra/web", "volumes", "jobs", "namespaces", "administrators", "preemption", "secrets", "webhooks")
    found = [site.admin.workloads("GET", it) for it in paths]
    # The agent advances the generation of a mounted volume every minute.
    for volume in found[paths.index("volumes")]["volumes"]:
        del volume["generation"]
    found += [site.admin.call("GET", it) for it in ("/v2/groups", "/quota", "/weights", "/maintenance/schedule")]
    found.append([it["id"] for it in site.admin.call("GET", "/v2/deployments")])
    return [*found, sorted((it["id"], it["state"]) for it in site.admin.call("GET", "/tasks")["tasks"])]


def changes(site: Site) -> list[dict]:
    """Returns the journal's records of the principals that may change nothing of `zebra`."""
    lines = site.admin.run("replay", "log", f"{site.host.work_dir}/master", "--json").stdout.splitlines()
    own = [it for it in map(json.loads, lines) if it.get("principal") in ("bob", "vic", "guest", IDENTITY)]
    # A viewer may download the sandbox's files.
    return [it for it in own if it["event"] != "RequestsRefused" and (it["principal"], it.get("action")) != ("vic", "download")]


def owned(site: Site, values: dict[str, str]) -> None:
    """Makes the changes that have no dry run as the operator."""
    ann, task = site.ann, f"/api/tasks/{values['framework']}/{values['task']}"
    assert PRIVATE in ann.run("service", "exec", "zebra/web", "cat", "/data/rows").stdout
    assert ann.send("POST", f"{task}/port-forward?port=80")[0] not in DENIED
    assert ann.send("POST", f"/api/volumes/{values['agent']}/import?role=zebra&id={values['volume']}")[0] == 409
    assert ann.send("POST", "/api/ingress/renewals/zebra.test")[0] not in DENIED
    assert ann.send("POST", "/kill-task", f"frameworkId={values['framework']}&taskId={values['task']}")[0] == 202


def exchange(caller: Caller, method: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, dict]:
    """Sends a request that asks for errors with codes."""
    with caller.open(method, path, body, Accept="application/problem+json", **headers) as response:
        return response.status, json.loads(response.read())


def conventions(site: Site) -> None:
    """Checks that each route follows its declaration, and that errors have codes only on request."""
    for method, pattern, operation in declared(site):
        path, permission = re.sub(r"\{\w+\}", "a", pattern), operation["x-permission"]
        cases = [] if permission == "public" else [(site.anonymous, None, "unauthenticated")]
        if permission not in ACCESS:
            cases.append((site.ann, None, "forbidden"))
        if permission != "public" and "application/json" in operation.get("requestBody", {}).get("content", {}):
            cases.append((site.admin, "{", "bad-request"))
        if operation["x-bytes-max"] == 64 << 10:
            cases.append((site.admin, " " * (operation["x-bytes-max"] + 1), "too-large"))
        for caller, body, code in cases:
            status, problem = exchange(caller, method, path, body, {})
            assert problem["code"] == code, (method, path, problem)
            released = caller.send(method, path, body)
            assert released[0] == status, (method, path, released)
            assert '"code"' not in released[1], released


def retries(site: Site) -> None:
    """Checks that a repeated request creates no second token, and that a key belongs to one principal."""
    for path, body in (("/nodes/tokens", {"role": "agent", "ttl_ms": 600_000}), ("/api/auth/tokens", {})):
        before = site.admin.send("GET", path)[1].count('"id"')
        first, again, other = (exchange(site.admin, "POST", path, body, {"Idempotency-Key": key}) for key in "aab")
        assert (first[0], again[0], other[0]) == (200, 409, 200), (again, other)
        assert first[1]["id"] in again[1]["message"], again
        assert site.admin.send("GET", path)[1].count('"id"') == before + 2
    token = exchange(site.ann, "POST", "/api/auth/tokens", {}, {"Idempotency-Key": "a"})[1]["token"]
    assert Caller(site, "ann", token).call("GET", "/api/auth/whoami")["principal"] == "ann"


def sessions(site: Site) -> None:
    """Checks that a principal without any permission can end its own sessions, and no other principal can."""
    for method, path in (("POST", "/api/auth/logout"), ("DELETE", "/api/auth/tokens/{id}")):
        session = site.guest.call("POST", "/api/auth/sessions")
        assert site.bob.send("DELETE", f"/api/auth/tokens/{session['id']}")[0] == 404
        holder = Caller(site, "guest", session["token"])
        holder.call(method, path.format(**session))
        assert holder.send("GET", "/api/auth/whoami")[0] == 401


def run(mesolith: str, rng: random.Random) -> None:
    with site_of(mesolith, hosts=2) as site:
        subscriptions = [("GET", "/v2/events", None), ("GET", "/events?from=0", None), ("POST", "/api/v1", {"type": "SUBSCRIBE"})]
        streams = {it: [Stream(it.open(*request)) for request in subscriptions] for it in (site.bob, site.vic)}
        agent, values = site.join_agent(), populate(site)
        file = json.dumps({"services": {PRIVATE: {"image": "plain", "scale": 0}}})
        site.ann.workloads("POST", "compose", {"name": "site", "namespace": "zebra", "file": file})
        unknown = list(unknown_routes(site))
        assert not unknown, f"add these routes to tests/live/tenants/samples.py: {unknown}"

        identity = identity_of(site)
        before = objects(site), changes(site)
        tables = [(samples.master(), MASTER_PORT), (samples.rows(samples.AGENT_ROUTES), AGENT_PORT)]
        faults = [fault for rows, port in tables for row in rows for fault in try_route(site, agent, row, values, port)]
        faults += [fault for rows, port in tables for row in rows for fault in try_identity(identity, row, values, port)]
        faults += try_grpc(site, agent)
        assert not faults, "\n".join(faults)
        assert (objects(site), changes(site)) == before
        conventions(site)
        retries(site)
        sessions(site)
        owned(site, values)

        site.bob.workloads("PUT", "services", {"services": [{"id": "blog/last", "template": template("exec sleep 1000")}]})
        for stream in streams[site.bob]:
            wait("the last event", lambda stream=stream: "blog_last" in stream.text)
            assert not re.search(f"zebra|{PRIVATE}|{values['deployment']}", stream.text), stream.text
        assert all("zebra_web" in it.text and "blog" not in it.text for it in streams[site.vic])
        site.admin.run("namespace", "revoke", "zebra", "vic")
        wait("the end of the former member's streams", lambda: all(it.has_ended for it in streams[site.vic]))
        assert site.vic.send("GET", "/api/workloads/services/zebra/web")[0] == 403
