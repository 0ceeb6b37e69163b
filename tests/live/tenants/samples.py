"""A request for every route, about the namespace `zebra`, with the least access that it needs.

Each line is ACCESS METHOD PATH [BODY]. `$name` is a value from the running cluster.

| access   | who succeeds                                                                  |
|----------|-------------------------------------------------------------------------------|
| public   | any client; other credentials decide                                          |
| user     | any principal but a node                                                      |
| member   | the member of any namespace, with a filtered response                         |
| absent   | no client; the object does not exist, so each member gets the status 404      |
| viewer   | the members of `zebra`                                                        |
| operator | its operators                                                                 |
| ignored  | its operators; for another team, the request succeeds and has no effect       |
| own      | the operator of any namespace, for itself                                     |
| admin    | administrators                                                                |
"""

TYPED = """
member   GET    /openapi.json
member   GET    /services
viewer   GET    /services/zebra/web
operator PUT    /services {"services": [{"id": "zebra/stuck", "template": $template}]}
operator PUT    /services {"services": [{"id": "zebra/new", "template": $template}]}
operator DELETE /services/zebra/web
operator POST   /services/zebra/web/scale {"instances": 0}
operator POST   /services/zebra/web/restart
operator POST   /services/zebra/web/rollback {"version": "$version"}
operator POST   /services/zebra/web/wipe {"instance": "0"}
operator POST   /services/zebra/old/wipe {}
operator POST   /services/zebra/old/move-volumes {"to": "zebra/other"}
operator POST   /services/zebra/web/accept-volumes
operator DELETE /groups/zebra
operator PUT    /groups/zebra {"remove": ["web"]}
operator POST   /groups/zebra/rollback
operator POST   /groups/zebra/control {"services": ["web"], "action": "restart"}
member   GET    /projects/zebra
operator POST   /projects/zebra {"images": {"plain": null}}
operator POST   /projects/zebra {"isolated": true}
operator DELETE /projects/zebra/preview
operator POST   /copies/zebra/site {"into": "zebra/web"}
operator POST   /removals/zebra/site {"volumes": "own"}
operator POST   /compose {"name": "zebra", "file": "services: {new: {image: plain}}"}
viewer   GET    /compose/zebra/site
operator POST   /compose {"name": "site", "namespace": "zebra", "release": 1, "file": "services: {web: {image: plain}}"}
member   GET    /releases/zebra/site
operator PUT    /releases/zebra/site {"services": [{"id": "new", "template": $template}], "source": "{}"}
operator POST   /releases/zebra/site/rollback {"to": 1}
operator PUT    /marathon/apps [$app]
operator PUT    /marathon/apps/zebra/app $app
operator PUT    /marathon/pods/zebra/new $pod
admin    PUT    /marathon/groups {"groups": []}
operator PUT    /marathon/groups/zebra {"apps": []}
member   GET    /volumes
member   GET    /undefined
member   GET    /deployments
viewer   GET    /deployments/$deployment
operator POST   /deployments/$deployment/promote
operator POST   /deployments/$deployment/cancel
operator POST   /deployments/$deployment/rollback
member   GET    /drains/$agent
admin    POST   /drains/$agent {"stopServices": true}
admin    POST   /agent-retirements/unknown {}
admin    POST   /node-retirements/unknown {}
member   GET    /operations?all=true
absent   GET    /operations/999
viewer   GET    /operations/zebra/site@1
operator POST   /operations/zebra/site@1/cancel
operator POST   /backups {"path": "zebra"}
admin    POST   /backups {}
member   GET    /jobs
viewer   GET    /jobs/zebra.backup
operator PUT    /jobs {"jobs": [{"name": "zebra.backup", "template": $template}]}
operator PUT    /chronos/jobs $job
operator POST   /jobs/zebra.backup/start
operator POST   /jobs/zebra.backup/stop
operator POST   /jobs/zebra.backup/suspend
operator POST   /jobs/zebra.backup/resume
operator DELETE /jobs/zebra.backup
viewer   GET    /jobs/zebra.backup/runs
viewer   GET    /runs/zebra.backup/1
viewer   GET    /runs/zebra.backup/1/attempts
viewer   GET    /runs/zebra.backup/1/failed
operator POST   /runs {"job": {"name": "zebra.backup", "template": $template}}
operator POST   /runs/zebra.backup/1/repeat
operator POST   /runs/zebra.backup/1/stop
operator POST   /runs/zebra.backup/1/scale
member   GET    /webhooks
operator PUT    /webhooks/zebra.ops {"url": "http://127.0.0.1:5099/"}
operator POST   /webhooks/zebra.ops/test
operator DELETE /webhooks/zebra.ops
admin    POST   /confirm-restore
admin    POST   /webhook-hosts {"allow": ["hooks.test"]}
member   GET    /queue
member   GET    /preemption
admin    PUT    /preemption/roles/zebra {"priority": 0}
admin    DELETE /preemption/roles/zebra
admin    POST   /adoption {"frameworkId": "$framework"}
member   GET    /secrets
operator PUT    /secrets/zebra/password changed
operator DELETE /secrets/zebra/password
member   GET    /files
own      PUT    /files/$digest?dryRun=true file
member   GET    /namespaces
viewer   GET    /namespaces/zebra
admin    PUT    /namespaces/zebra {"members": [{"name": "bob", "level": "operator"}]}
admin    DELETE /namespaces/zebra
admin    POST   /namespaces/zebra/members {"name": "bob", "level": "operator"}
admin    POST   /namespaces/zebra/share {"path": "/srv/zebra"}
admin    POST   /namespaces/zebra/unshare {"path": "/srv/zebra"}
admin    POST   /namespaces/zebra/grant-ports {"ports": [25]}
admin    POST   /namespaces/zebra/revoke-ports {"ports": [25]}
admin    POST   /namespaces/zebra/isolate
admin    POST   /namespaces/zebra/open
admin    GET    /framework-grants
admin    PUT    /framework-grants/spark {"role": "spark", "users": ["nobody"]}
admin    DELETE /framework-grants/spark
admin    GET    /administrators
admin    PUT    /administrators/bob
admin    DELETE /administrators/admin
"""

