//! Decodes the entries and snapshots of every release into the live types.
//!
//! Journal format 5 stored only the Marathon or Chronos document of a definition. Its template is translated on load,
//! and its fingerprint is kept, so no instance restarts.

use std::sync::Arc;

use scheduler_core::model::{JobSpec, Path, Spec};
use scheduler_core::{Entry, Event, Record, State};
use statemachine::DecodeError;

use crate::specs::{Rewrite, rewrite_event, rewrite_state};

/// Decodes a journal entry. Fails on an event that this version does not know.
pub fn entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    let mut entry = Entry::decode(bytes)?;
    convert(&mut entry.scheduler);
    Ok(entry)
}

/// Decodes only the scheduler's part of an entry.
pub fn records(bytes: &[u8]) -> Result<Vec<Record>, DecodeError> {
    let mut records = Entry::scheduler_records(bytes)?;
    convert(&mut records);
    Ok(records)
}

/// Decodes the output of [`State::encode`].
pub fn state(bytes: &[u8]) -> Result<State, DecodeError> {
    State::decode(bytes).map(|it| rewrite_state(it, &Templates))
}

/// Decodes the scheduler's part of the bytes that [`statemachine::State::decode`] takes.
pub fn state_of_snapshot(snapshot: &[u8]) -> Result<State, DecodeError> {
    State::of_snapshot(snapshot).map(|it| rewrite_state(it, &Templates))
}

pub(crate) fn convert(records: &mut [Record]) {
    let events = records.iter_mut().flat_map(|it| &mut it.events);
    events.for_each(|event: &mut Event| rewrite_event(event, &Templates));
}

/// Adds the templates that are missing.
pub(crate) struct Templates;

impl Rewrite for Templates {
    fn service(&self, _: &Path, spec: &Spec) -> Option<Spec> {
        let is_missing = spec.template.is_empty() && !spec.definition.is_empty();
        is_missing
            .then(|| Spec { template: Arc::new(marathon::stored_template(spec)), ..spec.clone() })
    }

    fn job(&self, _: &str, spec: &JobSpec) -> Option<JobSpec> {
        (spec.task.template.is_empty() && !spec.definition.is_empty()).then(|| {
            let (template, timetable) = chronos::stored_template(spec);
            let task = Arc::new(Spec { template: Arc::new(template), ..Spec::clone(&spec.task) });
            JobSpec { task, timetable, ..spec.clone() }
        })
    }
}
