//! Sorted sibling nodes, partitioned by exhausted quota limits and unmet guarantees so that ineligible nodes are
//! skipped in bulk.

use super::queue::{Position, Queue};
use crate::types::resources::Name;

/// The resources tracked in a [`ResourceFlags`], by bit.
const NAMES: [Name; 4] = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];

/// The number of distinct [`ResourceFlags`] values.
const PARTS_MAX: usize = 2 << NAMES.len();

/// A subset of cpus, mem, disk and gpus, plus a flag for an unmet guarantee.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ResourceFlags(u8);

impl ResourceFlags {
    /// Only the flag for an unmet guarantee.
    pub(super) const DUE: Self = Self(1 << NAMES.len());

    /// Returns the flags of the tracked resources among `names`.
    pub(super) fn of<'n>(names: impl Iterator<Item = &'n Name>) -> Self {
        let bit = |name| NAMES.iter().position(|it| it == name).map_or(0, |bit| 1 << bit);
        Self(names.map(bit).fold(0, |some, bit| some | bit))
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// Selects partitions by their exhausted resources: bit `n` selects the partition whose flags are `n`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionMask(u32);

impl PartitionMask {
    /// Selects all partitions.
    pub(super) const ALL: Self = Self(u32::MAX);
    /// Selects the partitions with unmet guarantees.
    pub(super) const DUE: Self = Self(u32::MAX << ResourceFlags::DUE.0);

    /// Selects the partitions that have exhausted no resource of at least one alternative.
    pub(super) fn any_of(alternatives: impl Iterator<Item = ResourceFlags>) -> Self {
        let found = alternatives.fold(0, |found, required| {
            let unrestricted =
                (0..ResourceFlags::DUE.0).filter(|exhausted| exhausted & required.0 == 0);
            unrestricted.fold(found, |found: u32, exhausted| found | 1 << exhausted)
        });
        Self(found | found << ResourceFlags::DUE.0) // With or without an unmet guarantee.
    }

    fn selects(self, exhausted: ResourceFlags) -> bool {
        self.0 >> exhausted.0 & 1 == 1
    }
}

/// The children of one node.
#[derive(Default)]
pub(super) struct Siblings {
    /// The nodes without exhausted resources.
    unrestricted: Queue,
    exhausted: Vec<(ResourceFlags, Queue)>,
}

impl Siblings {
    /// Sorts nodes that have no exhausted resources.
    pub(super) fn new(positions: Vec<Position>) -> Self {
        Self { unrestricted: positions.into(), exhausted: Vec::new() }
    }

    /// Moves the matching nodes to the partition with unmet guarantees.
    pub(super) fn part_due(&mut self, is_due: impl Fn(&Position) -> bool) {
        let (due, unrestricted): (Vec<_>, Vec<_>) =
            self.unrestricted.iter().partition(|position| is_due(position));
        self.unrestricted = unrestricted.into();
        *self.part(ResourceFlags::DUE) = due.into();
    }

    pub(super) fn insert(&mut self, exhausted: ResourceFlags, position: Position) {
        self.part(exhausted).insert(position);
    }

    pub(super) fn remove(&mut self, exhausted: ResourceFlags, position: &Position) {
        self.part(exhausted).remove(position);
    }

    fn part(&mut self, exhausted: ResourceFlags) -> &mut Queue {
        if exhausted == ResourceFlags::default() {
            return &mut self.unrestricted;
        }
        let found = self.exhausted.iter().position(|part| part.0 == exhausted);
        let at = found.unwrap_or_else(|| {
            self.exhausted.push((exhausted, Queue::EMPTY));
            self.exhausted.len() - 1
        });
        &mut self.exhausted[at].1
    }

    /// Returns the resources that all nodes have exhausted.
    pub(super) fn exhausted(&self) -> ResourceFlags {
        if !self.unrestricted.is_empty() {
            return ResourceFlags::default();
        }
        let parts = self.exhausted.iter().filter(|part| !part.1.is_empty());
        let common = parts.map(|part| part.0).reduce(ResourceFlags::and).unwrap_or_default();
        common.without(ResourceFlags::DUE)
    }

    /// Returns the nodes of the selected partitions in allocation order.
    pub(super) fn in_order(&self, mask: PartitionMask) -> InOrder<'_> {
        InOrder { line: self, mask, consumed: [0; PARTS_MAX] }
    }
}

