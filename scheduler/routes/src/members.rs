//! The routes that the members of namespaces can reach. All others are closed to them.

use crate::route::Permission;
use crate::table::{self, WORKLOADS};

/// The paths outside the table, by method: those of Mesos, Mesos-DNS, Marathon, Chronos and the web UI. The handler of each
/// filters or authorizes by namespace. `*` is any method or one segment, and `**` is the rest of a path.
const UNTYPED: &[(&str, &str)] = &[
    ("POST", "/api/v1 /kill-task /ui/api/call /ui/api/kill /ui/api/parse"),
    ("GET", "/state /state-summary /slaves /frameworks /tasks /roles /quota /weights"),
    ("GET", "/metrics/snapshot /takeover /held-agents /unhealthy-agents"),
    ("GET", "/v1/hosts/* /v1/services/* /v1/enumerate /v1/axfr /v1/version"),
    ("*", "/v2/apps/** /v2/pods/** /v2/groups/** /v2/tasks/** /v2/deployments/** /v2/queue/**"),
    ("GET", "/v2/events /v2/info /v2/leader"),
    ("*", "/v2/mesolith/** /scheduler/** /v1/scheduler/**"),
    (
        "GET",
        "/ui/api/workloads/** /ui/api/files/* /ui/api/containers /ui/api/ingress /ui/api/network /ui/api/backups",
    ),
    ("GET", "/ui/api/status /ui/api/quorum /ui/api/takeover /ui/api/summary /ui/api/timeline"),
    ("GET", "/ui/api/conditions"),
    ("GET", "/ui/api/frameworks /ui/api/offers /ui/api/tasks /ui/api/task /ui/api/agents"),
    ("GET", "/ui/api/unhealthy-agents /ui/api/reservations /ui/api/roles /ui/api/usage"),
    (
        "GET",
        "/events /ui/api/incidents /ui/api/log /ui/api/state /ui/api/diff /ui/api/why /ui/api/resolve",
    ),
];

fn untyped() -> impl Iterator<Item = (&'static str, &'static str)> {
    UNTYPED.iter().flat_map(|(method, paths)| paths.split(' ').map(move |path| (*method, path)))
}

/// Lists the open routes as `METHOD PATTERN`. The live scenario `routes` fails for one that it does not try.
pub fn list() -> Vec<String> {
    let open = table::all().filter(|route| route.permission == Permission::Member);
    let typed = open.map(|route| match route.around_parameter() {
        Some((prefix, suffix)) => format!("{} {prefix}*/**{suffix}", route.method),
        None => format!("{} {}", route.method, route.path),
    });
    typed.chain(untyped().map(|(method, path)| format!("{method} {path}"))).collect()
}

/// Returns whether a member's request for a decoded path is passed on.
pub fn is_open(method: &str, path: &str) -> bool {
    let method = if method == "HEAD" { "GET" } else { method };
    let matches = |pattern: &str| {
        let path = path.strip_prefix("/master/").unwrap_or(path);
        let mut segments = path.split('/').filter(|segment| !segment.is_empty());
        for expected in pattern.split('/').skip(1) {
            if expected == "**" {
                return true;
            } else if segments.next().is_none_or(|segment| expected != "*" && segment != expected) {
                return false;
            }
        }
        segments.next().is_none()
    };
    // That API has aliases, so its own dispatcher checks the table's permissions.
    matches(&format!("{WORKLOADS}/**"))
        || table::find(method, path).is_ok_and(|(route, _)| route.permission == Permission::Member)
        || untyped().any(|(own, pattern)| ["*", method].contains(&own) && matches(pattern))
}
