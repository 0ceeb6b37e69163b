//! Sorted sibling nodes, partitioned by exhausted quota limits and unmet guarantees so that ineligible nodes are
//! skipped in bulk.

use super::queue::{Place, Queue};
use crate::resources::Name;

/// The resources that are told apart, by bit.
const NAMES: [Name; 4] = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];

/// As many as there are different `Names`.
const PARTS_MAX: usize = 2 << NAMES.len();

/// Some of cpus, mem, disk and gpus; and whether something is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Names(u8);

impl Names {
    /// No names, but something is due.
    pub(super) const DUE: Self = Self(1 << NAMES.len());

    /// Those of these that are told apart.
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

/// Whom to look at: by bit, those who may have no more of the names that are the bit's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lookout(u32);

impl Lookout {
    /// Everybody.
    pub(super) const ALL: Self = Self(u32::MAX);
    /// Those who are due something.
    pub(super) const DUE: Self = Self(u32::MAX << Names::DUE.0);

    /// Those who may have all the names of one of these.
    pub(super) fn any_of(alternatives: impl Iterator<Item = Names>) -> Self {
        let found = alternatives.fold(0, |found, wanted| {
            let able = (0..Names::DUE.0).filter(|spent| spent & wanted.0 == 0);
            able.fold(found, |found: u32, spent| found | 1 << spent)
        });
        Self(found | found << Names::DUE.0) // due or not
    }

    fn sees(self, spent: Names) -> bool {
        self.0 >> spent.0 & 1 == 1
    }
}

/// The children of one node.
#[derive(Default)]
pub(super) struct Line {
    /// Those who may have more of everything.
    able: Queue,
    spent: Vec<(Names, Queue)>,
}

impl Line {
    /// All of these, who may have more of everything.
    pub(super) fn new(places: Vec<Place>) -> Self {
        Self { able: places.into(), spent: Vec::new() }
    }

    /// Those of which this holds are due something.
    pub(super) fn part_due(&mut self, is_due: impl Fn(&Place) -> bool) {
        let (due, able): (Vec<_>, Vec<_>) = self.able.iter().partition(|place| is_due(place));
        self.able = able.into();
        *self.part(Names::DUE) = due.into();
    }

    pub(super) fn insert(&mut self, spent: Names, place: Place) {
        self.part(spent).insert(place);
    }

    pub(super) fn remove(&mut self, spent: Names, place: &Place) {
        self.part(spent).remove(place);
    }

    fn part(&mut self, spent: Names) -> &mut Queue {
        if spent == Names::default() {
            return &mut self.able;
        }
        let found = self.spent.iter().position(|part| part.0 == spent);
        let at = found.unwrap_or_else(|| {
            self.spent.push((spent, Queue::EMPTY));
            self.spent.len() - 1
        });
        &mut self.spent[at].1
    }

    /// What none of them may have more of.
    pub(super) fn spent(&self) -> Names {
        if !self.able.is_empty() {
            return Names::default();
        }
        let parts = self.spent.iter().filter(|part| !part.1.is_empty());
        let common = parts.map(|part| part.0).reduce(Names::and).unwrap_or_default();
        common.without(Names::DUE)
    }

    /// Those of them to look at, who comes first first.
    pub(super) fn in_order(&self, lookout: Lookout) -> InOrder<'_> {
        InOrder { line: self, lookout, passed: [0; PARTS_MAX] }
    }
}

/// See [`Line::in_order`]. Mostly the first is taken, so that nothing is prepared for the others.
pub(super) struct InOrder<'a> {
    line: &'a Line,
    lookout: Lookout,
    /// How many of each part, with those who may have more of everything as the first.
    passed: [usize; PARTS_MAX],
}

impl Iterator for InOrder<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let able = std::iter::once((Names::default(), &self.line.able));
        let spent = self.line.spent.iter().map(|part| (part.0, &part.1));
        let parts = able.chain(spent).zip(&mut self.passed);
        let seen = parts.filter(|((names, _), _)| self.lookout.sees(*names));
        let heads = seen.filter_map(|((_, part), passed)| Some((part.get(*passed)?, passed)));
        let (place, passed) = heads.min_by_key(|head| head.0)?;
        *passed += 1;
        Some(place.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(bits: u8) -> Names {
        Names(bits)
    }

    fn check(alternatives: &[u8], want: &[usize]) {
        let mut line = Line::default();
        for (index, spent) in [0, 1, 2, 1, 3, 0, 15].into_iter().enumerate() {
            line.insert(names(spent), (10 - index as u64, 0, index));
        }
        let lookout = Lookout::any_of(alternatives.iter().map(|bits| names(*bits)));
        assert_eq!(line.in_order(lookout).collect::<Vec<_>>(), want, "{alternatives:?}");
    }

    #[test]
    fn those_are_seen_who_may_have_what_is_wanted() {
        check(&[0], &[6, 5, 4, 3, 2, 1, 0]);
        check(&[1], &[5, 2, 0]);
        check(&[2], &[5, 3, 1, 0]);
        check(&[1, 2], &[5, 3, 2, 1, 0]);
        check(&[3], &[5, 0]);
        check(&[4], &[5, 4, 3, 2, 1, 0]);
        check(&[], &[]);
    }

    #[test]
    fn those_that_are_due_something_stand_apart() {
        let mut line = Line::new((0..4).map(|index| (index as u64, 0, index)).collect());
        line.part_due(|place| place.2 % 2 == 1);
        line.remove(Names::DUE, &(3, 0, 3));
        line.insert(Names::DUE.or(names(1)), (3, 0, 3));
        let check = |lookout: Lookout, want: &[usize]| {
            assert_eq!(line.in_order(lookout).collect::<Vec<_>>(), want, "{lookout:?}");
        };
        check(Lookout::DUE, &[1, 3]);
        check(Lookout::ALL, &[0, 1, 2, 3]);
        check(Lookout::any_of([names(1)].into_iter()), &[0, 1, 2]);
        assert_eq!(line.spent(), names(0));
        line.remove(names(0), &(0, 0, 0));
        line.remove(names(0), &(2, 0, 2));
        line.remove(Names::DUE, &(1, 0, 1));
        assert_eq!(line.spent(), names(1));
    }

    #[test]
    fn what_all_have_spent_the_line_has() {
        let mut line = Line::default();
        assert_eq!(line.spent(), names(0));
        line.insert(names(3), (1, 0, 1));
        assert_eq!(line.spent(), names(3));
        line.insert(names(6), (2, 0, 2));
        assert_eq!(line.spent(), names(2));
        line.insert(names(0), (3, 0, 3));
        assert_eq!(line.spent(), names(0));
        line.remove(names(0), &(3, 0, 3));
        line.remove(names(3), &(1, 0, 1));
        assert_eq!(line.spent(), names(6));
    }
}
