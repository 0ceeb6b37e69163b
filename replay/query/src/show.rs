//! Describes one journal entry in full, with the state changes it caused.

use std::borrow::Cow;
use std::sync::Arc;

use history::Place;
use history::facts::Facts;
use history::item::{Change, changes};
use history::journal::{Journal, JournalError};
use history::line::Line;
use history::log::log;
use history::messages::{self, EmbeddedMessage};
use history::moment::{self, Moment};
use history::names::Names;
use history::past::PastError;
use history::renderer::LineRenderer;
use history::states::States;
use history::workloads::{self, DEFINITION, ItemChange, definition_of};
use protocol::redact::MASK;
use scheduler_core::Entry;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use statemachine::Batch;

/// The full description of one entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shown {
    /// The entry's index.
    pub index: u64,
    /// The cluster id, which is empty until one is assigned.
    pub cluster_id: String,
    /// The time of the batch in UTC, or `None` for internal Raft entries.
    pub time: Option<String>,
    /// Whether the entry is known to be committed. If not, it may never have taken effect.
    pub committed: bool,
    /// One record per command, in order.
    pub records: Vec<ShownRecord>,
    /// The changes to the state, or `None` if the preceding state cannot be reconstructed.
    pub changes: Option<Vec<Change>>,
}

/// An entry with the changes to both states.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShownEntry {
    #[serde(flatten)]
    pub shown: Shown,
    /// The changes to the built-in scheduler's state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scheduler_changes: Vec<ItemChange>,
}

impl Shown {
    /// Masks environment values, Docker parameters and `data`, which often hold plaintext passwords.
    pub(crate) fn mask_configuration(&mut self) {
        let events = self.records.iter_mut().flat_map(|it| &mut it.events);
        // A definition is visible to the same clients through the scheduler's API.
        for (_, message) in events.flat_map(|it| &mut it.messages).filter(|it| it.0 != DEFINITION) {
            mask("", message);
        }
    }
}

