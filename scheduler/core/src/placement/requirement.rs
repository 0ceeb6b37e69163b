//! What a workload needs that an agent may lack.

use std::fmt;

use statemachine::agent::Agent;
use task_preparation::Permission;

use super::permissions;
use super::spread::is_eligible;
use crate::host::View;
use crate::model::{Feature, Spec};
use crate::template::{Container, Runtime};

/// Something that only some agents have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A feature that depends on a Mesos agent's flags.
    Feature(Feature),
    /// Checks that the one health check and the one general check of Mesos cannot stand in for.
    Checks,
    /// Hooks and joined networks, which only the typed launch message can express.
    Hooks,
    /// The idle CPU priority of a preemptible job.
    IdlePriority,
    /// The enforcement of a lease.
    Lease,
    /// The confinement of a namespace's containers, which a Mesos agent would ignore.
    Confinement,
    /// Secrets and files with an owner.
    Owners,
    /// The renewal of an identity's token, and its path to the masters.
    Identity,
    /// Something that a Mesolith agent can deny.
    Permission(Permission),
}

impl Requirement {
    /// Lists the requirements of a definition.
    pub fn of(spec: &Spec) -> Vec<Self> {
        let any = |test: fn(&Container) -> bool| spec.template.containers.iter().any(test);
        let all = [
            (
                Self::Feature(Feature::DockerContainerizer),
                any(|it| runtime(it) == Some(Runtime::Docker)),
            ),
            (
                Self::Feature(Feature::MesosContainerizer),
                any(|it| runtime(it) != Some(Runtime::Docker)),
            ),
            (Self::Feature(Feature::Images), any(|it| runtime(it) == Some(Runtime::Mesos))),
            (Self::Checks, any(has_own_checks)),
            (Self::Hooks, spec.template.has_hooks_or_joins()),
            (Self::Lease, spec.lifecycle.failover.is_some()),
            (Self::Confinement, spec.is_confined),
            (Self::Identity, spec.template.has_identity()),
            (Self::Owners, any(|it| it.mounts.iter().any(|mount| mount.owner.is_some()))),
        ];
        let features = all.into_iter().filter_map(|(it, is_needed)| is_needed.then_some(it));
        features.chain(permissions::needed(spec).into_iter().map(Self::Permission)).collect()
    }

    pub(crate) fn is_met(self, agent: &Agent) -> bool {
        if let Self::Permission(permission) = self {
            return permissions::policy(agent).allows(permission);
        }
        if matches!(self, Self::IdlePriority | Self::Lease) {
            return permissions::policy(agent).extends_mesos();
        }
        let description = &agent.description;
        if self == Self::Hooks {
            return permissions::policy(agent).reads_launch_message();
        }
        if matches!(self, Self::Owners | Self::Identity) {
            return permissions::policy(agent).sets_owners();
        }
        !description.is_apache_mesos()
            || matches!(self, Self::Feature(it) if !description.capabilities.has(it.absence_bit()))
    }
}

/// Counts the agents that satisfy the constraints and the requirements of a definition.
pub fn capable_agents(view: View<'_>, spec: &Spec) -> usize {
    let requirements = Requirement::of(spec);
    let capable = view.cluster.agents.values().filter(|agent| {
        is_eligible(view, &spec.needs.constraints, agent)
            && requirements.iter().all(|requirement| requirement.is_met(agent))
    });
    capable.count()
}

fn runtime(container: &Container) -> Option<Runtime> {
    container.image.as_ref().map(|it| it.runtime)
}

fn has_own_checks(container: &Container) -> bool {
    let (health, readiness) = (&container.health_checks, &container.readiness_checks);
    health.len() > 1
        || readiness.len() > 1
        || health.iter().any(|it| it.ignores_informational || it.start_interval.is_some())
        || health.iter().any(|it| it.retries.is_some_and(|count| count > 0))
        || health.iter().any(crate::template::HealthCheck::names_host)
        || readiness.iter().any(|it| it.tls)
}

/// Describes an agent that does not meet it.
impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Feature(feature) => {
                let (flag, value) = feature.flag();
                write!(f, "running Apache Mesos without '{value}' in --{flag}")
            }
            Self::Checks => f.write_str(
                "running Apache Mesos without support for these health or readiness checks",
            ),
            Self::Hooks => f.write_str("running Apache Mesos without hooks and joined networks"),
            Self::IdlePriority => f.write_str("running Apache Mesos without preemptible jobs"),
            Self::Lease => f.write_str("running Apache Mesos without failover"),
            Self::Confinement => f.write_str("running Apache Mesos without confinement"),
            Self::Identity => f.write_str("running a version without identities"),
            Self::Owners => f.write_str("running a version without owners of secrets and files"),
            Self::Permission(permission) => f.write_str(&permissions::denial(*permission)),
        }
    }
}
