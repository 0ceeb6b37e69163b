//! A simulated user who releases good, crashing and hanging versions of servers without health checks.

use scheduler_api::Api;
use scheduler_core::model::Service;
use serde_json::json;

use super::Program;
use super::deployer::service;
use super::site_file::{SERVERS, WRITER, definition, instances, program};
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::Oracle;
use crate::plan::Release;
use crate::sim_event::UserRequest;

/// The time after which the user repeats a request that has had no effect.
const RESEND_MS: u64 = 5_000;

/// The user.
#[derive(Debug, Default)]
pub struct Site {
    repaired_at: u64,
}

/// Deploys a new version of a server. An unhealthy one never opens its port.
pub fn deploy(pick: u8, release: Release, quorum: &Quorum, env: &mut Environment) {
    let id = SERVERS[usize::from(pick) % SERVERS.len()];
    env.oracle.workloads.scaled(id, instances(id));
    typed(id, "PUT", "/services".into(), env)
        .body(json!({"services": [definition(id, release, env.now)]}))
        .send(quorum, env);
}

fn typed(id: &str, method: &str, path: String, env: &mut Environment) -> UserRequest {
    UserRequest { api: Api::Workloads, ..UserRequest::new(id, method, path, env) }
        .with("force", &true)
}

/// Returns the good version that a server must end up with by itself, if there is one.
fn destination(service: &Service) -> Option<Program> {
    let stable = service.stable_version()?;
    let returns = service.id.as_str() != WRITER || stable.at == service.current.at;
    let is_known = service.instances.values().all(|instance| !instance.is_adopted);
    program(stable).filter(|program| program.release == Release::Good && returns && is_known)
}

impl Site {
    /// Once the faults have ended, repairs the servers that cannot recover by themselves. If `is_leaving`, removes all.
    pub fn tick(&mut self, is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
        if env.now < self.repaired_at + RESEND_MS {
            return;
        }
        self.repaired_at = env.now;
        for (pick, id) in (0..).zip(SERVERS) {
            let known = service(&env.oracle, id);
            let is_lost = env.oracle.workloads.restores > 0 && env.oracle.workloads.count(id).0 > 0;
            let is_broken = known
                .map_or(is_lost, |known| known.rollout.is_none() && destination(known).is_none());
            if is_leaving && known.is_some_and(|known| !known.is_removed) {
                typed(id, "DELETE", format!("/services{id}"), env).send(quorum, env);
            } else if is_broken && !is_leaving {
                deploy(pick, Release::Good, quorum, env);
            }
        }
    }
}

/// Describes a server whose processes are not exactly those of its last good release.
pub fn unfinished(oracle: &Oracle) -> Option<String> {
    SERVERS.into_iter().find_map(|id| {
        let running: Vec<_> =
            oracle.workloads.programs().filter(|program| program.workload == id).cloned().collect();
        let expected = match service(oracle, id) {
            Some(known) => destination(known)
                .filter(|_| known.rollout.is_none())
                .map(|good| vec![good; instances(id).into()]),
            None => Some(Vec::new()),
        };
        (expected.as_ref() != Some(&running))
            .then(|| format!("{id} runs {running:?} for {expected:?}"))
    })
}
