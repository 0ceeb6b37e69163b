//! The decision to preempt tasks for waiting work.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Reason, Role, TaskKey, Time};

use super::id::Path;
use super::job::JobName;

/// The number of evictions that are retained.
pub const EVICTIONS_MAX: usize = 1000;

/// `REASON_CONTAINER_PREEMPTED`.
pub const PREEMPTED: Reason = Reason(17);

/// A service or a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Workload {
    Service(Path),
    Job(JobName),
}

/// Tasks on one agent that are killed to make room for instances or attempts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    pub at: Time,
    pub agent: AgentId,
    pub claimant: Workload,
    pub role: Role,
    pub priority: i32,
    /// The number of instances that fit afterwards.
    pub instances: usize,
    pub victims: Vec<Victim>,
    /// The id of the framework whose guarantee the victim had borrowed. `claimant` is then the victim's own job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework: Option<Arc<str>>,
}

/// A preempted task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Victim {
    pub task: TaskKey,
    pub role: Role,
    pub priority: i32,
    /// `None` if its priority or a guarantee decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ground: Option<Ground>,
    /// The index that it ran last, if it may be a task slot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
}

impl Victim {
    /// Returns the id under which users know the evicted work.
    pub fn task_id(&self) -> String {
        let task = &self.task.task;
        self.index.map_or_else(|| task.to_string(), |index| task_slots::task_of_index(task, index))
    }
}

/// Why a task yields to work that does not have a higher priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ground {
    /// It ran on lent capacity.
    Borrowed,
    /// It belongs to a job, and a service replaces an instance.
    Replacement,
}

impl Eviction {
    /// Names the service, job or framework that gets the resources.
    pub fn beneficiary(&self) -> String {
        self.framework
            .as_ref()
            .map_or_else(|| self.claimant.to_string(), |id| format!("framework {id}"))
    }

    /// Says which work displaces a victim, and why that task was chosen.
    pub fn explain(&self, victim: &Victim) -> String {
        self.explain_as(victim, (&self.beneficiary(), &format!("role '{}'", self.role)))
    }

    /// Says the same without naming that work or its role.
    pub fn explain_anonymously(&self, victim: &Victim) -> String {
        self.explain_as(victim, ("other work", "that work's role"))
    }

    fn explain_as(&self, victim: &Victim, (claimant, role): (&str, &str)) -> String {
        if victim.ground == Some(Ground::Borrowed) {
            return format!(
                "Preempted by {claimant}, which needs the idle capacity that this task had borrowed"
            );
        }
        let priority = &self.priority;
        let ground = if victim.priority < *priority {
            format!("its priority {} is below {priority}", victim.priority)
        } else if victim.ground == Some(Ground::Replacement) {
            "its jobs yield to the replacement of a service's instance".to_owned()
        } else {
            format!("{role} is below its quota guarantee")
        };
        format!(
            "Preempted by {claimant}, which had no room: role '{}' is preemptible and {ground}. The lowest \
             priorities go first, then the largest and youngest tasks; {} on this agent had to go",
            victim.role,
            self.victims.len()
        )
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(id) => write!(f, "service {id}"),
            Self::Job(name) => write!(f, "job {name}"),
        }
    }
}