MARATHON = """
member   GET    /apps?embed=apps.tasks
viewer   GET    /apps/zebra/web
viewer   GET    /apps/zebra/*
viewer   GET    /apps/zebra/*/tasks
viewer   GET    /apps/zebra/web/tasks
viewer   GET    /apps/zebra/web/versions
viewer   GET    /apps/zebra/web/versions/$version
operator POST   /apps $app
operator PUT    /apps [$app]
operator PUT    /apps/zebra/web {"instances": 0}
operator PATCH  /apps/zebra/web {"instances": 0}
operator DELETE /apps/zebra/web
operator POST   /apps/zebra/web/restart
operator DELETE /apps/zebra/web/tasks
operator DELETE /apps/zebra/web/tasks/$task?wipe=true
member   GET    /tasks
ignored  POST   /tasks/delete {"ids": ["$task"]}
member   GET    /groups
viewer   GET    /groups/zebra
viewer   GET    /groups/zebra/apps
operator POST   /groups {"id": "/zebra/group"}
operator PUT    /groups/zebra {"scaleBy": 0}
operator DELETE /groups/zebra
admin    PUT    /groups {"scaleBy": 0}
admin    DELETE /groups
member   GET    /pods
member   GET    /pods/::status
viewer   GET    /pods/zebra/pod
viewer   GET    /pods/zebra/pod::status
viewer   GET    /pods/zebra/pod::versions
operator POST   /pods $pod
operator PUT    /pods/zebra/new $pod
operator DELETE /pods/zebra/pod
operator DELETE /pods/zebra/pod::instances/$instance
member   GET    /deployments
operator DELETE /deployments/$deployment
operator DELETE /deployments/$deployment?force=true
member   GET    /queue?embed=lastUnusedOffers
operator DELETE /queue/zebra/stuck/delay
member   GET    /events
member   GET    /info
member   GET    /leader
admin    DELETE /leader
viewer   GET    /mesolith/services/zebra/web
"""

