//! A simulated user of a service that scales itself. Each definition names the load that the service then has.

use scheduler_api::Api;
use serde_json::json;

use super::Program;
use super::definition::{BACKOFF_MS, ROLE};
use super::deployer::service;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::Oracle;
use crate::invariants::scaling::{LOAD_VARIABLE, MAXIMUM, TARGET_MILLICPUS, needed};
use crate::plan::Release;
use crate::sim_event::UserRequest;

const ID: &str = "/elastic/api";

/// Deploys a version whose load needs this many instances. Like a Compose file, it always requests one.
pub(super) fn deploy(load: u8, quorum: &Quorum, env: &mut Environment) {
    let program = Program {
        workload: ID.to_owned(),
        written_at: env.now,
        release: Release::Good,
        request: None,
    };
    let millicpus = (u64::from(load) * TARGET_MILLICPUS).saturating_sub(100);
    let container = json!({
        "command": {"shell": program.to_string()}, "resources": {"cpus": 0.02, "mem": 8},
        "environment": {LOAD_VARIABLE: millicpus.to_string()},
    });
    let definition = json!({
        "id": ID, "instances": 1, "placement": {"role": ROLE}, "template": {"containers": [container], "network": "host"},
        "lifecycle": {"autoscale": {"min": 1, "max": MAXIMUM, "cpus": TARGET_MILLICPUS as f64 / 1000.0, "scaleDownAfter": 1.5}},
        "backoff": {"initial": BACKOFF_MS / 1000, "maximum": 5},
    });
    env.oracle.workloads.scaled(ID, MAXIMUM);
    typed("PUT", "/services".into(), env).body(json!({"services": [definition]})).send(quorum, env);
}

fn typed(method: &str, path: String, env: &mut Environment) -> UserRequest {
    UserRequest { api: Api::Workloads, ..UserRequest::new(ID, method, path, env) }
        .with("force", &true)
}

/// Once the faults have ended, defines the service again if a restore has lost it. If `is_leaving`, removes it.
pub(super) fn tick(is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
    match service(&env.oracle, ID) {
        Some(known) if is_leaving && !known.is_removed => {
            typed("DELETE", format!("/services{ID}"), env).send(quorum, env);
        }
        None if env.oracle.workloads.restores > 0 && env.oracle.workloads.count(ID).0 > 0 => {
            deploy(2, quorum, env);
        }
        _ => {}
    }
}

/// Describes the service's processes, unless they are as many as its load needs.
pub(super) fn unfinished(oracle: &Oracle) -> Option<String> {
    let expected = service(oracle, ID).and_then(needed).unwrap_or(0) as usize;
    let (running, serving) = oracle.workloads.count(ID);
    ((running, serving) != (expected, expected))
        .then(|| format!("{ID} runs {running} for a load of {expected}, and {serving} serve"))
}
