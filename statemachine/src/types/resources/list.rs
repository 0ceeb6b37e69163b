//! The storage behind [`super::Resources`].

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use super::Resource;

/// A copy-on-write list. An empty list has no allocation, so testing for emptiness needs no pointer access.
#[derive(Clone, Default)]
pub(super) struct List(Option<Arc<Vec<Resource>>>);

impl List {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Modifies the list without affecting its clones.
    pub(super) fn change<R>(&mut self, change: impl FnOnce(&mut Vec<Resource>) -> R) -> R {
        let list = Arc::make_mut(self.0.get_or_insert_default());
        let result = change(list);
        if list.is_empty() {
            self.0 = None;
        }
        result
    }

    /// Subtracts from each resource the contained part that `taken` returns, without affecting clones.
    pub(super) fn deduct<'a>(&mut self, mut taken: impl FnMut(&Resource) -> Option<&'a Resource>) {
        let Some(list) = &mut self.0 else { return };
        let Some(own) = Arc::get_mut(list) else {
            // Avoids copying resources that are removed entirely.
            let rest = |held: &Resource| match taken(held) {
                None => Some(held.clone()),
                Some(less) => held.less(less),
            };
            *self = list.iter().filter_map(rest).collect::<Vec<_>>().into();
            return;
        };
        own.retain_mut(|held| taken(held).is_none_or(|less| held.deduct(less)));
        if own.is_empty() {
            self.0 = None;
        }
    }

    /// Returns whether both share one allocation, which implies equality.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

impl From<Vec<Resource>> for List {
    fn from(list: Vec<Resource>) -> Self {
        Self((!list.is_empty()).then(|| Arc::new(list)))
    }
}

impl Deref for List {
    type Target = [Resource];
    fn deref(&self) -> &[Resource] {
        self.0.as_ref().map_or(&[], |list| list.as_slice())
    }
}

impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || **self == **other
    }
}

impl Eq for List {}

impl Ord for List {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (**self).cmp(&**other)
    }
}

impl PartialOrd for List {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for List {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}
