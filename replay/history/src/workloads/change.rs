//! The differences between two moments, in both state machines.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::definition::{DEFINITION, differences, document};
use super::items::{Item, SchedulerKind, items};
use crate::facts::{Fact, Facts};
use crate::item::{Change, Kind, write_change};
use crate::states::States;

/// The kind of an item of either state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ItemKind {
    Cluster(Kind),
    Scheduler(SchedulerKind),
}

/// A [`Change`] of either state, with the same JSON form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemChange {
    pub kind: ItemKind,
    #[serde(flatten)]
    pub name: Facts,
    pub before: Option<Facts>,
    pub after: Option<Facts>,
}

impl ItemKind {
    /// Returns the plural name.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Cluster(kind) => kind.plural(),
            Self::Scheduler(kind) => kind.plural(),
        }
    }
}

impl From<Change> for ItemChange {
    fn from(Change { kind, name, before, after }: Change) -> Self {
        Self { kind: ItemKind::Cluster(kind), name, before, after }
    }
}

/// Lists the scheduler's items that differ. With definitions, an added or removed workload has its whole definition,
/// and a changed one has the fields that differ.
pub fn changes(before: &States, after: &States, with_definitions: bool) -> Vec<ItemChange> {
    let (before, after) = (items(before), items(after));
    let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let change = |key: &(SchedulerKind, _, _)| {
        ItemChange::between(key.0, (before.get(key), after.get(key)), with_definitions)
    };
    keys.into_iter().filter_map(change).collect()
}

impl ItemChange {
    fn between(
        kind: SchedulerKind,
        (before, after): (Option<&Item<'_>>, Option<&Item<'_>>),
        with_definitions: bool,
    ) -> Option<Self> {
        let named = kind.name_facts();
        let name = Facts(after.or(before)?.facts.0[..named].to_vec());
        let whole = |item: &Item<'_>| {
            let facts = item.facts.0[named..].iter().filter(|it| !it.1.is_empty()).cloned();
            let definition = item.definition.filter(|_| with_definitions);
            let definition =
                definition.map(|it| (DEFINITION.into(), Fact::Text(document(it).to_string())));
            Facts(facts.chain(definition).collect())
        };
        let kind = ItemKind::Scheduler(kind);
        let Some((before, after)) = before.zip(after) else {
            return Some(Self { kind, name, before: before.map(whole), after: after.map(whole) });
        };
        // A new version names its author, even if that is the same principal.
        let is_redefined = before.facts.get("version") != after.facts.get("version");
        let pairs = before.facts.0.iter().zip(&after.facts.0);
        let pairs = pairs
            .filter(|(was, is)| was != is || is_redefined && is.0 == "author" && !is.1.is_empty());
        let (mut was, mut is): (Vec<_>, Vec<_>) =
            pairs.map(|(was, is)| (was.clone(), is.clone())).unzip();
        let definitions = before.definition.zip(after.definition).filter(|_| with_definitions);
        for (path, old, new) in definitions.into_iter().flat_map(|(old, new)| differences(old, new))
        {
            was.push((path.clone().into(), old));
            is.push((path.into(), new));
        }
        (!is.is_empty()).then_some(Self {
            kind,
            name,
            before: Some(Facts(was)),
            after: Some(Facts(is)),
        })
    }

    /// Shortens ids as [`Facts::shortened`] does.
    #[must_use]
    pub fn shortened(self, cluster: &str) -> Self {
        let Self { kind, name, before, after } = self;
        let [before, after] = [before, after].map(|it| it.map(|it| it.shortened(cluster)));
        Self { kind, name: name.shortened(cluster), before, after }
    }
}

impl fmt::Display for ItemChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_change(f, &self.name, (self.before.as_ref(), self.after.as_ref()))
    }
}
