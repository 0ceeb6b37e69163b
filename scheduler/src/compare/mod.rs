//! Compares two definitions in the words of their format, for plans, history and replay.

mod compose;
mod typed;

use std::collections::BTreeSet;

use scheduler_admission::definition::{JobDefinition, ServiceDefinition};
use scheduler_core::model::{JobSpec, Path, Scale, Spec};
use scheduler_core::template::{Container, Parameter};
use serde_json::{Value, json};
use statemachine::Time;

/// The definition of a service or a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Definition<'a> {
    Service(&'a Path, &'a Spec, Scale),
    Job(&'a str, &'a JobSpec),
}

/// A field that differs. A value is null if the field is absent or has its default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub path: String,
    pub from: Value,
    pub to: Value,
}

/// How a path is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `/fetch(0)/uri`
    Marathon,
    /// `fetch[0].uri`
    Dotted,
}

impl<'a> Definition<'a> {
    /// Returns it with the keys of Compose if it comes from a Compose file, and otherwise as a Marathon or Chronos document.
    pub fn document(self) -> Value {
        match self {
            _ if self.is_compose() => compose::rename(self.fields(), self.parameters()),
            Self::Service(id, spec, scale) => marathon::with_instances(id, spec, scale),
            Self::Job(name, spec) => chronos::document(name, spec),
        }
    }

    /// Lists the fields that differ, and then the stored secrets and files. `notation` applies to two Marathon or
    /// Chronos documents, and `time` formats the version of a secret.
    pub fn differences(
        self,
        after: Self,
        notation: Notation,
        time: fn(Time) -> String,
    ) -> Vec<Difference> {
        let (both, mut found) = ([self, after], Vec::new());
        if both.into_iter().all(Self::has_document) {
            notation.compare("", both.map(Self::document).each_ref(), &mut found);
        } else if both.into_iter().all(Self::is_compose) {
            let keys = both.map(|side| {
                compose::rename(typed::without_files(side.fields()), side.parameters())
            });
            Notation::Dotted.compare("", keys.each_ref(), &mut found);
        }
        // This also finds a change that the format has no word for.
        if found.is_empty() {
            let fields = both.map(|side| typed::without_files(side.fields()));
            Notation::Dotted.compare("", fields.each_ref(), &mut found);
        }
        let contents = both.map(|side| json!(side.spec().contents(time)));
        Notation::Dotted.compare("", contents.each_ref(), &mut found);
        found
    }

    /// Lists the same fields as [`Self::differences`], with the values that a viewer may read.
    pub fn masked_differences(
        self,
        after: Self,
        notation: Notation,
        time: fn(Time) -> String,
    ) -> Vec<Difference> {
        let shown = self
            .with_mask(|before| after.with_mask(|after| before.differences(after, notation, time)));
        let mut shown: std::collections::BTreeMap<_, _> =
            shown.into_iter().map(|field| (field.path.clone(), field)).collect();
        let mask = |value: Value| if value.is_null() { value } else { Spec::MASK.into() };
        let all = self.differences(after, notation, time).into_iter();
        all.map(|Difference { path, from, to }| {
            shown.remove(&path).unwrap_or_else(|| Difference {
                path,
                from: mask(from),
                to: mask(to),
            })
        })
        .collect()
    }

    fn with_mask<R>(self, read: impl FnOnce(Definition<'_>) -> R) -> R {
        match self {
            Self::Service(id, spec, scale) => read(Definition::Service(id, &spec.masked(), scale)),
            Self::Job(name, spec) => read(Definition::Job(name, &spec.masked())),
        }
    }

    fn spec(self) -> &'a Spec {
        match self {
            Self::Service(_, spec, _) => spec,
            Self::Job(_, spec) => &spec.task,
        }
    }

    fn parameters(self) -> &'a [Parameter] {
        self.spec().template.containers.first().map_or(&[], Container::parameters)
    }

    fn has_document(self) -> bool {
        match self {
            Self::Service(_, spec, _) => !spec.definition.is_empty(),
            Self::Job(_, spec) => !spec.definition.is_empty(),
        }
    }

    fn is_compose(self) -> bool {
        !self.has_document() && self.spec().is_compose()
    }

    fn fields(self) -> Value {
        typed::flatten(match self {
            Self::Service(id, spec, scale) => json!(ServiceDefinition::of(id, spec, scale)),
            Self::Job(name, spec) => json!(JobDefinition::of(name, spec)),
        })
    }
}

impl Notation {
    fn compare(self, path: &str, [from, to]: [&Value; 2], found: &mut Vec<Difference>) {
        let objects = [from, to].into_iter().filter_map(Value::as_object);
        let keys: BTreeSet<&String> = objects.flat_map(serde_json::Map::keys).collect();
        let has_fields = |side: &Value| side.is_object() || side.is_null() && self == Self::Dotted;
        match (from, to) {
            _ if from == to => {}
            _ if has_fields(from) && has_fields(to) && !keys.is_empty() => {
                for key in keys {
                    let path = match self {
                        Self::Marathon => format!("{path}/{key}"),
                        Self::Dotted if path.is_empty() => key.clone(),
                        Self::Dotted => format!("{path}.{key}"),
                    };
                    self.compare(&path, [&from[key], &to[key]], found);
                }
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                for (index, items) in old.iter().zip(new).enumerate() {
                    let path = match self {
                        Self::Marathon => format!("{path}({index})"),
                        Self::Dotted => format!("{path}[{index}]"),
                    };
                    self.compare(&path, items.into(), found);
                }
            }
            _ => found.push(Difference { path: path.into(), from: from.clone(), to: to.clone() }),
        }
    }
}