CHRONOS = """
member   GET    /jobs
member   GET    /jobs/summary
member   GET    /jobs/search?any=a
member   GET    /stats/median
member   GET    /graph/csv
member   GET    /graph/dot
viewer   GET    /job/zebra.backup
viewer   GET    /job/stat/zebra.backup
operator POST   /iso8601 $job
operator POST   /dependency $job
operator PUT    /job/zebra.backup
operator PUT    /job/success/zebra.backup
operator DELETE /job/zebra.backup
operator DELETE /task/kill/zebra.backup
viewer   GET    /mesolith/jobs/zebra.backup
"""

UI = """
member   GET    /status
member   GET    /quorum
member   GET    /takeover
member   GET    /summary
member   GET    /timeline
member   GET    /frameworks
member   GET    /offers
member   GET    /tasks
member   GET    /tasks?search=instance
member   GET    /agents
member   GET    /unhealthy-agents
member   GET    /reservations
member   GET    /roles
viewer   GET    /task?$ids
viewer   GET    /workloads/deployments/$deployment?history=true
viewer   GET    /containers?$ids
viewer   GET    /files/browse?$ids
viewer   GET    /files/read?$ids&path=stdout&offset=0
viewer   GET    /files/download?$ids&path=stdout
admin    GET    /files/browse?agent_id=$agent&path=/
admin    GET    /files/read?agent_id=$agent&path=/slave/log
admin    GET    /maintenance
member   GET    /state?workloads=true
admin    GET    /get-state
member   GET    /diff?from=1&workloads=true
member   GET    /incidents
member   GET    /incidents?name=host1
viewer   GET    /incidents?name=zebra/old
member   GET    /log?limit=10000&workloads=true
member   GET    /resolve?$ids
admin    GET    /entry?index=1
viewer   GET    /why?$ids
admin    GET    /why-not?framework_id=$framework
operator POST   /kill?$ids {}
"""

