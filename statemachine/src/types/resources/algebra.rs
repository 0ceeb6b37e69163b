//! Addition, subtraction and containment of resources. Both operands are sorted, so the cost is linear.

use std::cmp::Ordering;

use super::scalar::Scalar;
use super::{Name, Resource, Resources, Value};

/// Up to this many resources are inserted one by one. More are merged by sorting.
const ADDED_SINGLY_MAX: usize = 8;

impl Resources {
    /// Returns whether there are no resources.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the resources in sorted order.
    pub fn iter(&self) -> std::slice::Iter<'_, Resource> {
        self.0.iter()
    }

    /// Adds one resource.
    pub fn add(&mut self, resource: &Resource) {
        if resource.value.is_empty() {
            return;
        }
        let found = if resource.is_counted() {
            Err(self.0.partition_point(|existing| existing <= resource))
        } else {
            self.0.binary_search_by(|existing| existing.cmp_kind(resource))
        };
        self.0.change(|existing| match found {
            Ok(at) => existing[at].value.add(&resource.value),
            Err(at) => existing.insert(at, resource.clone()),
        });
    }

    /// Adds all of `other`.
    pub fn add_all(&mut self, other: &Self) {
        if self.is_empty() {
            self.clone_from(other);
        } else if other.0.len() <= ADDED_SINGLY_MAX {
            for resource in other {
                self.add(resource);
            }
        } else {
            *self = self.iter().chain(other).cloned().collect();
        }
    }

    /// Subtracts `resource` if it is fully contained. Otherwise changes nothing and returns false.
    pub fn take(&mut self, resource: &Resource) -> bool {
        if resource.value.is_empty() {
            return true;
        }
        let Some(at) = self.0.iter().position(|existing| existing.covers(resource)) else {
            return false;
        };
        self.0.change(|existing| {
            if !existing[at].deduct(resource) {
                existing.remove(at);
            }
        });
        true
    }

    /// Subtracts `other` if it is fully contained. Otherwise changes nothing and returns false.
    pub fn take_all(&mut self, other: &Self) -> bool {
        let whole = self.contains(other);
        if whole {
            self.remove_all(other);
        }
        whole
    }

    /// Returns whether both share one allocation, which implies equality.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.is_same(&other.0)
    }

    /// Returns whether one can replace the other. `==` is not enough: it ignores the mount point and
    /// the creator of a volume.
    pub(crate) fn is_identical(&self, other: &Self) -> bool {
        self.is_same(other) || (self == other && self.iter().all(|it| it.disk.is_none()))
    }

    /// Copies the resources into an allocation without spare capacity.
    pub(crate) fn shrunk(&self) -> Self {
        Self(self.0.to_vec().into())
    }

    /// Subtracts each resource of `other` that is fully contained, and skips the rest.
    pub fn remove_all(&mut self, other: &Self) {
        if self.is_same(other) {
            *self = Self::default();
        } else {
            self.remove_each(other.iter());
        }
    }

    /// Subtracts each of these sorted resources that is fully contained.
    pub(crate) fn remove_each<'a>(&mut self, others: impl Iterator<Item = &'a Resource>) {
        let mut others = others.peekable();
        if self.is_empty() || others.peek().is_none() {
            return;
        }
        self.0.deduct(|existing| {
            loop {
                match others.peek()?.cmp_slot(existing) {
                    Ordering::Less => others.next(),
                    Ordering::Equal if existing.value.contains(&others.peek()?.value) => {
                        return others.next();
                    }
                    Ordering::Equal | Ordering::Greater => return None,
                };
            }
        });
    }

    /// Returns whether all of `other` can be subtracted.
    pub fn contains(&self, other: &Self) -> bool {
        // Only counted resources occur more than once, and their copies are adjacent.
        other.0.chunk_by(|a, b| a == b).all(|copies| {
            let wanted = &copies[0];
            let first = self.0.partition_point(|existing| existing.cmp_slot(wanted).is_lt());
            let existing = self.0[first..].iter().take(copies.len());
            existing.filter(|existing| existing.covers(wanted)).count() == copies.len()
        })
    }

    /// Returns the result of [`Self::remove_all`] as a new value.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        rest.remove_all(other);
        rest
    }

    /// Returns the union: the larger scalar of each kind, and all numbers and items of both.
    #[must_use]
    pub fn united(&self, other: &Self) -> Self {
        let mut united = self.clone();
        for resource in other {
            let mut beyond = resource.clone();
            if let Some(existing) = self.iter().find(|existing| existing.cmp_kind(resource).is_eq())
            {
                beyond.value.subtract(&existing.value);
            }
            united.add(&beyond);
        }
        united
    }

    /// Returns the resources that match the predicate.
    #[must_use]
    pub fn filtered(&self, wanted: impl Fn(&Resource) -> bool) -> Self {
        if self.iter().all(&wanted) {
            return self.clone();
        }
        let wanted = self.iter().filter(|resource| wanted(resource));
        Self(wanted.cloned().collect::<Vec<_>>().into())
    }

    /// Returns the resources with one copy of each shared resource.
    #[must_use]
    pub fn distinct(&self) -> Self {
        if !self.iter().any(|resource| resource.shared) {
            return self.clone();
        }
        let mut all = self.0.to_vec();
        all.dedup_by(|next, existing| next.shared && next == existing);
        Self(all.into())
    }

    /// Maps each resource to a part of it, or drops it. A part must have the same kind as the whole.
    #[must_use]
    pub(crate) fn cut(&self, part: impl FnMut(&Resource) -> Option<Resource>) -> Self {
        Self(self.iter().filter_map(part).collect::<Vec<_>>().into())
    }

    /// Returns a name that has both revocable and non-revocable resources, which a task may not use together.
    pub fn mixed(&self) -> Option<&Name> {
        let mut named = self.0.chunk_by(|a, b| a.name == b.name);
        let mixed = named.find(|named| named.iter().any(|it| it.revocable != named[0].revocable));
        mixed.map(|named| &named[0].name)
    }

    /// Returns the sum of all scalars with this name, regardless of reservations.
    pub fn scalar(&self, name: &Name) -> Scalar {
        let named = self.iter().filter(|resource| resource.name == *name);
        Scalar(named.fold(0, |sum, resource| sum.saturating_add(resource.value.thousandths())))
    }
}

