//! A simulated user of a member set whose update policy alone would stop all members at once.

use scheduler_api::Api;
use scheduler_core::model::Service;
use serde_json::json;

use super::Program;
use super::definition::{BACKOFF_MS, ROLE};
use super::deployer::service;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::Oracle;
use crate::plan::Release;
use crate::sim_event::UserRequest;

/// The service.
pub const ID: &str = "/ring/node";
/// The number of its instances.
pub const MEMBERS: u8 = 3;
/// More consecutive failures of a check than the start of a member causes.
const HUNG_FAILURES: u32 = 10;

/// Deploys a version. With `asks`, each member must allow its stop.
pub(super) fn deploy(release: Release, asks: bool, quorum: &Quorum, env: &mut Environment) {
    let program = Program { workload: ID.to_owned(), written_at: env.now, release, request: None };
    let check = json!({
        "probe": {"command": {"shell": "ready"}},
        "interval": 2, "timeout": 1, "gracePeriod": 2, "maxFailures": 0,
    });
    let container = json!({
        "command": {"shell": program.to_string()}, "resources": {"cpus": 0.02, "mem": 8}, "healthChecks": [check],
    });
    let definition = json!({
        "id": ID, "instances": MEMBERS, "placement": {"role": ROLE}, "template": {"containers": [container], "network": "host"},
        "lifecycle": {"members": {"mayStop": Vec::from_iter(asks.then_some("ready"))}},
        "update": {"minimumHealthy": 0, "maximumSurge": 0},
        "backoff": {"initial": BACKOFF_MS / 1000, "maximum": 5},
    });
    env.oracle.workloads.scaled(ID, MEMBERS);
    typed("PUT", "/services".into(), env).body(json!({"services": [definition]})).send(quorum, env);
}

fn typed(method: &str, path: String, env: &mut Environment) -> UserRequest {
    UserRequest { api: Api::Workloads, ..UserRequest::new(ID, method, path, env) }
        .with("force", &true)
}

/// Returns whether a member keeps failing its check, which never kills it, and no update is due to replace that member.
fn has_hung_member(service: &Service) -> bool {
    let members = service.instances.values();
    let kept = members.filter(|it| service.rollout.is_none() || it.version == service.current.at);
    let mut checks = kept.flat_map(|it| &it.tasks).filter_map(|it| it.health.as_ref());
    checks.any(|it| it.failures >= HUNG_FAILURES)
}

/// Once the faults have ended, deploys a fix for a bad release or a hung member, or defines the service again if a restore has
/// lost it. If `is_leaving`, removes it.
pub(super) fn tick(is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
    let is_good = |command| serde_json::to_string(command).is_ok_and(|text| text.contains("Good"));
    let is_due = match service(&env.oracle, ID) {
        Some(known) if known.is_removed => false,
        Some(_) if is_leaving => {
            return typed("DELETE", format!("/services{ID}"), env).send(quorum, env);
        }
        Some(known) => {
            !known.current.spec.template.containers.iter().all(|it| is_good(&it.command))
                || has_hung_member(known)
        }
        None => env.oracle.workloads.restores > 0 && env.oracle.workloads.count(ID).0 > 0,
    };
    if is_due {
        deploy(Release::Good, true, quorum, env);
    }
}

/// Describes the service, unless its update has ended and all members serve.
pub(super) fn unfinished(oracle: &Oracle) -> Option<String> {
    let known = service(oracle, ID);
    let (expected, counts) = (known.map_or(0, |_| MEMBERS.into()), oracle.workloads.count(ID));
    let is_updating = known.is_some_and(|own| own.rollout.is_some());
    (counts != (expected, expected) || is_updating)
        .then(|| format!("{ID} runs and serves {counts:?} of {expected}; updating: {is_updating}"))
}