OTHERS = """
public   GET    /
public   GET    /ui/
public   GET    /health
public   GET    /ready
public   GET    /ping
public   GET    /version
public   GET    /redirect
member   GET    /state
member   GET    /master/state
member   GET    /state-summary
member   GET    /slaves
member   GET    /frameworks
member   GET    /tasks
member   GET    /roles
member   GET    /quota
member   GET    /weights
member   GET    /held-agents
member   GET    /unhealthy-agents
member   GET    /v1/hosts/web-zebra.marathon.mesos
member   GET    /v1/services/_web-zebra._tcp.marathon.mesos
member   GET    /v1/enumerate
member   GET    /v1/axfr
member   GET    /v1/version
admin    GET    /v1/config
operator POST   /kill-task frameworkId=$framework&taskId=$task
admin    GET    /routes
admin    GET    /flags
admin    GET    /metrics
member   GET    /metrics/snapshot
admin    GET    /system/stats.json
admin    GET    /logging/toggle?level=1&duration=1mins
admin    GET    /explain?framework_id=$framework
member   GET    /events
admin    GET    /backup
admin    GET    /outcome?operation=1
admin    GET    /files/browse?path=/master
admin    GET    /files/read?path=/master/log
admin    GET    /files/download?path=/master/log
admin    GET    /files/debug
member   GET    /takeover
admin    POST   /takeover/switch-back
admin    POST   /held-agents
admin    POST   /teardown frameworkId=$framework
admin    GET    /maintenance/schedule
admin    POST   /maintenance/schedule {}
admin    GET    /maintenance/status
admin    POST   /machine/down [{"hostname": "a"}]
admin    POST   /machine/up [{"hostname": "a"}]
admin    POST   /quota {"role": "zebra", "guarantee": []}
admin    DELETE /quota/zebra
admin    PUT    /weights [{"role": "zebra", "weight": 2}]
admin    POST   /reserve slaveId=$agent&resources=[]
admin    POST   /unreserve slaveId=$agent&resources=[]
admin    POST   /create-volumes slaveId=$agent&volumes=[]
admin    POST   /destroy-volumes slaveId=$agent&volumes=[]
viewer   GET    /api/tasks/$framework/$task?access=logs
operator GET    /api/tasks/$framework/$task?access=exec
viewer   POST   /api/tasks/$framework/$task/agent {"type": "READ_FILE", "read_file": {"path": "stdout", "offset": 0}}
operator POST   /api/tasks/$framework/$task/agent {"type": "READ_FILE", "read_file": {"path": "data/rows", "offset": 0}}
operator POST   /api/tasks/$framework/$task/agent $session
viewer   POST   /api/tasks/$framework/$task/archive {"selection": {"paths": ["stdout"]}}
operator POST   /api/tasks/$framework/$task/port-forward?port=80
operator GET    /api/volumes/$agent?role=zebra&id=$volume
operator GET    /api/volumes/$agent/export?role=zebra&id=$volume&live=true
operator POST   /api/volumes/$agent/keep?role=zebra&id=$volume&file=absent
operator POST   /api/volumes/$agent/import?role=zebra&id=$volume&replace=true
member   GET    /api/openapi.json
public   GET    /api/auth/methods
public   POST   /api/auth/sso/start {}
public   POST   /api/auth/sso/finish {}
public   POST   /api/auth/sso/device {}
public   POST   /api/auth/sso/poll {}
user     GET    /api/auth/whoami
user     GET    /api/auth/tokens
admin    POST   /api/auth/tokens {"principal": "admin"}
admin    DELETE /api/auth/tokens?principal=admin
admin    GET    /api/auth/sso
admin    PUT    /api/auth/sso {"issuer": "https://issuer.invalid", "clientId": "a"}
admin    DELETE /api/auth/sso
admin    DELETE /api/auth/sso/subjects?all=true
public   GET    /enroll/authority
public   POST   /enroll/join {}
public   POST   /enroll/renew {}
public   POST   /enroll/change {}
public   POST   /enroll/leave {}
admin    GET    /api/hosts
member   GET    /api/network
viewer   GET    /api/network/explain?from=zebra/web&to=pod
admin    PUT    /api/network {}
viewer   POST   /api/logs {"workloads": ["/zebra/web"]}
member   POST   /api/logs {"workloads": ["/", "*"]}
viewer   POST   /api/logs/changes {"workloads": ["/zebra/web"]}
admin    GET    /api/logs/shipping
admin    PUT    /api/logs/shipping {"url": "none"}
admin    DELETE /api/logs/shipping
member   GET    /api/backups
admin    PUT    /api/backups/settings {"repository": "none"}
admin    DELETE /api/backups/settings
admin    GET    /api/backups/key
admin    GET    /api/backups/restored-access
admin    POST   /api/backups/requests {}
operator POST   /api/backups/requests {"path": "zebra"}
operator POST   /api/backups/cancellations {"path": "zebra"}
operator POST   /api/backups/restores {"path": "zebra"}
absent   GET    /api/backups/files?volume=/zebra/data&file=a
admin    POST   /api/backups/drills {}
member   GET    /api/backups/copies
operator POST   /api/backups/reinstatements {"path": "zebra"}
absent   DELETE /api/backups/copies/00000000
admin    POST   /api/backups/moves {"host": "none"}
member   DELETE /api/backups/transfers/1
member   POST   /ui/api/parse [{"parser": "megabytes", "text": "4GB"}]
member   GET    /ui/api/network
member   GET    /ui/api/backups
member   GET    /api/images
operator PUT    /api/images/names/zebra/web:1 {"id": "sha256:$digest", "layers": []}
operator PUT    /api/images/blobs/zebra/sha256:$digest file
operator DELETE /api/images/names/zebra/web:1
admin    PUT    /api/images/names/web:1 {"id": "sha256:$digest", "layers": []}
member   GET    /api/conditions?all=true
member   GET    /ui/api/conditions
member   GET    /api/usage
member   GET    /ui/api/usage
member   GET    /api/ingress
member   GET    /ui/api/ingress
operator PUT    /api/ingress/certificates/zebra.test {"chain": "", "key": ""}
operator DELETE /api/ingress/certificates/zebra.test
operator POST   /api/ingress/renewals/zebra.test
admin    PUT    /api/ingress/hosts/zebra.test {"namespace": "blog"}
admin    DELETE /api/ingress/hosts/zebra.test
admin    PUT    /api/ingress/settings {}
admin    PUT    /api/ingress/acme {}
admin    DELETE /api/ingress/acme
admin    GET    /keys
admin    POST   /keys/rotate
admin    POST   /keys/import
admin    GET    /nodes
admin    POST   /nodes/remove {"name": "a"}
admin    GET    /nodes/tokens
admin    POST   /nodes/tokens {}
admin    POST   /nodes/tokens/revoke {"id": "a"}
admin    POST   /nodes/rotate-ca {}
"""

