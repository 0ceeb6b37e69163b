//! Differences between two persistent maps or sets. Shared structure is skipped.

use imbl::ordmap::{self, OrdMap};
use imbl::ordset::{self, OrdSet};

/// A map entry that was added, modified or removed.
#[derive(Debug)]
pub(crate) struct Changed<'a, K, V> {
    pub(crate) key: &'a K,
    pub(crate) before: Option<&'a V>,
    pub(crate) after: Option<&'a V>,
}

/// Returns the changed entries in key order.
pub(crate) fn changes<'a, K: Ord, V: PartialEq>(
    before: &'a OrdMap<K, V>,
    after: &'a OrdMap<K, V>,
) -> impl Iterator<Item = Changed<'a, K, V>> {
    before.diff(after).map(|item| match item {
        ordmap::DiffItem::Add(key, new) => Changed { key, before: None, after: Some(new) },
        ordmap::DiffItem::Update { old, new } => {
            Changed { key: new.0, before: Some(old.1), after: Some(new.1) }
        }
        ordmap::DiffItem::Remove(key, old) => Changed { key, before: Some(old), after: None },
    })
}

/// Returns the symmetric difference of two sets. A missing set is empty.
pub(crate) fn moved<'a, T: Ord>(
    before: Option<&'a OrdSet<T>>,
    after: Option<&'a OrdSet<T>>,
) -> Vec<&'a T> {
    match (before, after) {
        (Some(before), Some(after)) => {
            let moved = before.diff(after).map(|item| match item {
                ordset::DiffItem::Add(item) | ordset::DiffItem::Remove(item) => item,
            });
            moved.collect()
        }
        (before, after) => before.into_iter().chain(after).flatten().collect(),
    }
}
