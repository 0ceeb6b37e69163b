//! The permanent removal of a host, and the data that would be lost with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::AgentId;
use statemachine::agent::Agent;

use crate::model::eviction::Workload;
use crate::model::id::Path;
use crate::model::job::JobName;
use crate::template::is_default;

/// Marks an agent gone, or locks a node out and marks its agents gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    pub host: RetiredHost,
    /// Whether it may kill tasks, and give up everything on a host that is out of contact.
    pub force: bool,
    pub discarded: Discarded,
    /// The number of times that it has requested the inspection of the host's containers.
    pub inspections: u32,
    pub stage: RetirementStage,
}

/// What a [`Retirement`] removes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetiredHost {
    Agent(AgentId),
    Node(Arc<str>),
}

/// How far a [`Retirement`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetirementStage {
    /// The host's pushed images are copied, and its containers are inspected.
    Preparing,
    /// The node's master leaves the quorum, and the next CA is created.
    LeavingQuorum,
}

/// Data that exists only on one host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HostData {
    Volume(Arc<str>),
    /// A kept copy of a volume.
    Copy {
        id: Arc<str>,
        volume: Arc<str>,
    },
    /// The sandboxes of a job's retained and running tasks.
    Results(JobName),
    /// What the containers of a service have written outside volumes.
    Files(Path),
}

/// The names with which a request gives up data. The name of a group covers everything in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discarded(pub BTreeSet<Arc<str>>);

/// What an agent stores that only its reports show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// The kept copies whose data no volume has: the name of the volume, by the id of the copy.
    #[serde(skip_serializing_if = "is_default")]
    pub copies: BTreeMap<Arc<str>, Arc<str>>,
    /// The state of its pushed images, after the number of the operation that removes it.
    #[serde(skip_serializing_if = "is_default")]
    pub images: Option<(u64, ImageCopies)>,
}

/// Whether the agents that stay have the pushed images of one that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageCopies {
    Complete,
    /// This many layers have yet to be copied.
    Copying(usize),
    /// No other agent can take them.
    NoSuccessor,
    /// The agent is out of contact, and may have a layer that the others lack.
    Unreachable,
}

impl Retirement {
    /// Returns a retirement in its first stage.
    pub fn new(host: RetiredHost, force: bool, discarded: Discarded) -> Self {
        Self { host, force, discarded, inspections: 0, stage: RetirementStage::Preparing }
    }

    /// Returns whether it waits for the copies of pushed images.
    pub fn keeps_images(&self) -> bool {
        !self.force || matches!(self.host, RetiredHost::Agent(_))
    }
}

impl RetiredHost {
    pub fn includes(&self, agent: &Agent) -> bool {
        match self {
            Self::Agent(id) => *id == agent.id,
            Self::Node(name) => *name == agent.description.hostname,
        }
    }
}

impl HostData {
    /// Returns the shortest argument of `--discard` that covers nothing else.
    pub fn name(&self) -> &str {
        match self {
            Self::Volume(name) | Self::Copy { id: name, .. } | Self::Results(name) => name,
            Self::Files(service) => service.as_str(),
        }
    }

    /// Returns the service or job that has written it, unless it is in a volume.
    pub fn workload(&self) -> Option<Workload> {
        match self {
            Self::Results(job) => Some(Workload::Job(job.clone())),
            Self::Files(service) => Some(Workload::Service(service.clone())),
            Self::Volume(_) | Self::Copy { .. } => None,
        }
    }

    /// Returns the volume that it is, or is a copy of.
    pub fn volume(&self) -> Option<&str> {
        match self {
            Self::Volume(volume) | Self::Copy { volume, .. } => Some(volume),
            Self::Results(_) | Self::Files(_) => None,
        }
    }
}

impl Discarded {
    /// Returns the names that cover all data.
    pub fn everything() -> Self {
        Self(BTreeSet::from(["/".into()]))
    }

    pub fn covers(&self, data: &HostData) -> bool {
        let place = match data {
            HostData::Volume(volume) | HostData::Copy { volume, .. } => volume.to_string(),
            HostData::Results(job) => job.replace('.', "/"),
            HostData::Files(service) => service.to_string(),
        };
        self.0.iter().any(|name| {
            let group = name.trim_matches('/');
            let rest = place.trim_start_matches('/').strip_prefix(group);
            &**name == "/"
                || **name == *data.name()
                || !group.is_empty()
                    && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '#']))
        })
    }
}

impl fmt::Display for HostData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(volume) => write!(f, "volume {volume}"),
            Self::Copy { id, volume } => write!(f, "the kept copy {id} of {volume}"),
            Self::Results(job) => write!(f, "the results of job {job}"),
            Self::Files(service) => write!(f, "the files that {service} has outside its volumes"),
        }
    }
}
