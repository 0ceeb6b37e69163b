//! The definitions of a site's monitored servers, which have a routed port and no health check.

use scheduler_core::model::Version;
use scheduler_core::template::Command;
use serde_json::{Value, json};

use super::Program;
use super::definition::{BACKOFF_MS, ROLE};
use crate::plan::Release;

/// The servers. The first has two instances and starts first, and the others have one and stop first.
pub const SERVERS: [&str; 3] = ["/site/front", "/site/single", WRITER];
/// The server that has data.
pub const WRITER: &str = "/site/writer";
/// How long their new instances are monitored.
pub const MONITOR_MS: u64 = 3_000;
const DEADLINE_SECONDS: u64 = 12;

pub(super) fn instances(id: &str) -> u8 {
    if id == SERVERS[0] { 2 } else { 1 }
}

/// Returns the command of a version.
pub fn program(version: &Version) -> Option<Program> {
    let Command::Shell(text) = &version.spec.template.containers.first()?.command else {
        return None;
    };
    Program::parse(text)
}

pub(super) fn definition(id: &str, release: Release, written_at: u64) -> Value {
    let program = Program { workload: id.to_owned(), written_at, release, request: None };
    let mounts = if id == WRITER {
        json!([{"path": "data", "source": {"host": "/srv/site"}}])
    } else {
        json!([])
    };
    let container = json!({
        "command": {"shell": program.to_string()}, "resources": {"cpus": 0.05, "mem": 16}, "mounts": mounts,
        "ports": [{"name": if written_at.is_multiple_of(2) { "http" } else { "www" }}],
    });
    let share = instances(id) - 1;
    json!({
        "id": id, "instances": instances(id), "placement": {"role": ROLE},
        "template": {"containers": [container], "routes": [{"host": "site.example.net", "path": id}]},
        "update": {"minimumHealthy": share, "maximumSurge": share, "deadline": DEADLINE_SECONDS, "withdrawal": 1},
        "lifecycle": {"monitor": MONITOR_MS / 1000},
        "backoff": {"initial": BACKOFF_MS / 1000, "maximum": 5},
    })
}
