//! A simulated user of the built-in scheduler, who changes services through Marathon's API.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::{Scale, Service};
use serde_json::json;
use statemachine::AgentId;

use super::Program;
use super::definition::document;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::Oracle;
use crate::plan::{Definition, Kind, ServiceChange};
use crate::sim_event::UserRequest;

/// The user, with the definitions that it last deployed.
#[derive(Debug, Default)]
pub struct Deployer {
    definitions: BTreeMap<String, Definition>,
    /// The services that have existed since the faults ended.
    present: BTreeSet<String>,
}

impl Deployer {
    /// Sends one change to the leader.
    pub fn change(
        &mut self,
        pick: u8,
        change: ServiceChange,
        quorum: &Quorum,
        env: &mut Environment,
    ) {
        let id = format!("/service/s{pick}");
        if let ServiceChange::Deploy(definition) = change {
            self.definitions.insert(id.clone(), definition);
        }
        if let Some(request) = self.request(&id, change, env) {
            request.send(quorum, env);
        }
    }

    fn request(
        &self,
        id: &str,
        change: ServiceChange,
        env: &mut Environment,
    ) -> Option<UserRequest> {
        let kind = self.definitions.get(id)?.kind;
        let path = format!("/{}{id}", if kind == Kind::Pod { "pods" } else { "apps" });
        let rollout = service(&env.oracle, id).and_then(|it| it.rollout);
        let forced = |method, path, env: &mut _| {
            UserRequest::new(id, method, path, env).with("force", &true)
        };
        Some(match change {
            ServiceChange::Deploy(definition) => {
                let (workload, release) = (id.to_owned(), definition.release);
                let program = Program { workload, written_at: env.now, release, request: None };
                let agents = if kind == Kind::PerAgent { env.agents } else { 0 };
                env.oracle.workloads.scaled(id, definition.instances.max(agents));
                forced("PUT", path, env).body(document(definition, &program))
            }
            ServiceChange::Scale { instances } => {
                env.oracle.workloads.scaled(id, instances);
                forced("PATCH", path, env).body(json!({"instances": instances}))
            }
            ServiceChange::Restart => {
                env.oracle.workloads.restarted(id);
                forced("POST", format!("/mesolith/services{id}/restart"), env)
            }
            ServiceChange::KillTasks { wipe } => {
                forced("DELETE", format!("{path}/tasks"), env).with("wipe", &wipe).destroying(wipe)
            }
            ServiceChange::Remove => forced("DELETE", path, env).destroying(true),
            ServiceChange::Promote => {
                let path = format!("/mesolith/deployments/{}/promote", rollout?.deployment);
                UserRequest::new(id, "POST", path, env)
            }
            ServiceChange::RollBack => {
                let id_of_deployment = rollout?.deployment;
                let deployment = env.oracle.services.state().deployments.get(&id_of_deployment)?;
                // Rolling back the creation of a service deletes it.
                let deletes = deployment.actions().any(|it| it.previous.is_none());
                UserRequest::new(id, "DELETE", format!("/deployments/{id_of_deployment}"), env)
                    .destroying(deletes)
            }
        })
    }

    /// Does what only a user can, once the faults have ended: promotes canaries, and defines the services again that a
    /// restore has lost. If `is_leaving`, it removes all services instead.
    pub fn tick(&mut self, is_leaving: bool, quorum: &Quorum, env: &mut Environment) {
        for (id, definition) in self.definitions.clone() {
            let existing = service(&env.oracle, &id);
            let change = match existing {
                None if self.is_lost(&id, &env.oracle) => ServiceChange::Deploy(definition),
                Some(it) if !it.is_removed => {
                    self.present.insert(id.clone());
                    let has_canaries = it.current.spec.update.canaries > 0;
                    // Instances with data that are newer than the backup run until their service changes.
                    let is_stale = definition.kind == Kind::Stateful
                        && env.oracle.services.state().restored_at > Some(it.current.at);
                    match it.active_rollout() {
                        _ if is_leaving => ServiceChange::Remove,
                        _ if is_stale => ServiceChange::Restart,
                        Some(it) if has_canaries && !it.is_promoted => ServiceChange::Promote,
                        _ => continue,
                    }
                }
                _ => continue,
            };
            if let Some(request) = self.request(&id, change, env) {
                request.send(quorum, env);
            }
        }
    }

    /// Returns whether one of its definitions uses the shared secret.
    pub fn needs_secret(&self) -> bool {
        self.definitions.values().any(|it| it.has_secret)
    }

    fn is_lost(&self, id: &str, oracle: &Oracle) -> bool {
        oracle.workloads.restores > 0 && !self.present.contains(id)
    }

    /// Describes a service whose containers do not yet match its definition.
    pub fn unfinished(&self, oracle: &Oracle) -> Option<String> {
        let cluster = oracle.state();
        let active = |agent: &AgentId| cluster.agents.get(agent).is_some_and(|it| it.is_active());
        let agents = cluster.agents.keys().filter(|it| active(it)).count();
        self.definitions.iter().find_map(|(id, definition)| {
            let (running, healthy) = oracle.workloads.count(id);
            let Some(service) = service(oracle, id) else {
                let is_lost = self.is_lost(id, oracle);
                return (is_lost || running > 0).then(|| format!("{id} has no definition"));
            };
            let desired = match service.current.scale {
                Scale::Count(count) => count as usize,
                Scale::PerAgent => agents,
            };
            let is_satisfiable = definition.kind != Kind::Unique || desired <= agents;
            let is_deploying = service.rollout.is_some();
            let is_done = !is_deploying && (running, healthy) == (desired, desired);
            (service.is_removed || is_satisfiable && !is_done).then(|| {
                format!(
                    "{id} runs {running} of {desired}, {healthy} healthy; deploying: {is_deploying}"
                )
            })
        })
    }
}

pub(super) fn service<'a>(oracle: &'a Oracle, id: &str) -> Option<&'a Service> {
    let mut services = oracle.services.state().services.values();
    services.find(|it| it.id.as_str() == id).map(AsRef::as_ref)
}
