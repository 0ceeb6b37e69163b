//! The rounds of a pipeline, and the results of parents that a job combines into them.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::template::is_default;

/// The number of one parent's results that wait for those of the other parents. The oldest are dropped.
pub const ARRIVALS_MAX: usize = 10_000;
/// The size at which a round takes no further parameter. A run whose round may lack one does not execute.
pub(crate) const INHERITED_BYTES_MAX: usize = 256 << 10;
/// The maximum number of roots that a round names.
const ROOTS_MAX: usize = 1000;

/// The values of named parameters.
pub type Parameters = BTreeMap<Arc<str>, Arc<str>>;

/// What a run passes on to its children.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The run of each job without parents that it descends from. 0 stands for a manual run outside all rounds.
    pub roots: BTreeMap<Arc<str>, u64>,
    /// When the latest of those runs was due.
    pub due: Time,
    #[serde(default, skip_serializing_if = "is_default")]
    pub parameters: Parameters,
}

impl Round {
    /// Returns whether it descends from runs of its roots.
    pub fn is_attached(&self) -> bool {
        !self.roots.is_empty() && self.roots.values().all(|it| *it > 0)
    }

    /// Returns whether both name the same run of each root that they share.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let has_same_values = || {
            let mut own = self.parameters.iter();
            own.all(|(name, value)| other.parameters.get(name).is_none_or(|it| it == value))
        };
        self.roots.iter().all(|(root, run)| {
            other.roots.get(root).is_none_or(|it| it == run && (*run > 0 || has_same_values()))
        }) || crate::planted("RoundsMixed")
    }

    /// Returns the size of its names and values.
    pub fn bytes(&self) -> usize {
        let parameters = self.parameters.iter().map(|(name, value)| name.len() + value.len());
        parameters.chain(self.roots.keys().map(|it| it.len())).sum()
    }

    /// Formats the roots, such as `extract:7,load:3`.
    pub fn label(&self) -> String {
        let roots = self.roots.iter().map(|(root, run)| format!("{root}:{run}"));
        roots.collect::<Vec<_>>().join(",")
    }

    fn shares_root(&self, other: &Self) -> bool {
        self.roots.keys().any(|it| other.roots.contains_key(it))
    }

    /// Adds the roots and parameters that it lacks.
    fn absorb(&mut self, other: &Self) {
        self.due = self.due.max(other.due);
        for (root, run) in &other.roots {
            if self.roots.len() < ROOTS_MAX {
                self.roots.entry(root.clone()).or_insert(*run);
            }
        }
        let mut bytes = self.bytes();
        for (name, value) in &other.parameters {
            let total = bytes + name.len() + value.len();
            if total <= INHERITED_BYTES_MAX && !self.parameters.contains_key(name) {
                self.parameters.insert(name.clone(), value.clone());
                bytes = total;
            }
        }
    }
}

/// The results of a job's parents that have not started a run yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rounds {
    /// The unmatched results of each parent, oldest first. A parent without an entry has not succeeded in a round.
    pub arrived: OrdMap<Arc<str>, Vector<Arc<Round>>>,
    /// The rounds in which all parents have succeeded, oldest first.
    #[serde(skip_serializing_if = "is_default")]
    pub ready: Vector<Arc<Round>>,
}

impl Rounds {
    /// Adds a parent's result, which replaces an earlier one of the same round.
    pub(crate) fn arrive(&mut self, parent: &Arc<str>, round: Arc<Round>) {
        let results = self.arrived.entry(parent.clone()).or_default();
        if let Some(position) = results.iter().position(|it| it.roots == round.roots) {
            results.remove(position);
        }
        results.push_back(round);
        if results.len() > ARRIVALS_MAX {
            results.pop_front();
        }
    }

    /// Makes a round ready if each of `parents` has a result that agrees with the latest of `anchor`.
    pub(crate) fn complete(&mut self, anchor: &Arc<str>, parents: &[&Arc<str>]) -> Option<()> {
        let chosen = self.choose(anchor, parents)?;
        let mut round = Round::default();
        for parent in parents {
            let (position, own) = chosen.get(*parent)?;
            round.absorb(own);
            let results = self.arrived.get_mut(*parent)?;
            // Nothing ties the results of an independent parent to others, so the latest stands for all.
            if chosen.iter().any(|(other, (_, it))| other != *parent && own.shares_root(it)) {
                results.remove(*position);
            } else {
                results.clear();
            }
        }
        self.ready.push_back(Arc::new(round));
        Some(())
    }

    /// Selects the latest result of each parent that agrees with those selected before. Parents that share a root with
    /// the selection go first, because they leave no choice.
    fn choose(&self, anchor: &Arc<str>, parents: &[&Arc<str>]) -> Option<Chosen> {
        let latest = |parent: &Arc<str>| self.arrived.get(parent)?.back();
        if parents.iter().any(|it| latest(it).is_none()) {
            return None;
        }
        let (mut chosen, mut known) = (Chosen::new(), Round::default());
        let mut next = Some(anchor);
        while let Some(parent) = next {
            let mut results = self.arrived.get(parent)?.iter().enumerate().rev();
            let (position, result) = results.find(|(_, it)| it.agrees_with(&known))?;
            known.absorb(result);
            chosen.insert(parent.clone(), (position, result.clone()));
            let open = || parents.iter().copied().filter(|it| !chosen.contains_key(*it));
            let is_tied = |it: &&Arc<str>| latest(it).is_some_and(|it| it.shares_root(&known));
            next = open().find(is_tied).or_else(|| open().next());
        }
        Some(chosen)
    }
}

/// One result of each parent, with its position.
type Chosen = BTreeMap<Arc<str>, (usize, Arc<Round>)>;
