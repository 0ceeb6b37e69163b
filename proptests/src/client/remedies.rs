//! Applies the documented remedies for instances that wait for an operator, because their data would be at risk.

use scheduler_core::model::{Instance, Service};
use serde_json::json;

use super::Agent;
use super::compose_file::GROUP;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::sim_event::UserRequest;

/// Wipes the instances whose persistent volumes no host has intact, and those that can no longer write to an external
/// volume although the masters cannot know that.
pub fn release_held_instances(hosts: &[Agent], quorum: &Quorum, env: &mut Environment) {
    for service in env.oracle.services.state().services.clone().values() {
        for instance in service.instances.values() {
            let is_partly_restored = env.oracle.services.is_partly_restored(instance.place());
            if is_partly_restored {
                env.oracle.workloads.data.write_off_instance(&instance.id.to_string());
            }
            if is_partly_restored
                || is_lost(instance, hosts, env)
                || is_fenced(service, instance, env)
            {
                let id = service.id.as_str();
                env.oracle.workloads.data.write_off_missing(id);
                let request = if service.is_removed {
                    UserRequest::new(id, "POST", format!("/mesolith/services{id}/wipe"), env)
                        .body(json!({"instance": instance.id.to_string()}))
                } else {
                    let path =
                        format!("/apps{id}/tasks/{}{}", service.id.task_prefix(), instance.id);
                    UserRequest::new(id, "DELETE", path, env).with("wipe", &true)
                };
                request.send(quorum, env);
            }
        }
    }
}

/// Confirms a restore once the masters list every host as connected.
pub fn confirm_restore(hosts: &[Agent], quorum: &Quorum, env: &mut Environment) {
    let is_listed = |host: &Agent| {
        host.session().is_some()
            && env.oracle.state().agents.values().any(|agent| agent.session() == host.session())
    };
    if env.oracle.services.state().is_restore_unconfirmed && hosts.iter().all(is_listed) {
        UserRequest::new("/", "POST", "/mesolith/confirm-restore".into(), env).send(quorum, env);
    }
}

/// Destroys the volumes that a restore has left without an instance, and that the removal of their service has kept.
pub fn wipe_retained(quorum: &Quorum, env: &mut Environment) {
    let scheduler = env.oracle.services.state().clone();
    for retained in scheduler.retained.values().filter(|it| !it.is_discarded) {
        let id = retained.service.as_str();
        if id == GROUP {
            continue;
        }
        let request = UserRequest::new(id, "POST", format!("/mesolith/services{id}/wipe"), env);
        request.body(json!({})).destroying(true).send(quorum, env);
    }
}

fn is_lost(instance: &Instance, hosts: &[Agent], env: &Environment) -> bool {
    let Some(labels) = &instance.reservation else { return false };
    let agents = env.oracle.state().agents.values();
    let mut reservations =
        agents.flat_map(|it| it.total.iter()).filter_map(|it| it.dynamic_reservation());
    !reservations.any(|it| it.labels == *labels)
        && !hosts.iter().any(|it| it.has_reservation(labels))
}

fn is_fenced(service: &Service, instance: &Instance, env: &Environment) -> bool {
    service.current.spec.is_exclusive
        && !env.oracle.state().agents.contains_key(&instance.agent)
        && env.oracle.workloads.count(service.id.as_str()).0 == 0
}
