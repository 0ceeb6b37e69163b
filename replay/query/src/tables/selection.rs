//! Selects one page of a sorted table in a single pass, keeping only the rows that can still reach it.

use std::cmp::Ordering;
use std::ops::Range;

/// Rows that are collected before any is discarded. This many stay in the CPU cache.
const BUFFER_MIN: usize = 512;

/// A sort key and the row's position, which breaks ties.
type Candidate<K> = (K, usize);

pub(super) struct Selection<K> {
    candidates: Vec<Candidate<K>>,
    window: Range<usize>,
    is_descending: bool,
    /// Whether `candidates[window.end]` is known to sort after the page.
    has_bound: bool,
    total: usize,
}

impl<K: Ord> Selection<K> {
    pub(super) fn new(window: Range<usize>, is_descending: bool) -> Self {
        Self { candidates: Vec::new(), window, is_descending, has_bound: false, total: 0 }
    }

    pub(super) fn push(&mut self, key: K) {
        let (candidate, order, end) = ((key, self.total), self.order(), self.window.end);
        self.total += 1;
        if self.has_bound && order(&candidate, &self.candidates[end]).is_gt() {
            return;
        }
        self.candidates.push(candidate);
        if self.candidates.len() >= end.saturating_mul(2).max(BUFFER_MIN) {
            self.candidates.select_nth_unstable_by(end, order);
            self.candidates.truncate(end + 1);
            self.has_bound = true;
        }
    }

    /// Returns the positions of the page's rows, in order.
    pub(super) fn into_page(mut self) -> impl Iterator<Item = usize> {
        let (order, Range { start, end }) = (self.order(), self.window);
        if end < self.candidates.len() {
            self.candidates.select_nth_unstable_by(end, order);
            self.candidates.truncate(end);
        }
        if start < self.candidates.len() {
            self.candidates.select_nth_unstable_by(start, order);
            self.candidates[start..].sort_unstable_by(order);
        }
        self.candidates.into_iter().skip(start).map(|(_, position)| position)
    }

    fn order(&self) -> impl Fn(&Candidate<K>, &Candidate<K>) -> Ordering + Copy + use<K> {
        let is_descending = self.is_descending;
        move |a, b| if is_descending { b.cmp(a) } else { a.cmp(b) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_equals_that_of_a_full_sort() {
        let key = |row: &usize| row * 7919 % 101;
        let mut sorted: Vec<usize> = (0..3000).collect();
        sorted.sort_by_key(key);
        for is_descending in [false, true] {
            for window in [0..0, 0..50, 250..300, 1400..1500, 2990..3040, usize::MAX..usize::MAX] {
                let mut selection = Selection::new(window.clone(), is_descending);
                (0..3000).for_each(|row| selection.push(key(&row)));
                let expected = sorted.iter().copied().take(window.end).skip(window.start);
                assert!(selection.into_page().eq(expected), "{window:?}");
            }
            sorted.reverse();
        }
    }
}
