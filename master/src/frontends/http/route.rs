//! Routes a path to its handler by the longest prefix of whole segments.

use http::Method;
pub(crate) use protocol_server::http::query::{decode, pairs, parameter, parameters};

use crate::auth::Realm;
use scheduler_api::Api;

/// A handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Scheduler,
    Operator,
    Prometheus,
    Explain,
    Held,
    Unhealthy,
    Takeover,
    KillTask,
    Events,
    Ready,
    Backup,
    /// Routes of the table, whose permission and size limit apply before their body is received.
    Declared(Feature),
    /// Relays to the agent of a task.
    Tasks,
    /// Relays to the agent of a volume.
    Volumes,
    /// The list of routes.
    Routes,
    /// The HTTP API of Mesos-DNS.
    Dns,
    /// The APIs of services and jobs.
    Workloads(Api),
    /// Marathon's liveness check.
    Ping,
    /// The web UI and its API.
    Ui,
    Files(Files),
    Classic(Endpoint),
}

/// The module that serves a route of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    Description,
    Auth,
    Enroll,
    Nodes,
    Keys,
    Hosts,
    Network,
    Conditions,
    Usage,
    Logs,
    Ingress,
    Images,
    Backups,
}

/// A `/files/*` endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Browse,
    Read,
    Download,
    Debug,
}

/// One of the endpoints from before the v1 API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Health,
    Version,
    State,
    StateSummary,
    Slaves,
    Frameworks,
    Tasks,
    Roles,
    Flags,
    Redirect,
    MetricsSnapshot,
    SystemStats,
    LoggingToggle,
    Teardown,
    MaintenanceSchedule,
    MaintenanceStatus,
    MachineDown,
    MachineUp,
    Quota,
    Weights,
    Reserve,
    Unreserve,
    CreateVolumes,
    DestroyVolumes,
    Outcome,
}

/// The routed paths, without the optional `/master` prefix.
pub(super) const ROUTES: &[(&str, Route)] = &[
    ("api/v1/scheduler", Route::Scheduler),
    ("api/v1", Route::Operator),
    ("api/openapi.json", Route::Declared(Feature::Description)),
    ("api/auth", Route::Declared(Feature::Auth)),
    ("api/tasks", Route::Tasks),
    ("api/volumes", Route::Volumes),
    ("api/hosts", Route::Declared(Feature::Hosts)),
    ("api/network", Route::Declared(Feature::Network)),
    ("api/conditions", Route::Declared(Feature::Conditions)),
    ("api/usage", Route::Declared(Feature::Usage)),
    ("api/workloads", Route::Workloads(Api::Workloads)),
    ("api/logs", Route::Declared(Feature::Logs)),
    ("api/ingress", Route::Declared(Feature::Ingress)),
    ("api/backups", Route::Declared(Feature::Backups)),
    ("api/images", Route::Declared(Feature::Images)),
    ("metrics/snapshot", Route::Classic(Endpoint::MetricsSnapshot)),
    ("metrics", Route::Prometheus),
    ("explain", Route::Explain),
    ("held-agents", Route::Held),
    ("unhealthy-agents", Route::Unhealthy),
    ("takeover", Route::Takeover),
    ("keys", Route::Declared(Feature::Keys)),
    ("kill-task", Route::KillTask),
    ("events", Route::Events),
    ("ready", Route::Ready),
    ("backup", Route::Backup),
    ("routes", Route::Routes),
    ("enroll", Route::Declared(Feature::Enroll)),
    ("nodes", Route::Declared(Feature::Nodes)),
    ("scheduler", Route::Workloads(Api::Chronos)),
    ("v1/scheduler", Route::Workloads(Api::Chronos)),
    ("v1/hosts", Route::Dns),
    ("v1/services", Route::Dns),
    ("v1/enumerate", Route::Dns),
    ("v1/axfr", Route::Dns),
    ("v1/config", Route::Dns),
    ("v1/version", Route::Dns),
    ("v2", Route::Workloads(Api::Marathon)),
    ("ping", Route::Ping),
    ("ui", Route::Ui),
    ("files/browse", Route::Files(Files::Browse)),
    ("files/read", Route::Files(Files::Read)),
    ("files/download", Route::Files(Files::Download)),
    ("files/debug", Route::Files(Files::Debug)),
    ("outcome", Route::Classic(Endpoint::Outcome)),
    ("health", Route::Classic(Endpoint::Health)),
    ("system/stats.json", Route::Classic(Endpoint::SystemStats)),
    ("logging/toggle", Route::Classic(Endpoint::LoggingToggle)),
    ("version", Route::Classic(Endpoint::Version)),
    ("state", Route::Classic(Endpoint::State)),
    ("state-summary", Route::Classic(Endpoint::StateSummary)),
    ("slaves", Route::Classic(Endpoint::Slaves)),
    ("frameworks", Route::Classic(Endpoint::Frameworks)),
    ("tasks", Route::Classic(Endpoint::Tasks)),
    ("roles", Route::Classic(Endpoint::Roles)),
    ("flags", Route::Classic(Endpoint::Flags)),
    ("redirect", Route::Classic(Endpoint::Redirect)),
    ("teardown", Route::Classic(Endpoint::Teardown)),
    ("maintenance/schedule", Route::Classic(Endpoint::MaintenanceSchedule)),
    ("maintenance/status", Route::Classic(Endpoint::MaintenanceStatus)),
    ("machine/down", Route::Classic(Endpoint::MachineDown)),
    ("machine/up", Route::Classic(Endpoint::MachineUp)),
    ("quota", Route::Classic(Endpoint::Quota)),
    ("weights", Route::Classic(Endpoint::Weights)),
    ("reserve", Route::Classic(Endpoint::Reserve)),
    ("unreserve", Route::Classic(Endpoint::Unreserve)),
    ("create-volumes", Route::Classic(Endpoint::CreateVolumes)),
    ("destroy-volumes", Route::Classic(Endpoint::DestroyVolumes)),
];

