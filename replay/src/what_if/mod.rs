//! Simulates a recorded period with different weights, quotas, allocator flags or agents.
//!
//! `record` extracts the demand from the journal, `simulate` serves it with the real allocator, and
//! `measure` summarizes both the recorded and the simulated outcome.

mod client;
mod known;
mod measure;
mod outside;
mod record;
mod show;
mod simulate;
#[cfg(test)]
mod tests;

mod wishes;

use history::journal::{Journal, JournalError};
use history::moment::{self, Moment};
use history::past::{Past, PastError};
use history::suggest::Unknown;
use serde::Serialize;
use statemachine::allocator::Allocate;
use statemachine::quota::{Amounts, Quota};
use statemachine::resources::Quantities;
use statemachine::{
    AgentId, Command, FrameworkId, Rejection, Role, Settings, State, TaskKey, Time,
};

pub use self::measure::{Measures, RoleShare, Use, Waits};

/// What is to be other than it was, from the first moment on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    /// Roles and what they weigh, where 1 is usual.
    pub weights: Vec<(String, f64)>,
    /// Roles and what they are guaranteed, if that is nothing, too.
    pub guarantees: Vec<(String, Amounts)>,
    /// Roles and what they may have at most; nothing named is no limit.
    pub limits: Vec<(String, Amounts)>,
    /// Agents that are not there, by their ids.
    pub without_agents: Vec<String>,
    /// Agents that are there as well, each with what it has.
    pub more_agents: Vec<Amounts>,
}

/// What happened, and what would have.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Forecast {
    /// First and last entry.
    pub entries: (u64, u64),
    /// When it begins.
    pub from: String,
    /// When it ends.
    pub to: String,
    /// As the journal has it.
    pub happened: Measures,
    /// As it would have been.
    pub would_have: Measures,
}

/// Why there is no forecast.
#[derive(Debug, thiserror::Error)]
pub enum WhatIfError {
    /// The journal cannot be read, or has nothing of that time.
    #[error(transparent)]
    Past(#[from] PastError),
    /// There is no such agent or role.
    #[error(transparent)]
    Unknown(#[from] Unknown),
    /// No time passes between the two moments.
    #[error("no events between {0} and {1}")]
    Nothing(String, String),
    /// The quotas or weights cannot be.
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

/// What all agents had together, from when on.
type Totals = Vec<(Time, Quantities)>;

/// Tasks that were wanted together, on one agent, and what became of them.
#[derive(Clone, Debug)]
struct Run {
    framework: FrameworkId,
    role: Role,
    /// What they use, as far as it is plain: neither volumes nor what may be taken back.
    needs: Amounts,
    sum: Quantities,
    wanted: Time,
    /// From when till when they held that; no end if they went on. While their agent is unreachable they hold nothing.
    held: Vec<(Time, Option<Time>)>,
    /// Where it really ran.
    agent: AgentId,
    /// Set for a task that was launched before the first moment.
    known: Option<TaskKey>,
}

impl Run {
    fn started(&self) -> Option<Time> {
        self.held.first().map(|(from, _)| *from)
    }

    /// When they held nothing any more; none if they went on.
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

/// Runs what was wanted between two moments again. `settings` are the leader's flags, which are in no journal.
///
/// # Errors
/// When the moments are outside of the history or no time passes between them, or a change cannot be.
pub fn what_if(
    journal: &Journal,
    period: (Moment, Moment),
    changes: &Changes,
    settings: Settings,
) -> Result<Forecast, WhatIfError> {
    what_if_with_policy(journal, period, changes, settings, &mut |_, _| {
        Ok(Allocate::default().into())
    })
}

/// Like [`what_if`], with another allocator. Fails if that allocator does: a fallback would distort the result.
pub fn what_if_with_policy(
    journal: &Journal,
    (from, to): (Moment, Moment),
    changes: &Changes,
    settings: Settings,
    policy: Policy<'_>,
) -> Result<Forecast, WhatIfError> {
    let (start, record) = record::read(journal, start(journal, from)?, to)?;
    let gone = known::agents(&start, &record, &changes.without_agents)?;
    known::check_roles(&start, &record, changes)?;
    if record.to <= record.from {
        return Err(WhatIfError::Nothing(from.to_string(), to.to_string()));
    }
    let happened = measure::measure(&record.runs, &record.totals, (record.from, record.to));
    let (runs, totals) =
        simulate::simulate(start.state, &record, changes, &gone, settings, policy)?;
    Ok(Forecast {
        entries: (start.index + 1, record.last),
        from: moment::text(record.from),
        to: moment::text(record.to),
        happened,
        would_have: measure::measure(&runs, &totals, (record.from, record.to)),
    })
}

/// The state after an entry, or the one that a time begins with.
fn start(journal: &Journal, from: Moment) -> Result<Past, PastError> {
    journal.reached(from)?;
    let moment = match from {
        Moment::Time(time) if journal.begins_after(time)? => return Err(journal.outside(from)),
        Moment::Time(time) => {
            let before = journal.first_since(time)?.saturating_sub(1);
            Moment::Index(before.max(journal.extent()?.first))
        }
        other => other,
    };
    let mut past = journal.past(moment)?;
    let next = journal.batches_left(past.index + 1..=u64::MAX).next().transpose()?;
    let now = &mut past.state.cluster.now;
    match (from, next) {
        // before the first decision there is no time
        (_, Some((_, next))) if *now == Time(0) => *now = next.at,
        (Moment::Time(time), _) => *now = time.max(*now),
        _ => {}
    }
    Ok(past)
}

impl Changes {
    /// Whole quotas of the roles that get another one, given what they have.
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