/// See [`Siblings::in_order`]. Merges lazily, because usually the first node is chosen.
pub(super) struct InOrder<'a> {
    line: &'a Siblings,
    mask: PartitionMask,
    /// The number of nodes consumed from each partition, starting with the unrestricted one.
    consumed: [usize; PARTS_MAX],
}

impl Iterator for InOrder<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let unrestricted = std::iter::once((ResourceFlags::default(), &self.line.unrestricted));
        let exhausted = self.line.exhausted.iter().map(|part| (part.0, &part.1));
        let parts = unrestricted.chain(exhausted).zip(&mut self.consumed);
        let selected = parts.filter(|((names, _), _)| self.mask.selects(*names));
        let heads =
            selected.filter_map(|((_, part), consumed)| Some((part.get(*consumed)?, consumed)));
        let (position, consumed) = heads.min_by_key(|head| head.0)?;
        *consumed += 1;
        Some(position.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(bits: u8) -> ResourceFlags {
        ResourceFlags(bits)
    }

    fn check(alternatives: &[u8], expected: &[usize]) {
        let mut line = Siblings::default();
        for (index, exhausted) in [0, 1, 2, 1, 3, 0, 15].into_iter().enumerate() {
            line.insert(names(exhausted), (10 - index as u64, 0, index));
        }
        let mask = PartitionMask::any_of(alternatives.iter().map(|bits| names(*bits)));
        assert_eq!(line.in_order(mask).collect::<Vec<_>>(), expected, "{alternatives:?}");
    }

    #[test]
    fn a_mask_selects_nodes_with_the_required_resources() {
        check(&[0], &[6, 5, 4, 3, 2, 1, 0]);
        check(&[1], &[5, 2, 0]);
        check(&[2], &[5, 3, 1, 0]);
        check(&[1, 2], &[5, 3, 2, 1, 0]);
        check(&[3], &[5, 0]);
        check(&[4], &[5, 4, 3, 2, 1, 0]);
        check(&[], &[]);
    }

    #[test]
    fn unmet_guarantees_have_their_own_partitions() {
        let mut line = Siblings::new((0..4).map(|index| (index as u64, 0, index)).collect());
        line.part_due(|position| position.2 % 2 == 1);
        line.remove(ResourceFlags::DUE, &(3, 0, 3));
        line.insert(ResourceFlags::DUE.or(names(1)), (3, 0, 3));
        let check = |mask: PartitionMask, expected: &[usize]| {
            assert_eq!(line.in_order(mask).collect::<Vec<_>>(), expected, "{mask:?}");
        };
        check(PartitionMask::DUE, &[1, 3]);
        check(PartitionMask::ALL, &[0, 1, 2, 3]);
        check(PartitionMask::any_of([names(1)].into_iter()), &[0, 1, 2]);
        assert_eq!(line.exhausted(), names(0));
        line.remove(names(0), &(0, 0, 0));
        line.remove(names(0), &(2, 0, 2));
        line.remove(ResourceFlags::DUE, &(1, 0, 1));
        assert_eq!(line.exhausted(), names(1));
    }

    #[test]
    fn exhausted_resources_are_those_common_to_all_nodes() {
        let mut line = Siblings::default();
        assert_eq!(line.exhausted(), names(0));
        line.insert(names(3), (1, 0, 1));
        assert_eq!(line.exhausted(), names(3));
        line.insert(names(6), (2, 0, 2));
        assert_eq!(line.exhausted(), names(2));
        line.insert(names(0), (3, 0, 3));
        assert_eq!(line.exhausted(), names(0));
        line.remove(names(0), &(3, 0, 3));
        line.remove(names(3), &(1, 0, 1));
        assert_eq!(line.exhausted(), names(6));
    }
}
