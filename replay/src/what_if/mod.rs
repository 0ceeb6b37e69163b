//! Simulates a recorded period with different weights, quotas, allocator flags or agents.
//!
//! `record` extracts the demand from the journal, `simulate` serves it with the real allocator and scheduler, and
//! `measure` summarizes both the recorded and the simulated outcome.

mod builtin;
mod client;
mod external;
mod fleet;
mod measure;
mod outlook;
mod record;
mod show;
mod simulate;
#[cfg(test)]
mod tests;
mod totals;
mod validate;
mod workloads;

mod demand;

use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::past::{Past, PastError};
use history::suggest::Unknown;
use serde::Serialize;
use statemachine::quota::{Amounts, Quota};
use statemachine::resources::Quantities;
use statemachine::{
    AgentId, Command, FrameworkId, LeaderSettings, Rejection, Role, State, TaskKey, Time,
};

pub use self::measure::{Measures, RoleShare, Use, Waits};
pub use self::outlook::{Outlook, Scenario, WorkloadWaits};
use self::totals::Totals;

/// The changes to simulate, which apply from the start of the period.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    /// Role weights; the default is 1.
    pub weights: Vec<(String, f64)>,
    /// Quota guarantees by role. Empty amounts remove the guarantee.
    pub guarantees: Vec<(String, Amounts)>,
    /// Quota limits by role. Empty amounts remove the limit.
    pub limits: Vec<(String, Amounts)>,
    /// The ids of agents to remove.
    pub without_agents: Vec<String>,
    /// The resources of each agent to add.
    pub more_agents: Vec<Amounts>,
}

/// The recorded and the simulated outcome of a period.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Forecast {
    /// First and last entry.
    pub entries: (u64, u64),
    /// The start of the period.
    pub from: String,
    /// The end of the period.
    pub to: String,
    /// The recorded outcome.
    pub happened: Measures,
    /// The simulated outcome.
    pub would_have: Measures,
}

/// Why a simulation failed.
#[derive(Debug, thiserror::Error)]
pub enum WhatIfError {
    /// The journal cannot be read or does not cover the period.
    #[error(transparent)]
    Past(#[from] PastError),
    /// There is no such agent or role.
    #[error(transparent)]
    Unknown(#[from] Unknown),
    /// The period is empty.
    #[error("no events between {0} and {1}")]
    Nothing(String, String),
    /// The quotas or weights are invalid.
    #[error("cannot apply the weights and quotas: {0}")]
    Refused(Rejection),
    /// The allocation policy failed.
    #[error("{0}")]
    Policy(String),
}

impl From<JournalError> for WhatIfError {
    fn from(error: JournalError) -> Self {
        Self::Past(error.into())
    }
}

/// Returns the command for one allocation cycle, given the simulated state and time.
pub type Policy<'a> = &'a mut dyn FnMut(&State, Time) -> Result<Command, String>;

/// A task, or a task group, with its demand and its run times.
#[derive(Clone, Debug)]
struct Run {
    framework: FrameworkId,
    role: Role,
    /// The scalar resources, excluding volumes and revocable resources.
    needs: Amounts,
    sum: Quantities,
    wanted: Time,
    /// The intervals in which the resources were held; an open end means still running. Nothing is held while the agent
    /// is unreachable.
    held: Vec<(Time, Option<Time>)>,
    /// The agent on which it really ran.
    agent: AgentId,
    /// Set for a task launched before the period.
    known: Option<TaskKey>,
    /// The number of tasks that it stands for, if it was never launched.
    count: usize,
}

impl Run {
    fn started(&self) -> Option<Time> {
        self.held.first().map(|(from, _)| *from)
    }

    /// Returns when the resources were last released, or `None` if they are still held.
    fn ended(&self) -> Option<Time> {
        self.held.last().and_then(|(_, to)| *to)
    }

    fn hold(&mut self, at: Time) {
        if self.held.last().is_none_or(|(_, to)| to.is_some()) {
            self.held.push((at, None));
        }
    }

    fn release(&mut self, at: Time) {
        if let Some((_, to)) = self.held.last_mut() {
            to.get_or_insert(at);
        }
    }
}

/// Simulates the workload between two moments. `settings` are the leader's flags, which are not journaled.
///
/// # Errors
/// Fails if the period is empty or outside the history, or a change is invalid.
pub fn what_if(
    journal: &Journal,
    period: (Moment, Moment),
    changes: &Changes,
    settings: LeaderSettings,
) -> Result<Forecast, WhatIfError> {
    Ok(Scenario::new(changes.clone(), settings).simulate(journal, period, None)?.forecast)
}

/// Like [`what_if`], with another allocator. Fails if that allocator does: a fallback would distort the result.
pub fn what_if_with_policy(
    journal: &Journal,
    period: (Moment, Moment),
    changes: &Changes,
    settings: LeaderSettings,
    policy: Policy<'_>,
) -> Result<Forecast, WhatIfError> {
    Ok(Scenario::new(changes.clone(), settings).simulate(journal, period, Some(policy))?.forecast)
}

/// Returns the state after an entry, or the state at the start of a time.
fn start(journal: &Journal, from: Moment) -> Result<Past, PastError> {
    journal.reached(from)?;
    let moment = match from {
        Moment::Time(time) if journal.begins_after(time)? => return Err(journal.outside(from)),
        Moment::Time(time) => {
            let before = journal.first_since(time)?.saturating_sub(1);
            Moment::Index(before.max(journal.extent()?.first))
        }
        Moment::Index(_) | Moment::Now => from,
    };
    let mut past = journal.past(moment)?;
    let next = journal.batches_left(past.index + 1..=u64::MAX).next().transpose()?;
    let now = &mut past.state.cluster.now;
    match (from, next) {
        // The state has no time before the first batch.
        (_, Some((_, next))) if *now == Time(0) => *now = next.at,
        (Moment::Time(time), _) => *now = time.max(*now),
        _ => {}
    }
    Ok(past)
}

impl Changes {
    /// Merges the changed guarantees and limits into each role's current quota.
    fn quotas(&self, known: impl Fn(&Role) -> Quota) -> Vec<(Role, Quota)> {
        let mut quotas: Vec<(Role, Quota)> = Vec::new();
        let both = self.guarantees.iter().map(|it| (it, true));
        for ((role, amounts), guarantees) in both.chain(self.limits.iter().map(|it| (it, false))) {
            let role = Role::from(role.as_str());
            let at = quotas.iter().position(|(it, _)| *it == role).unwrap_or_else(|| {
                quotas.push((role.clone(), known(&role)));
                quotas.len() - 1
            });
            let quota = &mut quotas[at].1;
            *(if guarantees { &mut quota.guarantees } else { &mut quota.limits }) = amounts.clone();
        }
        quotas
    }
}