OPERATOR_PATHS = ("/api/v1", "/ui/api/call")
# The calls of the operator API that members may make, with their messages.
MEMBER_CALLS = """GET_HEALTH GET_VERSION GET_METRICS GET_LOGGING_LEVEL GET_STATE GET_AGENTS GET_FRAMEWORKS GET_EXECUTORS
GET_OPERATIONS GET_TASKS GET_ROLES GET_WEIGHTS GET_MASTER GET_QUOTA GET_MAINTENANCE_STATUS GET_MAINTENANCE_SCHEDULE SUBSCRIBE"""
AGENT = '"agent_id": {"value": "$agent"}'
CPU = '{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}, "reservations": [{"type": "DYNAMIC", "role": "zebra"}]}'
ADMIN_CALLS = {
    "GET_FLAGS": "",
    "SET_LOGGING_LEVEL": '"level": 1, "duration": {"nanoseconds": 1000000000}',
    "LIST_FILES": '"path": "/master"',
    "READ_FILE": '"path": "/master/log", "offset": 0',
    "UPDATE_WEIGHTS": '"weight_infos": [{"role": "zebra", "weight": 2}]',
    "RESERVE_RESOURCES": f'{AGENT}, "resources": [{CPU}]',
    "UNRESERVE_RESOURCES": f'{AGENT}, "resources": [{CPU}]',
    "CREATE_VOLUMES": f'{AGENT}, "volumes": [$resource]',
    "DESTROY_VOLUMES": f'{AGENT}, "volumes": [$resource]',
    "GROW_VOLUME": f'{AGENT}, "volume": $resource, "addition": $disk',
    "SHRINK_VOLUME": f'{AGENT}, "volume": $resource, "subtract": {{"value": 1}}',
    "UPDATE_MAINTENANCE_SCHEDULE": '"schedule": {}',
    "START_MAINTENANCE": '"machines": [{"hostname": "a"}]',
    "STOP_MAINTENANCE": '"machines": [{"hostname": "a"}]',
    "DRAIN_AGENT": AGENT,
    "DEACTIVATE_AGENT": AGENT,
    "REACTIVATE_AGENT": AGENT,
    "MARK_AGENT_GONE": AGENT,
    "UPDATE_QUOTA": '"quota_configs": [{"role": "zebra"}]',
    "SET_QUOTA": '"quota_request": {"role": "zebra", "guarantee": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]}',
    "REMOVE_QUOTA": '"role": "zebra"',
    "TEARDOWN": '"framework_id": {"value": "$framework"}',
}
ID, UUID = '{"value": "a"}', '"AAAAAAAAQACAAAAAAAAAAA=="'
INFO = '{"framework_info": {"user": "", "name": "", "role": "other", "id": {"value": "$framework"}}}'
# The body of each call to the built-in scheduler's framework. The scenario `team-frameworks` sends them to another team's.
SCHEDULER_CALLS: dict[str, str | None] = {
    **dict.fromkeys(["TEARDOWN", "REVIVE", "SUPPRESS"]),
    **dict.fromkeys(["ACCEPT", "DECLINE", "ACCEPT_INVERSE_OFFERS", "DECLINE_INVERSE_OFFERS"], "{}"),
    **dict.fromkeys(["RECONCILE", "RECONCILE_OPERATIONS", "REQUEST"], "{}"),
    **dict.fromkeys(["SUBSCRIBE", "UPDATE_FRAMEWORK"], INFO),
    "KILL": f'{{"task_id": {ID}}}',
    "SHUTDOWN": f'{{"executor_id": {ID}, "agent_id": {ID}}}',
    "ACKNOWLEDGE": f'{{"task_id": {ID}, "agent_id": {ID}, "uuid": {UUID}}}',
    "ACKNOWLEDGE_OPERATION_STATUS": f'{{"operation_id": {ID}, "agent_id": {ID}, "uuid": {UUID}}}',
    "MESSAGE": f'{{"executor_id": {ID}, "agent_id": {ID}, "data": ""}}',
}

