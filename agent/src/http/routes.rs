//! The agent's route table, and `/routes`, which lists it so that an audit of access can cover all of it.

use protocol::access::Action;
use serde_json::json;

use super::access::Caller;
use super::reply::{self, Reply};
use super::request::Query;

/// A path below none of these is not served. The live scenario `routes` fails for an entry that it does not try.
pub(super) const PREFIXES: &[&str] = &[
    "/api/v1",
    "/api/v1/executor",
    "/api/v1/resource_provider",
    "/containers",
    "/files/browse",
    "/files/debug",
    "/files/download",
    "/files/read",
    "/flags",
    "/health",
    "/logging/toggle",
    "/metrics",
    "/metrics/prometheus",
    "/metrics/snapshot",
    "/monitor/statistics",
    "/port-forward",
    "/routes",
    "/state",
    "/system/stats.json",
    "/version",
    "/volumes/export",
    "/volumes/import",
];

pub(super) fn list(caller: &Caller, query: &Query) -> Result<Reply, Box<Reply>> {
    caller.check(Action::ViewFlags, None)?;
    Ok(reply::view(&json!({"prefixes": PREFIXES}), query))
}