/// Normalizes resources given in any order.
impl From<Vec<Resource>> for Resources {
    fn from(mut all: Vec<Resource>) -> Self {
        all.retain(|resource| !resource.value.is_empty());
        all.sort();
        all.dedup_by(|next, existing| {
            let merges = !next.is_counted() && existing.cmp_kind(next).is_eq();
            if merges {
                existing.value.add(&next.value);
            }
            merges
        });
        Self(all.into())
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(resources: I) -> Self {
        Self::from(resources.into_iter().collect::<Vec<_>>())
    }
}

impl<'a> IntoIterator for &'a Resources {
    type Item = &'a Resource;
    type IntoIter = std::slice::Iter<'a, Resource>;
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Resource {
    /// Returns whether the resource can only be allocated whole.
    pub fn is_indivisible(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| {
            disk.persistence.is_some()
                || disk.source.as_ref().is_some_and(|source| source.kind.is_indivisible())
        })
    }

    /// Returns whether equal copies stay separate in a sum instead of merging.
    fn is_counted(&self) -> bool {
        self.shared || self.is_indivisible()
    }

    /// Compares everything but the amount. Resources of one kind merge unless they are counted.
    fn cmp_kind(&self, other: &Self) -> Ordering {
        let key = |it: &Self| (it.value.rank(), it.shared, it.revocable);
        self.name
            .cmp(&other.name)
            .then_with(|| self.reservations.cmp(&other.reservations))
            .then_with(|| self.disk.cmp(&other.disk))
            .then_with(|| self.provider.cmp(&other.provider))
            .then_with(|| key(self).cmp(&key(other)))
    }

    /// Compares positions in a sum. The amount matters only for counted resources.
    fn cmp_slot(&self, other: &Self) -> Ordering {
        self.cmp_kind(other).then_with(|| {
            if self.is_counted() { self.value.cmp(&other.value) } else { Ordering::Equal }
        })
    }

    fn covers(&self, other: &Self) -> bool {
        self.cmp_slot(other).is_eq() && self.value.contains(&other.value)
    }

    /// Subtracts `other`, which must be contained. Returns false if nothing remains.
    pub(super) fn deduct(&mut self, other: &Self) -> bool {
        self.value.subtract(&other.value);
        !self.value.is_empty()
    }

    /// Returns the remainder after subtracting `other`, which must be contained.
    pub(super) fn less(&self, other: &Self) -> Option<Self> {
        if self.value == other.value {
            return None;
        }
        let mut rest = self.clone();
        rest.deduct(other).then_some(rest)
    }
}

/// Orders by kind first, so that positions in a sum do not depend on amounts.
impl Ord for Resource {
    fn cmp(&self, other: &Self) -> Ordering {
        self.cmp_kind(other).then_with(|| self.value.cmp(&other.value))
    }
}

impl PartialOrd for Resource {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Value {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Scalar(scalar) => scalar.0 <= 0,
            Self::Ranges(ranges) => ranges.is_empty(),
            Self::Set(set) => set.is_empty(),
        }
    }

    /// Returns a scalar's value in thousandths, and 0 for ranges and sets.
    pub(crate) fn thousandths(&self) -> i64 {
        match self {
            Self::Scalar(scalar) => scalar.0,
            Self::Ranges(_) | Self::Set(_) => 0,
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Scalar(_) => 0,
            Self::Ranges(_) => 1,
            Self::Set(_) => 2,
        }
    }

    fn add(&mut self, other: &Self) {
        match (self, other) {
            (Self::Scalar(a), Self::Scalar(b)) => a.0 = a.0.saturating_add(b.0),
            (Self::Ranges(a), Self::Ranges(b)) => a.add(b),
            (Self::Set(a), Self::Set(b)) => a.extend(b.iter().cloned()),
            _ => {}
        }
    }

    fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Scalar(a), Self::Scalar(b)) => a >= b,
            (Self::Ranges(a), Self::Ranges(b)) => a.contains(b),
            (Self::Set(a), Self::Set(b)) => a.is_superset(b),
            _ => false,
        }
    }

    fn subtract(&mut self, other: &Self) {
        match (self, other) {
            (Self::Scalar(a), Self::Scalar(b)) => a.0 = a.0.saturating_sub(b.0),
            (Self::Ranges(a), Self::Ranges(b)) => a.subtract(b),
            (Self::Set(a), Self::Set(b)) => a.retain(|item| !b.contains(item)),
            _ => {}
        }
    }
}