# An agent serves only masters and the certificate of `admin`.
AGENT_ROUTES = """
public   GET    /health
public   GET    /version
admin    GET    /routes
admin    GET    /state
admin    GET    /slave(1)/state
admin    GET    /flags
admin    GET    /containers
admin    GET    /monitor/statistics
admin    GET    /usage
admin    GET    /metrics
admin    GET    /metrics/snapshot
admin    GET    /metrics/prometheus
admin    GET    /system/stats.json
admin    GET    /logging/toggle?level=1&duration=1mins
admin    GET    /images/blobs
admin    GET    /images/blobs/zebra/sha256:$digest
admin    GET    /files/debug
admin    POST   /files/archive {"sandboxes": [], "selection": {}}
admin    GET    /files/browse?path=/frameworks/$framework/executors/$task/runs/latest
admin    GET    /files/read?path=/frameworks/$framework/executors/$task/runs/latest/stdout&offset=0
admin    GET    /files/download?path=/frameworks/$framework/executors/$task/runs/latest/stdout
admin    GET    /volumes/export?role=zebra&id=$volume&live=true
admin    POST   /volumes/import?role=zebra&id=$volume&replace=true
admin    GET    /volumes/copy?id=00000000
admin    POST   /volumes/keep?role=zebra&id=$volume&file=absent
admin    POST   /volumes/lease
admin    POST   /volumes/source?volume=0&step=begin
admin    POST   /logs {"query": {"workloads": ["/"]}}
admin    POST   /logs/changes {"query": {"workloads": ["/"]}}
admin    POST   /port-forward?port=80
admin    POST   /api/v1 {"type": "GET_STATE"}
admin    POST   /api/v1 $session
admin    POST   /api/v1/executor {"type": "SUBSCRIBE", "framework_id": {"value": "$framework"}, "executor_id": {"value": "$task"}}
admin    POST   /api/v1/resource_provider {}
"""


def rows(table: str, prefix: str = "") -> list[list[str]]:
    """Splits a table into access, method, path and body."""
    split = [[*line.split(maxsplit=3), ""][:4] for line in table.strip().splitlines()]
    return [[access, method, prefix + path, body] for access, method, path, body in split]


def at(moment: str, table: list[list[str]]) -> list[list[str]]:
    """Returns the reads of a table at a past moment."""
    reads = [it for it in table if it[1] == "GET"]
    return [[access, method, f"{path}{'&' if '?' in path else '?'}at={moment}", body] for access, method, path, body in reads]


def master() -> list[list[str]]:
    def call(name: str, message: str) -> str:
        return f'{{"type": "{name}", "{name.lower()}": {{{message}}}}}'

    # The UI reads stored Compose files from the typed API itself.
    ui = rows(UI, "/ui/api") + [it for it in rows(TYPED, "/ui/api/workloads") if it[1] == "GET" and "/compose/" not in it[2]]
    scheduler = '{{"type": "{}", "framework_id": {{"value": "$framework"}}, "{}": {}}}'
    return [
        *rows(TYPED, "/api/workloads"),
        *rows(MARATHON, "/v2"),
        *rows(CHRONOS, "/scheduler"),
        *rows(CHRONOS, "/v1/scheduler"),
        *ui,
        # A sample has requested that release, so it does not exist at the past moment.
        *at("$index", [it for it in ui if not it[2].endswith("/site@1")]),
        *rows(OTHERS),
        *(["member", "POST", path, call(it, "")] for path in OPERATOR_PATHS for it in MEMBER_CALLS.split()),
        *(["admin", "POST", path, call(*it)] for path in OPERATOR_PATHS for it in ADMIN_CALLS.items()),
        *(["admin", "POST", "/api/v1/scheduler", scheduler.format(it, it.lower(), body or "null")] for it, body in SCHEDULER_CALLS.items()),
    ]
