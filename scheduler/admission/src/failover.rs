//! Rejects `failover` in a definition or a cluster that cannot honour it.

use platform_state::nodes::Role;
use scheduler_core::model::Spec;
use scheduler_core::placement::capable_agents;
use scheduler_core::template::Failover;
use scheduler_core::volumes::units::LABEL;
use scheduler_core::{State, View};

use crate::definition::ServiceDefinition;

/// The field that errors are reported at.
pub const FIELD: &str = "lifecycle/failover";
/// With fewer, the loss of a master's host leaves no leader to decide a failover.
const MASTERS_MIN: usize = 3;

/// Reports what in a definition contradicts the setting, with its field.
pub fn check(definition: &ServiceDefinition, error: &mut dyn FnMut(&str, &str)) {
    let Some(Failover { max_loss }) = definition.lifecycle.failover else { return };
    if max_loss.ms < Failover::LOSS_MIN_MS {
        let cause = "must be at least 2 minutes; to lose less, let the database replicate";
        error(&format!("{FIELD}/maxLoss"), cause);
    }
    if let Some(cause) = obstacle(definition) {
        error(FIELD, cause);
    }
}

fn obstacle(
    ServiceDefinition { per_agent, template, lifecycle, .. }: &ServiceDefinition,
) -> Option<&'static str> {
    let labels = template.containers.iter().map(|container| &container.labels);
    let mut labels = labels.chain(template.pod.as_ref().map(|pod| &pod.labels));
    Some(if *per_agent {
        "cannot be combined with one instance per agent"
    } else if lifecycle.step {
        "cannot be used by a service that runs to completion"
    } else if lifecycle.homes.is_some() || template.written_host_paths().next().is_some() {
        "cannot be used with a writable path of the host, which no other host has; use a named volume"
    } else if template.writes_docker_volume() {
        "cannot be used with a writable external volume, which no backup has"
    } else if template.volumes.is_empty() && template.written_volumes().next().is_none() {
        "requires a named or persistent volume that the service writes to"
    } else if labels.any(|own| own.get(LABEL).is_some_and(|value| value == "off")) {
        "requires backups, which the label mesolith.backup turns off"
    } else {
        return None;
    })
}

/// Returns why the cluster could not fail a service over.
pub(crate) fn cluster_obstacle(state: &State, view: View<'_>, spec: &Spec) -> Option<String> {
    let (nodes, policy) = (&state.platform.nodes, state.platform.backups.policy.as_ref());
    let masters = nodes.nodes().filter(|(_, node)| node.role == Role::Master).count();
    let agents = capable_agents(view, spec);
    Some(if policy.is_none_or(|policy| policy.is_paused) {
        "requires backups; an administrator turns them on with `mesolith backup enable`".into()
    } else if nodes.is_managed() && masters < MASTERS_MIN {
        format!(
            "requires {MASTERS_MIN} masters, so that a leader remains when a host is lost; the cluster has {masters}"
        )
    } else if agents < 2 {
        format!(
            "requires two upgraded agents that satisfy the service's constraints; the cluster has {agents}"
        )
    } else {
        return None;
    })
}
