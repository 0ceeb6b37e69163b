//! The agent's route table, which `/routes` lists so that an audit of access can cover all of it.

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
    "/images",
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
    "/volumes/source",
];
