//! Finds the periods in which agents were unhealthy or claimed.

use std::collections::BTreeMap;

use ::journal::Kind;
use scheduler_core::Event;
use statemachine::allocator::{Exclusion, Exclusions};
use statemachine::{AgentId, Time};

use crate::journal::{Journal, JournalError};

/// A time during which the allocator skipped an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    pub agent: AgentId,
    pub exclusion: Exclusion,
    /// `None` if it began before the range.
    pub from: Option<Time>,
    /// `None` if it outlasts the range.
    pub until: Option<Time>,
}

/// Returns the periods between the states after two entries, in the order in which they begin. It decodes only the
/// scheduler's part of most entries.
///
/// # Errors
/// Fails if the range has a gap, or the journal cannot be read.
pub fn periods(journal: &Journal, after: u64, last: u64) -> Result<Vec<Period>, JournalError> {
    let mut state = journal.scheduler_state(after)?;
    let (mut periods, mut open) = (Vec::new(), BTreeMap::new());
    update(&mut periods, &mut open, &state.exclusions(), None);
    for entry in journal.reader.entries(after + 1..=last) {
        let entry = entry?;
        if entry.kind != Kind::Normal {
            continue;
        }
        let failed = |source| JournalError::Batch { index: entry.index, source };
        let records = scheduler::stored::records(&entry.payload).map_err(failed)?;
        let events = records.iter().flat_map(|record| &record.events);
        let events: Vec<_> = events.filter(|it| changes_exclusions(it)).collect();
        if !events.is_empty() {
            let at = statemachine::Batch::decode(&entry.payload).map_err(failed)?.at;
            for event in events {
                scheduler_core::apply(&mut state, at, event);
            }
            update(&mut periods, &mut open, &state.exclusions(), Some(at));
        }
    }
    Ok(periods)
}

fn changes_exclusions(event: &Event) -> bool {
    matches!(
        event,
        Event::AgentHealthChanged { .. }
            | Event::TasksPreempted { .. }
            | Event::ClaimReleased { .. }
    )
}

/// Ends and begins periods so that the `open` ones, by their positions, match `current`.
fn update(
    periods: &mut Vec<Period>,
    open: &mut BTreeMap<AgentId, usize>,
    current: &Exclusions,
    at: Option<Time>,
) {
    open.retain(|agent, position| {
        let period = &mut periods[*position];
        let lasts = current.get(*agent) == Some(&period.exclusion);
        period.until = at.filter(|_| !lasts);
        lasts
    });
    for (agent, exclusion) in current.iter() {
        open.entry(agent).or_insert_with(|| {
            periods.push(Period { agent, exclusion: exclusion.clone(), from: at, until: None });
            periods.len() - 1
        });
    }
}