impl Route {
    /// Returns the handler of a path.
    pub(crate) fn find(path: &str) -> Option<Self> {
        let decoded = decode(path);
        let path = decoded.strip_prefix('/')?;
        let path = path.strip_prefix("master/").unwrap_or(path);
        if path.is_empty() {
            return Some(Self::Ui);
        }
        if path.contains('.') && path.split('/').any(|segment| segment == "..") {
            return None;
        }
        let (prefix, route) = ROUTES.iter().find(|(prefix, _)| {
            let rest = path.strip_prefix(prefix);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })?;
        // A path below `/redirect` would cause a redirect loop.
        let below_redirect =
            *route == Self::Classic(Endpoint::Redirect) && path.trim_end_matches('/') != *prefix;
        (!below_redirect).then_some(*route)
    }

    /// Returns the route's authentication realm, or `None` if the route is public.
    pub(crate) fn realm(self, method: &Method) -> Option<Realm> {
        Some(match self {
            Self::Scheduler => Realm::Scheduler,
            // The handlers of the first three authenticate by rules of their own.
            Self::Declared(Feature::Auth | Feature::Enroll)
            | Self::Backup
            | Self::Ready
            | Self::Ping => return None,
            Self::Declared(
                Feature::Description
                | Feature::Logs
                | Feature::Hosts
                | Feature::Network
                | Feature::Conditions
                | Feature::Usage
                | Feature::Ingress
                | Feature::Images
                | Feature::Backups,
            )
            | Self::Workloads(_)
            | Self::Tasks
            | Self::Volumes => Realm::Services,
            Self::Prometheus
            | Self::Routes
            | Self::Explain
            | Self::Unhealthy
            | Self::Events
            | Self::Dns
            | Self::Files(_) => Realm::ReadOnly,
            Self::Held | Self::Takeover if method == Method::GET => Realm::ReadOnly,
            Self::Ui if method.is_safe() => Realm::ReadOnly,
            Self::Operator
            | Self::Declared(Feature::Nodes | Feature::Keys)
            | Self::Held
            | Self::Takeover
            | Self::KillTask
            | Self::Ui => Realm::ReadWrite,
            Self::Classic(endpoint) => match endpoint {
                Endpoint::Health | Endpoint::Version | Endpoint::Redirect => return None,
                Endpoint::State
                | Endpoint::StateSummary
                | Endpoint::Slaves
                | Endpoint::Frameworks
                | Endpoint::Tasks
                | Endpoint::Roles
                | Endpoint::Flags
                | Endpoint::MetricsSnapshot
                | Endpoint::SystemStats
                | Endpoint::MaintenanceStatus
                | Endpoint::Outcome => Realm::ReadOnly,
                Endpoint::Teardown
                | Endpoint::MaintenanceSchedule
                | Endpoint::MachineDown
                | Endpoint::MachineUp
                | Endpoint::LoggingToggle
                | Endpoint::Quota
                | Endpoint::Weights
                | Endpoint::Reserve
                | Endpoint::Unreserve
                | Endpoint::CreateVolumes
                | Endpoint::DestroyVolumes => Realm::ReadWrite,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, expected: Option<Route>) {
        assert_eq!(Route::find(path), expected, "{path}");
    }

    #[test]
    fn paths_are_routed_by_the_longest_prefix() {
        check("/api/v1/scheduler", Some(Route::Scheduler));
        check("/master/api/v1/scheduler", Some(Route::Scheduler));
        check("/api/v1", Some(Route::Operator));
        check("/api/v1/operator", Some(Route::Operator));
        check("/version/", Some(Route::Classic(Endpoint::Version)));
        check("/%76ersion", Some(Route::Classic(Endpoint::Version)));
        check("/metrics/snapshot", Some(Route::Classic(Endpoint::MetricsSnapshot)));
        check("/metrics", Some(Route::Prometheus));
        check("/redirect", Some(Route::Classic(Endpoint::Redirect)));
        for path in [
            "/state.json",
            "/stateful",
            "/redirect/x",
            "/master/redirect/x",
            "/api",
            "//version",
            "/master/../version",
            "/%zz",
            "/%7",
            "/%ff",
        ] {
            check(path, None);
        }
    }

    #[test]
    fn parameters_are_decoded() {
        assert_eq!(parameter("a=1&frameworkId=x%2Fy+z", "frameworkId").as_deref(), Some("x/y z"));
        assert_eq!(parameter("a", "a").as_deref(), Some(""));
        assert_eq!(parameter("a=1", "b"), None);
        assert!(parameters("a=1&b=2&a=3", "a").eq(["1", "3"]));
    }
}