fn mask(parent: &str, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| mask(parent, it)),
        Value::Object(fields) => {
            for (name, field) in fields {
                match (parent, name.as_str()) {
                    ("variables" | "parameters" | "parameter", "value") | (_, "data") => {
                        *field = MASK.into();
                    }
                    _ => mask(name, field),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The result of one command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShownRecord {
    /// The command's name.
    pub cause: Option<Arc<str>>,
    /// The principal of the request.
    pub principal: Option<Arc<str>>,
    /// The client's address, for operator calls.
    pub origin: Option<Arc<str>>,
    /// The resulting events.
    pub events: Vec<ShownEvent>,
}

/// An event with its fields and embedded messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShownEvent {
    /// The event's name.
    pub event: Cow<'static, str>,
    /// The event's fields.
    #[serde(flatten)]
    pub facts: Facts,
    /// The v1 messages that a framework or an agent sent, or the definition of a service or a job.
    #[serde(default, deserialize_with = "read_messages", skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<EmbeddedMessage>,
}

fn read_messages<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Vec<EmbeddedMessage>, D::Error> {
    let names =
        ["agent_info", "executor_info", "framework_info", "task_info", "task_status", DEFINITION];
    let intern = |name: &str| names.into_iter().find(|it| *it == name).unwrap_or("message");
    let messages = Vec::<(String, Value)>::deserialize(from)?;
    Ok(messages.into_iter().map(|(name, message)| (intern(&name), message)).collect())
}

/// Describes one entry and the changes that it caused.
///
/// # Errors
/// Fails if there is no such entry or the journal cannot be read.
pub fn show(journal: &Journal, index: u64) -> Result<Shown, PastError> {
    Ok(show_entry(journal, index, true)?.shown)
}

/// Like [`show`], with the changes to services and jobs, and their definitions if requested.
///
/// # Errors
/// As [`show`].
pub fn show_entry(
    journal: &Journal,
    index: u64,
    with_definitions: bool,
) -> Result<ShownEntry, PastError> {
    if index < journal.first() || journal.last().is_none_or(|last| index > last) {
        return Err(journal.not_there(Moment::Index(index)));
    }
    let committed = journal.committed().is_some_and(|committed| index <= committed);
    let entry = journal.decoded(index..=index).with_records().next().transpose()?;
    let entry = entry.map(|(decoded, scheduled)| (decoded.batch, scheduled));
    let Some((batch, scheduled)) = entry.filter(|it| !it.0.records.is_empty() || !it.1.is_empty())
    else {
        let lines = log(journal, index..=index)?.collect::<Result<Vec<Line>, JournalError>>()?;
        let records = lines.into_iter().map(|line| to_record(vec![(line, Vec::new())])).collect();
        let (cluster_id, changes) = (String::new(), Some(Vec::new()));
        let shown = Shown { index, cluster_id, time: None, committed, records, changes };
        return Ok(ShownEntry { shown, scheduler_changes: Vec::new() });
    };
    let before = match index.checked_sub(1).map(|before| States::at(journal, Moment::Index(before)))
    {
        None => Some(States::default()),
        Some(Err(PastError::Outside { .. })) => None,
        Some(states) => Some(states?),
    };
    let mut scheduler_changes = Vec::new();
    let (mut renderer, after, changes) = if let Some(before) = before {
        let mut after = before.clone();
        after.apply(index, &batch, &scheduled);
        scheduler_changes = workloads::changes(&before, &after, with_definitions);
        let changes = changes(&before.cluster, &after.cluster);
        (LineRenderer::after(&before.cluster), after.cluster, Some(changes))
    } else {
        let newest = journal.base(u64::MAX)?.map_or_default(|base| base.state);
        (LineRenderer::knowing(Names::anywhere(journal)?), newest, None)
    };
    let (at, place) = (batch.at, Place { index, term: 0, committed });
    let mut records = Vec::new();
    for record in batch.records {
        let messages: Vec<_> = record.events.iter().map(messages::of).collect();
        let lines = renderer.render_batch(place, &Batch { at, records: vec![record] });
        records.push(to_record(lines.into_iter().zip(messages).collect()));
    }
    for record in scheduled {
        let definitions =
            record.events.iter().map(|it| with_definitions.then(|| definition_of(it)).flatten());
        let messages: Vec<Vec<_>> =
            definitions.map(|it| it.map(|it| (DEFINITION, it)).into_iter().collect()).collect();
        let entry = Entry { cluster: Batch { at, records: Vec::new() }, scheduler: vec![record] };
        let lines = renderer.render_entry(place, &entry);
        records.push(to_record(lines.into_iter().zip(messages).collect()));
    }
    let (cluster_id, time) = (after.cluster.id.to_string(), Some(moment::text(at)));
    let shown = Shown { index, cluster_id, time, committed, records, changes };
    Ok(ShownEntry { shown, scheduler_changes })
}

fn to_record(lines: Vec<(Line, Vec<EmbeddedMessage>)>) -> ShownRecord {
    let first = lines.first().map(|(line, _)| line);
    let [cause, principal, origin] = first.map_or([const { None }; 3], |line| {
        [&line.cause, &line.principal, &line.origin].map(Clone::clone)
    });
    let events = lines.into_iter().map(|(line, messages)| ShownEvent {
        event: line.event,
        facts: line.facts,
        messages,
    });
    ShownRecord { cause, principal, origin, events: events.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::testing::{Step, story, written};

    #[test]
    fn entry_is_shown_with_its_state_changes() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let is_launch = |line: &Line| line.event == "TaskLaunched";
        let lines = log(&journal, 0..=u64::MAX).expect("a log").map(|line| line.expect("readable"));
        let index = lines.filter(is_launch).map(|line| line.index).next().expect("a launch");
        let shown = show(&journal, index).expect("an entry");
        assert_eq!(shown.records[0].events[0].event, "TaskLaunched");
        let changes: Vec<_> = shown.changes.into_iter().flatten().collect();
        assert!(changes.iter().any(|it| it.to_string().starts_with("+ task_id=t1")), "{changes:?}");
        assert!(show(&journal, 0).expect("a Raft entry").time.is_none());
        let last = journal.last().expect("entries");
        let is_committed = journal.committed() == Some(last);
        assert_eq!(show(&journal, last).expect("an entry").committed, is_committed);
        show(&journal, u64::MAX).expect_err("not yet");
    }
}
