//! The switch from Apache Mesos, and what it imported about the agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

/// The latest switch between the masters of Apache Mesos and these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// Whether the cluster was handed back to Mesos.
    pub is_handed_back: bool,
    /// When the cluster was taken over or handed back.
    pub at: Time,
    pub agents: ImportedAgents,
}

/// What the Mesos cluster knew about its agents, by wire id. The agents register only after the switch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedAgents {
    /// The marks that wait for their agent.
    pub marks: OrdMap<Arc<str>, Mark>,
    /// The features that an agent's flags did not enable.
    pub missing: OrdMap<Arc<str>, Vec<Feature>>,
}

/// An operator's decision about an agent, from the registry of Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mark {
    Gone,
    Deactivated,
    /// The agent is draining or drained.
    Drained {
        max_grace_ns: Option<u64>,
        mark_gone: bool,
    },
}

/// A feature that an Apache Mesos agent has only with certain flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Feature {
    DockerContainerizer,
    MesosContainerizer,
    /// Images in the Mesos containerizer.
    Images,
}

impl Feature {
    pub const ALL: [Self; 3] = [Self::DockerContainerizer, Self::MesosContainerizer, Self::Images];

    /// Returns the bit of an agent's capabilities that records the absence of this feature. Mesos assigns low numbers.
    pub fn absence_bit(self) -> i32 {
        match self {
            Self::DockerContainerizer => 61,
            Self::MesosContainerizer => 62,
            Self::Images => 63,
        }
    }

    /// Returns the features that an agent with these flags, as `/flags` reports them, does not have.
    pub fn missing(flags: &BTreeMap<String, String>) -> Vec<Self> {
        let is_missing = |feature: &Self| {
            let (name, value) = feature.flag();
            let mut listed = flags.get(name).into_iter().flat_map(|it| it.split(','));
            !listed.any(|it| it.trim().eq_ignore_ascii_case(value))
        };
        let is_agent = flags.contains_key("containerizers");
        Self::ALL.into_iter().filter(|it| is_agent && is_missing(it)).collect()
    }

    /// Returns the agent flag that enables the feature, and the value that its list must contain.
    pub fn flag(self) -> (&'static str, &'static str) {
        match self {
            Self::DockerContainerizer => ("containerizers", "docker"),
            Self::MesosContainerizer => ("containerizers", "mesos"),
            Self::Images => ("image_providers", "docker"),
        }
    }
}
