//! Renders and compares definitions. They can hold secrets, so callers check the client's permissions.

use std::collections::{BTreeMap, BTreeSet};

use protocol::redact;
use scheduler::stored::{job_document, service_document};
use scheduler_core::Event;
use scheduler_core::model::{JobSpec, Path, Scale, Spec};
use serde_json::Value;

use crate::decoded::with_records;
use crate::facts::Fact;
use crate::journal::{Journal, JournalError};
use crate::line::Line;

/// The name of the fact or message that holds a definition as JSON.
pub const DEFINITION: &str = "definition";

/// The definition of a service or a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Definition<'a> {
    Service(&'a Path, &'a Spec, Scale),
    Job(&'a str, &'a JobSpec),
}

impl Definition<'_> {
    /// Returns it in the format of Marathon or Chronos.
    fn document(self) -> Value {
        match self {
            Self::Service(id, spec, scale) => service_document(id, spec, scale),
            Self::Job(name, spec) => job_document(name, spec),
        }
    }

    /// Returns the document with its URI passwords masked.
    pub(super) fn masked(self) -> Value {
        masked(self.document())
    }

    /// Lists the fields that differ, by paths such as `definition.env.PORT`, with their masked values.
    pub(super) fn differences(self, after: Self) -> Vec<(String, Fact, Fact)> {
        let mut found = Vec::new();
        // The instance count is a fact of its own.
        let before = match (self, after) {
            (Self::Service(id, spec, _), Self::Service(.., scale)) => {
                Self::Service(id, spec, scale)
            }
            _ => self,
        };
        if before != after {
            compare(DEFINITION, &before.document(), &after.document(), &mut found);
            compare(DEFINITION, &before.contents(), &after.contents(), &mut found);
        }
        found
    }

    /// Returns the versions of its stored secrets and files, which no document has.
    fn contents(self) -> Value {
        let spec = match self {
            Self::Service(_, spec, _) => spec,
            Self::Job(_, spec) => &*spec.task,
        };
        serde_json::json!(spec.contents(crate::moment::text))
    }
}

fn masked(mut value: Value) -> Value {
    redact::json(&mut value);
    value
}

fn compare(path: &str, before: &Value, after: &Value, found: &mut Vec<(String, Fact, Fact)>) {
    match (before, after) {
        _ if before == after => {}
        (Value::Object(one), Value::Object(other)) => {
            for key in one.keys().chain(other.keys()).collect::<BTreeSet<_>>() {
                compare(&format!("{path}.{key}"), &before[key], &after[key], found);
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            for (index, (one, other)) in one.iter().zip(other).enumerate() {
                compare(&format!("{path}[{index}]"), one, other, found);
            }
        }
        // Keys are user text, and a fact's name is printed as it is.
        _ => found.push((path.escape_debug().to_string(), fact(before), fact(after))),
    }
}

fn fact(value: &Value) -> Fact {
    Fact::Text(match masked(value.clone()) {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    })
}

/// Returns the masked definition that an event sets.
pub fn definition_of(event: &Event) -> Option<Value> {
    match event {
        Event::ServiceDefined { service, spec, scale, .. } => {
            Some(Definition::Service(service, spec.as_ref()?, *scale).masked())
        }
        Event::JobDefined { job, spec, .. } => Some(Definition::Job(job, spec).masked()),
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
        let name = line.facts.get(kind).map(Fact::to_string).unwrap_or_default();
        let events = self.events.get_mut(&(kind, name)).filter(|it| !it.is_empty());
        if let Some(document) = events.and_then(|it| definition_of(&it.remove(0))) {
            line.facts.0.push((DEFINITION.into(), Fact::Text(document.to_string())));
        }
        Ok(())
    }

    fn read(&mut self, journal: &Journal, index: u64) -> Result<(), JournalError> {
        self.events.clear();
        for entry in with_records(journal.decoded(index..=index)) {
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
