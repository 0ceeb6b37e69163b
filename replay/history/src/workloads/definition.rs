//! Renders and compares definitions. They can hold secrets, so callers check the client's permissions.

use std::collections::BTreeMap;

use protocol::redact;
use scheduler::compare::{Definition, Difference, Notation};
use scheduler_core::Event;
use serde_json::Value;

use crate::facts::Fact;
use crate::journal::{Journal, JournalError};
use crate::line::Line;

/// The name of the fact or message that holds a definition as JSON.
pub const DEFINITION: &str = "definition";

/// Returns a definition with its URI passwords masked.
pub(super) fn document(definition: Definition<'_>) -> Value {
    masked(definition.document())
}

/// Lists the fields that differ, by paths such as `definition.environment.PORT`, with their masked values.
pub(super) fn differences<'a>(
    before: Definition<'a>,
    after: Definition<'a>,
) -> Vec<(String, Fact, Fact)> {
    compare(before, after, false)
}

fn compare<'a>(
    mut before: Definition<'a>,
    after: Definition<'a>,
    is_for_viewer: bool,
) -> Vec<(String, Fact, Fact)> {
    // The instance count is a fact of its own.
    if let (Definition::Service(.., old), Definition::Service(.., new)) = (&mut before, after) {
        *old = new;
    }
    if before == after {
        return Vec::new();
    }
    // Keys are user text, and a fact's name is printed as it is.
    let facts = |Difference { path, from, to }| {
        (format!("{DEFINITION}.{}", path.escape_debug()), fact(from), fact(to))
    };
    let list = if is_for_viewer { Definition::masked_differences } else { Definition::differences };
    list(before, after, Notation::Dotted, crate::moment::text).into_iter().map(facts).collect()
}

fn masked(mut value: Value) -> Value {
    redact::json(&mut value);
    value
}

fn fact(value: Value) -> Fact {
    Fact::Text(match masked(value) {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    })
}

/// Lists the fields in which the definitions that two events set differ, with their masked values.
pub fn redefinition(before: &Event, after: &Event) -> Vec<(String, Fact, Fact)> {
    defined_by(before).zip(defined_by(after)).map_or_default(|(old, new)| differences(old, new))
}

/// Like [`redefinition`], with only the values that the viewers of a namespace may read.
pub fn redefinition_for_viewer(before: &Event, after: &Event) -> Vec<(String, Fact, Fact)> {
    defined_by(before).zip(defined_by(after)).map_or_default(|(old, new)| compare(old, new, true))
}

/// Returns the masked definition that an event sets.
pub fn definition_of(event: &Event) -> Option<Value> {
    defined_by(event).map(document)
}

fn defined_by(event: &Event) -> Option<Definition<'_>> {
    match event {
        Event::ServiceDefined { service, spec, scale, .. } => {
            Some(Definition::Service(service, spec.as_ref()?, *scale))
        }
        Event::JobDefined { job, spec, .. } => Some(Definition::Job(job, spec)),
        _ => None,
    }
}

/// Adds definitions to log lines, which omit them by default.
#[derive(Debug, Default)]
pub struct LogDefinitions {
    /// The entry that was read last.
    index: Option<u64>,
    /// Its events with a definition, in order, by the kind and name of their workload.
    events: BTreeMap<(&'static str, String), Vec<Event>>,
}

impl LogDefinitions {
    /// Adds the definition that the line's event sets, if any. If an entry defines one workload several times, its
    /// lines must be passed in journal order.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn add(&mut self, journal: &Journal, line: &mut Line) -> Result<(), JournalError> {
        let kind = match &*line.event {
            "ServiceDefined" => "service",
            "JobDefined" => "job",
            _ => return Ok(()),
        };
        if self.index.replace(line.index) != Some(line.index) {
            self.read(journal, line.index)?;
        }
        let name = line.facts.get(kind).map_or_default(Fact::to_string);
        let events = self.events.get_mut(&(kind, name)).filter(|it| !it.is_empty());
        if let Some(document) = events.and_then(|it| definition_of(&it.remove(0))) {
            line.facts.0.push((DEFINITION.into(), Fact::Text(document.to_string())));
        }
        Ok(())
    }

    fn read(&mut self, journal: &Journal, index: u64) -> Result<(), JournalError> {
        self.events.clear();
        for entry in journal.decoded(index..=index).with_records() {
            for event in entry?.1.into_iter().flat_map(|record| record.events) {
                let key = match &event {
                    Event::ServiceDefined { service, .. } => ("service", service.to_string()),
                    Event::JobDefined { job, .. } => ("job", job.to_string()),
                    _ => continue,
                };
                self.events.entry(key).or_default().push(event);
            }
        }
        Ok(())
    }
}
