//! Operations: the changes that take several stages, which the leader carries out and judges.

mod effect;
mod removal;
mod restore;
mod retirement;
mod transition;
mod work;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use statemachine::agent::Agent;
use statemachine::{AgentId, Principal, Time};

pub use self::effect::{Effect, Plan};
pub use self::removal::{Absence, Deletions, Keeping, NamedVolume, Removal};
pub use self::restore::{CopyStage, ProjectCopy, Restore, RestoreStage};
pub use self::retirement::{
    Discarded, HostData, ImageCopies, Inventory, RetiredHost, Retirement, RetirementStage,
};
pub use self::transition::{Fallback, Transition, Value};
pub use self::work::{Backup, Drain, DrainOptions, DrainStage, Work};
use super::id::Path;
use super::timeline::Timeline;

/// The number of ended operations that are retained.
pub const ENDED_OPERATIONS_MAX: usize = 500;

/// One change that the leader carries out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub number: u64,
    pub at: Time,
    pub author: Option<Principal>,
    /// The reason that its author gave.
    pub reason: Option<Arc<str>>,
    pub target: Target,
    pub plan: Arc<Plan>,
    pub work: Work,
    /// When it reached its current stage, or ended.
    pub since: Time,
    /// The journal's timeline at its start.
    #[serde(rename = "restored_at")]
    pub timeline: Timeline,
    pub verdict: Option<Verdict>,
}

/// What an operation changes. That decides which principals may view and cancel it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    Cluster,
    Agent {
        id: AgentId,
        hostname: Arc<str>,
    },
    /// A service, a project or another group.
    Path(Path),
    /// A node of a managed cluster, by its name.
    Node(Arc<str>),
}

/// How an operation has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Succeeded,
    Failed(Arc<str>),
    Cancelled(Arc<str>),
    /// The operation with this number has replaced it.
    Superseded(u64),
}

/// Names an operation as `NUMBER`, or a release as `PROJECT@NUMBER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Id {
    Number(u64),
    Release(Path, u64),
}

/// The request for an operation.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The work in its first stage.
    pub work: Work,
    /// The [digest](Plan::digest) of the plan that the client has confirmed.
    pub digest: Option<Arc<str>>,
}

/// The running and the retained operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operations {
    pub running: OrdMap<u64, Arc<Operation>>,
    /// In the order in which they have ended.
    pub ended: Vector<Arc<Operation>>,
    /// The number of the latest operation.
    pub latest: u64,
}

impl Operation {
    pub fn ended_at(&self) -> Option<Time> {
        self.verdict.as_ref().map(|_| self.since)
    }
}

impl Operations {
    /// Returns whether no operation was ever started.
    pub fn is_empty(&self) -> bool {
        self.latest == 0
    }

    /// Finds a running or retained operation.
    pub fn get(&self, number: u64) -> Option<&Arc<Operation>> {
        self.running.get(&number).or_else(|| self.ended.iter().rev().find(|it| it.number == number))
    }

    /// Returns the running drain of an agent.
    pub fn drain_of(&self, agent: AgentId) -> Option<(&Operation, &Drain)> {
        self.running.values().find_map(|operation| match &operation.work {
            Work::Drain(drain) if drain.agent == agent => Some((&**operation, drain)),
            _ => None,
        })
    }

    /// Iterates over the running retirements.
    pub fn retirements(&self) -> impl Iterator<Item = (&Operation, &Retirement)> {
        self.running.values().filter_map(|operation| match &operation.work {
            Work::Retirement(retirement) => Some((&**operation, retirement)),
            _ => None,
        })
    }

    /// Returns the number of the operation that removes an agent once other agents have its pushed images.
    pub fn remover_of(&self, agent: &Agent) -> Option<u64> {
        let mut retirements = self.retirements();
        let retirement =
            retirements.find(|(_, own)| own.host.includes(agent) && own.keeps_images());
        let drain = self.drain_of(agent.id).filter(|(_, drain)| drain.options.mark_gone);
        retirement.map(|(own, _)| own.number).or(drain.map(|(own, _)| own.number))
    }

    /// Returns whether an operation takes the results of inspections from an agent.
    pub(crate) fn inspects(&self, agent: &Agent) -> bool {
        self.drain_of(agent.id).is_some_and(|(_, drain)| drain.inspections > 0)
            || self.retirements().any(|(_, own)| own.host.includes(agent) && own.inspections > 0)
    }
}

impl Verdict {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed(_) => "failed",
            Self::Cancelled(_) => "cancelled",
            Self::Superseded(_) => "superseded",
        }
    }

    /// Describes why the operation has not succeeded.
    pub fn cause(&self) -> Option<String> {
        match self {
            Self::Succeeded => None,
            Self::Failed(cause) | Self::Cancelled(cause) => Some(cause.to_string()),
            Self::Superseded(number) => Some(format!("operation {number} has replaced it")),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cluster => "cluster",
            Self::Agent { hostname, .. } | Self::Node(hostname) => hostname,
            Self::Path(path) => path.as_str(),
        })
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Release(project, number) => {
                write!(f, "{}@{number}", project.as_str().trim_start_matches('/'))
            }
        }
    }
}

impl FromStr for Id {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Ok(match text.rsplit_once('@') {
            Some((project, number)) => {
                Self::Release(project.parse().map_err(drop)?, number.parse().map_err(drop)?)
            }
            None => Self::Number(text.parse().map_err(drop)?),
        })
    }
}
