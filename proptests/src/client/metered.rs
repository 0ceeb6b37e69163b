//! A simulated user of the workloads with measured memory and limited bandwidth.

use scheduler_api::Api;
use serde_json::json;

use super::deployer::service;
use super::metered_file::{self, INSTANCES, JOBS, SERVICE};
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::{Oracle, overuse};
use crate::sim_event::UserRequest;

fn typed(workload: &str, method: &str, path: String, env: &mut Environment) -> UserRequest {
    UserRequest { api: Api::Workloads, ..UserRequest::new(workload, method, path, env) }
}

/// Deploys a version of the service. `size` selects how much memory it uses.
pub(super) fn deploy(size: u8, quorum: &Quorum, env: &mut Environment) {
    env.oracle.workloads.scaled(SERVICE, INSTANCES);
    let body = json!({"services": [metered_file::service(size, env.now)]});
    typed(SERVICE, "PUT", "/services".into(), env)
        .with("force", &true)
        .body(body)
        .send(quorum, env);
}

/// Starts a run of one of the jobs.
pub(super) fn run(pick: u8, quorum: &Quorum, env: &mut Environment) {
    let name = JOBS[usize::from(pick) % JOBS.len()];
    typed(name, "POST", "/runs".into(), env)
        .body(json!({"job": metered_file::job(name, env.now)}))
        .send(quorum, env);
}

/// Once the faults have ended, defines the service again if a restore has lost it. If `is_leaving`, removes everything.
pub(super) fn tick(is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
    match service(&env.oracle, SERVICE) {
        Some(known) if is_leaving && !known.is_removed => {
            typed(SERVICE, "DELETE", format!("/services{SERVICE}"), env)
                .with("force", &true)
                .send(quorum, env);
        }
        None if env.oracle.workloads.restores > 0 && env.oracle.workloads.count(SERVICE).0 > 0 => {
            deploy(1, quorum, env);
        }
        _ => {}
    }
    for name in JOBS {
        if is_leaving
            && env.oracle.services.state().jobs.get(name).is_some_and(|job| !job.is_removed)
        {
            typed(name, "DELETE", format!("/jobs/{name}"), env).send(quorum, env);
        }
    }
}

/// Describes the service, unless all its instances serve and their use is in the journal.
pub(super) fn unfinished(oracle: &Oracle) -> Option<String> {
    let expected = service(oracle, SERVICE).map_or(0, |_| INSTANCES.into());
    let (running, serving) = oracle.workloads.count(SERVICE);
    if (running, serving) != (expected, expected) {
        return Some(format!("{SERVICE} runs {running} of {expected}, and {serving} serve"));
    }
    overuse::unrecorded(oracle.services.state())
}
