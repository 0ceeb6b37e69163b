//! Writes a plan's Compose project as definitions of the typed API.

use serde_json::{Value, json};

use super::Program;
use super::definition::{BACKOFF_MS, ROLE};
use crate::plan::{Release, Revision};

/// The project's group.
pub const GROUP: &str = "/wiki";
/// The names that the only writer of [`DATA`] can have.
pub const DATABASES: [&str; 3] = ["/wiki/db", "/wiki/postgres", "/wiki/store"];
/// The step, which waits for the database.
pub const STEP: &str = "/wiki/migrate";
/// The service that waits for the step, and shares a volume with it.
pub const WEB: &str = "/wiki/web";
/// The number of its instances.
pub const REPLICAS: u8 = 2;
/// The service that keeps its containers, and mounts no group volume. It has as many instances as [`WEB`].
pub const CACHE: &str = "/wiki/cache";
/// The database's volume.
pub const DATA: &str = "data";
const UPLOADS: &str = "uploads";

/// Returns the name of the group volume that a service mounts, if it belongs to the project.
pub fn volume_of(service: &str) -> Option<&'static str> {
    (service.starts_with(GROUP) && service != CACHE)
        .then(|| if DATABASES.contains(&service) { DATA } else { UPLOADS })
}

/// Returns the id of a revision's database.
pub(super) fn database(revision: Revision) -> &'static str {
    DATABASES[usize::from(revision.database) % DATABASES.len()]
}

/// Returns the definitions of the database, the step and the servers.
pub(super) fn services(revision: Revision, written_at: u64) -> [Value; 3] {
    let after = |id: &str| json!([{"service": id.rsplit('/').next(), "until": "deployed"}]);
    let mut writer = service(database(revision), Release::Good, written_at);
    writer["update"] = json!({"minimumHealthy": 0, "maximumSurge": 0});
    // They have all their data in a group volume.
    writer["lifecycle"] = json!({"scratch": ["/"]});
    writer["template"]["containers"][0]["healthChecks"] = json!([{
        "probe": {"command": {"shell": "ready"}},
        "interval": 2, "timeout": 1, "gracePeriod": 2, "maxFailures": 0,
    }]);
    let mut step = service(STEP, revision.step, written_at);
    step["lifecycle"] =
        json!({"step": true, "restart": "never", "waitsFor": after(database(revision))});
    step["update"]["autoRollback"] = revision.rolls_back.into();
    let mut web = service(WEB, Release::Good, written_at);
    web["instances"] = REPLICAS.into();
    web["lifecycle"] = json!({"waitsFor": after(STEP), "scratch": ["/"]});
    web["template"]["containers"][0]["mounts"][0]["readOnly"] = true.into();
    [writer, step, web]
}

/// Returns the definition of [`CACHE`].
pub(super) fn cache(written_at: u64) -> Value {
    let mut cache = service(CACHE, Release::Good, written_at);
    cache["template"]["containers"][0]["mounts"] = json!([]);
    cache["update"]["minimumHealthy"] = json!(0.5);
    cache["instances"] = REPLICAS.into();
    cache["lifecycle"] = json!({"keepsContainers": true});
    if !written_at.is_multiple_of(2) {
        // Only with this shape does it get the origin `compose`.
        let container = &mut cache["template"]["containers"][0];
        container["command"] = json!({"entrypoint": [container["command"]["shell"]]});
        (container["killGracePeriod"], container["limits"]) = (3.into(), json!({}));
    }
    cache
}

fn service(id: &str, release: Release, written_at: u64) -> Value {
    let program = Program { workload: id.to_owned(), written_at, release, request: None };
    let name = volume_of(id);
    let volume = json!({"group": GROUP, "name": name, "size": 10, "exclusive": name == Some(DATA)});
    let container = json!({
        "command": {"shell": program.to_string()},
        "image": {"name": "wiki:1", "runtime": "docker"},
        "resources": {"cpus": 0.05, "mem": 16},
        "mounts": [{"path": "/srv", "source": {"group": volume}}],
    });
    json!({
        "id": id, "instances": 1, "placement": {"role": ROLE},
        "template": {"containers": [container], "network": "host"},
        "update": {"minimumHealthy": 1, "maximumSurge": 1},
        "backoff": {"initial": BACKOFF_MS / 1000, "maximum": 5},
    })
}
