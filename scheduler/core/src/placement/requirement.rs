//! What a workload needs that an Apache Mesos agent may lack.

use std::fmt;

use statemachine::agent::Agent;

use crate::model::Feature;
use crate::template::{Container, Runtime, Template};

/// Something that every Mesolith agent has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A feature that depends on a Mesos agent's flags.
    Feature(Feature),
    /// Checks that the one health check and the one general check of Mesos cannot stand in for.
    Checks,
}

impl Requirement {
    /// Lists the requirements of a template.
    pub fn of(template: &Template) -> Vec<Self> {
        let any = |test: fn(&Container) -> bool| template.containers.iter().any(test);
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
        ];
        all.into_iter().filter_map(|(it, is_needed)| is_needed.then_some(it)).collect()
    }

    pub(super) fn is_met(self, agent: &Agent) -> bool {
        let description = &agent.description;
        !description.is_apache_mesos()
            || matches!(self, Self::Feature(it) if !description.capabilities.has(it.absence_bit()))
    }
}

fn runtime(container: &Container) -> Option<Runtime> {
    container.image.as_ref().map(|it| it.runtime)
}

fn has_own_checks(container: &Container) -> bool {
    let (health, readiness) = (&container.health_checks, &container.readiness_checks);
    health.len() > 1
        || readiness.len() > 1
        || health.iter().any(|it| it.ignores_informational || it.start_interval.is_some())
        || readiness.iter().any(|it| it.tls)
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Feature(feature) => {
                let (flag, value) = feature.flag();
                write!(f, "'{value}' in --{flag}")
            }
            Self::Checks => f.write_str("support for these health or readiness checks"),
        }
    }
}
