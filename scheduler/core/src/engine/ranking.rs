//! Orders the offers of one pass for one workload, and scores only as many of them as that takes.

use std::collections::BTreeSet;

use crate::placement::{Demand, SAMPLE, Score};

/// An offer's score, and its distance from the first offer that was scored.
pub(super) type Entry = (Score, usize);

/// The offers that may suit a workload, best first.
pub(super) struct Ranking {
    entries: BTreeSet<Entry>,
    first: usize,
    scored: usize,
    offers: usize,
}

impl Ranking {
    /// Starts at the offer with the position `first`, which wins ties.
    pub(super) fn new(first: usize, offers: usize) -> Self {
        Self { entries: BTreeSet::new(), first, scored: 0, offers }
    }

    /// Returns the position of an entry's offer.
    pub(super) fn position(&self, distance: usize) -> usize {
        (self.first + distance) % self.offers
    }

    /// Removes the best offer. `score` returns the current score of a position, unless that offer is too small.
    pub(super) fn pop(
        &mut self,
        demand: &Demand,
        score: impl Fn(usize) -> Option<Score>,
    ) -> Option<Entry> {
        loop {
            while self.scored < self.offers
                && (self.entries.len() < SAMPLE
                    || self.entries.first().is_some_and(|(best, _)| !best.has_no_drawback(demand)))
            {
                let distance = self.scored;
                self.entries.extend(score(self.position(distance)).map(|new| (new, distance)));
                self.scored += 1;
            }
            let (earlier, distance) = self.entries.pop_first()?;
            match score(self.position(distance)) {
                Some(current) if current <= earlier => return Some((current, distance)),
                Some(current) => self.push((current, distance)),
                None => {}
            }
        }
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.entries.insert(entry);
    }

    /// Iterates over the remaining offers, with their positions.
    pub(super) fn rest(&self) -> impl Iterator<Item = (&Score, usize)> {
        self.entries.iter().map(|(score, distance)| (score, self.position(*distance)))
    }
}
