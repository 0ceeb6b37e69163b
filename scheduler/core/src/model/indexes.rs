//! A set of a run's indexes. A million of them take at most 250 KB, however they are scattered.

use std::fmt;
use std::ops::{Range, RangeInclusive};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

const WORD_BITS: u32 = u64::BITS;

/// A sparse bitmap. It has no word that is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Indexes(OrdMap<u32, u64>);

impl Indexes {
    /// Builds the set of all indexes in a range.
    pub fn of_range(range: Range<u32>) -> Self {
        let words = range.start / WORD_BITS..range.end.div_ceil(WORD_BITS);
        let word = |key| (key, mask_from(key, range.start) & !mask_from(key, range.end));
        Self(words.map(word).filter(|(_, bits)| *bits != 0).collect())
    }

    /// Adds an index.
    pub fn insert(&mut self, index: u32) {
        *self.0.entry(index / WORD_BITS).or_insert(0) |= 1 << (index % WORD_BITS);
    }

    /// Adds the indexes of another set that are at least `first`.
    pub fn add_from(&mut self, other: &Self, first: u32) {
        for (key, bits) in other.words_from(first) {
            *self.0.entry(key).or_insert(0) |= bits;
        }
    }

    /// Returns whether the set has an index.
    pub fn contains(&self, index: u32) -> bool {
        self.0.get(&(index / WORD_BITS)).is_some_and(|it| (it >> (index % WORD_BITS)) & 1 == 1)
    }

    /// Returns whether the set has no index.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts the indexes.
    pub fn len(&self) -> u32 {
        self.0.values().map(|it| it.count_ones()).sum()
    }

    /// Iterates over the indexes that are at least `first`, in ascending order.
    pub fn starting_at(&self, first: u32) -> impl Iterator<Item = u32> {
        self.words_from(first).flat_map(|(key, bits)| {
            let rest = |it: &u64| Some(it & (it - 1)).filter(|it| *it != 0);
            std::iter::successors(Some(bits), rest)
                .map(move |it| key * WORD_BITS + it.trailing_zeros())
        })
    }

    /// Iterates over the maximal ranges of consecutive indexes.
    pub fn ranges(&self) -> impl Iterator<Item = RangeInclusive<u32>> {
        let mut indexes = self.starting_at(0).peekable();
        std::iter::from_fn(move || {
            let first = indexes.next()?;
            let mut last = first;
            while let Some(next) = indexes.next_if(|it| *it - 1 == last) {
                last = next;
            }
            Some(first..=last)
        })
    }

    /// Formats at most `limit` ranges, such as `3,7-9`. If there are more, the text ends with `,...`.
    pub fn abbreviate(&self, limit: usize) -> String {
        let mut ranges = self.ranges();
        let text = |it: RangeInclusive<u32>| match it.into_inner() {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        };
        let mut parts: Vec<String> = ranges.by_ref().take(limit).map(text).collect();
        parts.extend(ranges.next().map(|_| "...".to_owned()));
        parts.join(",")
    }

    fn words_from(&self, first: u32) -> impl Iterator<Item = (u32, u64)> {
        let words = self.0.range(first / WORD_BITS..);
        words.map(move |(key, it)| (*key, it & mask_from(*key, first))).filter(|(_, it)| *it != 0)
    }
}

/// Returns the bits of a word whose indexes are at least `first`.
fn mask_from(key: u32, first: u32) -> u64 {
    u64::MAX.checked_shl(first.saturating_sub(key * WORD_BITS)).unwrap_or(0)
}

impl FromIterator<u32> for Indexes {
    fn from_iter<I: IntoIterator<Item = u32>>(indexes: I) -> Self {
        let mut set = Self::default();
        for index in indexes {
            set.insert(index);
        }
        set
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.abbreviate(usize::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ranges_and_unions_agree_with_a_plain_set() {
        let scattered: Indexes = (0..300).filter(|it| it % 7 < 2).collect();
        for (start, end) in [(0, 0), (0, 64), (1, 63), (63, 65), (64, 64), (70, 70), (5, 200)] {
            let mut set = Indexes::of_range(start..end);
            assert_eq!(set, (start..end).collect());
            set.add_from(&scattered, end);
            let plain: BTreeSet<u32> =
                (start..end).chain((end..300).filter(|it| it % 7 < 2)).collect();
            assert!(set.starting_at(3).eq(plain.range(3..).copied()), "{start}..{end}");
            assert!((0..400).all(|it| set.contains(it) == plain.contains(&it)));
            assert_eq!(set.len() as usize, plain.len());
        }
    }

    #[test]
    fn consecutive_indexes_are_shown_as_ranges() {
        let set: Indexes = [0, 3, 63, 64, 65, 999_999].into_iter().collect();
        assert_eq!(set.to_string(), "0,3,63-65,999999");
        assert_eq!(set.abbreviate(2), "0,3,...");
    }

    #[test]
    fn every_other_of_a_million_indexes_stays_small() {
        let set: Indexes = (0..1_000_000).step_by(2).collect();
        assert!(rmp_serde::to_vec_named(&set).expect("it encodes").len() < 250_000);
    }
}
