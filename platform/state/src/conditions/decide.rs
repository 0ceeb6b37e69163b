//! Decides the commands about conditions. A repeated command records nothing.

use std::sync::Arc;

use statemachine::Time;

use super::event::Event;
use super::model::{Problem, State};
use crate::Rejection;

/// The maximum number of open conditions.
pub const OPEN_MAX: usize = 10_000;
/// A longer cause is truncated.
const CAUSE_CHARS_MAX: usize = 1000;
/// A problem recurs if it returns within this time after its end.
const RECURRENCE_MS: u64 = 3_600_000;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Opens a condition, or replaces the problem of the open one.
        RaiseCondition { problem: Problem, start: Time },
        /// Ends the condition with this [`Problem::key`].
        EndCondition { key: Arc<str>, end: Time },
    }
}

impl Problem {
    /// Returns the form that the journal stores.
    #[must_use]
    pub fn truncated(&self) -> Self {
        Self {
            cause: self.cause.chars().take(CAUSE_CHARS_MAX).collect::<String>().into(),
            ..self.clone()
        }
    }
}

pub(crate) fn decide(
    all: &impl AsRef<State>,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = all.as_ref();
    let event = match command {
        Command::RaiseCondition { problem, start } => {
            let problem = Arc::new(problem.truncated());
            match state.open.get(&problem.key()) {
                Some(known) => {
                    (known.problem != *problem).then_some(Event::ConditionChanged { problem })
                }
                None if state.open.len() >= OPEN_MAX => {
                    return Err(Rejection::Conflict(format!("{OPEN_MAX} conditions are open")));
                }
                None => Some(opened(state, problem, now.min(*start))),
            }
        }
        Command::EndCondition { key, end } => {
            state.open.get(key).map(|known| Event::ConditionEnded {
                problem: Arc::new(known.problem.clone()),
                start: known.start,
                end: now.min(*end).max(known.start),
            })
        }
    };
    Ok(Vec::from_iter(event))
}

fn opened(state: &State, problem: Arc<Problem>, start: Time) -> Event {
    let previous = state.ended.iter().rfind(|ended| {
        ended.problem.code == problem.code && ended.problem.object == problem.object
    });
    let recent =
        previous.filter(|ended| ended.end.is_some_and(|end| start < end.after_ms(RECURRENCE_MS)));
    Event::ConditionOpened {
        problem,
        start,
        recurrences: recent.map_or(0, |ended| ended.recurrences.saturating_add(1)),
    }
}
