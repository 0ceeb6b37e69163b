//! Rejects `failover` in a definition or a cluster that cannot honour it.

use scheduler_core::model::Spec;
use scheduler_core::placement::capable_agents;
use scheduler_core::template::Failover;
use scheduler_core::volumes::failover::missing_masters;
use scheduler_core::volumes::units::LABEL;
use scheduler_core::{State, View};

use crate::definition::ServiceDefinition;

/// The field that errors are reported at.
pub const FIELD: &str = "lifecycle/failover";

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
    let (policy, agents) = (state.platform.backups.policy.as_ref(), capable_agents(view, spec));
    // No agent can run it then, and the check of its secrets names the missing one.
    let lacks_secret = spec.template.secrets().any(|name| !spec.secrets.contains_key(name))
        && !state.platform.secrets.resolvers.iter().any(|id| view.cluster.agents.contains_key(id));
    Some(if policy.is_none_or(|policy| policy.is_paused) {
        "requires backups; an administrator turns them on with `mesolith backup enable`".into()
    } else if let Some(cause) = missing_masters(state) {
        cause
    } else if agents < 2 && !lacks_secret {
        format!(
            "requires two upgraded agents that satisfy the service's constraints; the cluster has {agents}"
        )
    } else {
        return None;
    })
}
