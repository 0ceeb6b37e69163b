//! Caches pages of entries and their starting states for stepping in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::batches::Next;
use history::journal::Journal;
use history::line::Line;
use history::past::{Past, PastError};
use history::{LineRenderer, Place};
use statemachine::{Batch, Event, State, Time, apply};

use super::action::Way;

/// Entries per page.
const ENTRIES: u64 = 256;
/// A jump to an uncached position also replays this many earlier pages, so that stepping back is fast.
const LOOK_BACK_PAGES: u64 = 16;
/// Limits of the cached page states and the cached pages. A full state cache drops every other state.
const STATES_MAX: usize = 256;
const PAGES_MAX: usize = 8;

/// An event's position: its page and its offset in the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stop {
    page: u64,
    at: usize,
}

impl Stop {
    /// Returns another position on the same page.
    #[must_use]
    pub(super) fn with(self, at: usize) -> Self {
        Self { at, ..self }
    }
}

/// A run of consecutive entries.
#[derive(Debug)]
pub(super) struct Page {
    before: State,
    /// The state to resume from after each gap, by the offset of the following event.
    behind: BTreeMap<usize, State>,
    batches: Vec<(Place, Batch)>,
    /// One line per event.
    pub(super) lines: Vec<Line>,
}

/// The page cache of a journal.
#[derive(Debug)]
pub(super) struct Pages {
    journal: Journal,
    /// The entry after which the oldest state is known.
    first: u64,
    /// The state before each page or, if that is in a gap, the state after the gap.
    states: BTreeMap<u64, Past>,
    /// Recently read pages.
    recent: BTreeMap<u64, Arc<Page>>,
}

impl Page {
    /// Applies the first `count` events, and calls `visit` with each offset and the states before and after it.
    pub(super) fn replay(&self, count: usize, mut visit: impl FnMut(usize, &State, &State)) {
        let mut state = self.before.clone();
        let mut effects = Vec::new();
        for (at, (time, event)) in self.events().enumerate().take(count) {
            let before = self.behind.get(&at).unwrap_or(&state).clone();
            state = before.clone();
            apply(&mut state, time, event, &mut effects);
            effects.clear();
            visit(at, &before, &state);
        }
    }

    fn events(&self) -> impl Iterator<Item = (Time, &Event)> {
        self.batches.iter().flat_map(|(_, batch)| {
            batch.records.iter().flat_map(|it| &it.events).map(|event| (batch.at, event))
        })
    }

    /// Returns whether this event is the last of its entry.
    pub(super) fn ends_entry(&self, at: usize) -> bool {
        let index = |at: usize| self.lines.get(at).map(|line| line.index);
        index(at) != index(at + 1)
    }
}

impl Pages {
    /// Creates an empty cache. Fails if the journal has no readable base state.
    pub(super) fn new(journal: Journal) -> Result<Self, PastError> {
        let first = if journal.is_whole() { 0 } else { journal.extent()?.first };
        Ok(Self { journal, first, states: BTreeMap::new(), recent: BTreeMap::new() })
    }

    pub(super) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the page of a position.
    pub(super) fn page(&mut self, stop: Stop) -> Result<Arc<Page>, PastError> {
        if let Some(page) = self.recent.get(&stop.page) {
            return Ok(page.clone());
        }
        let before = self.before(stop.page)?;
        let page = Arc::new(self.read(stop.page, before)?);
        if self.recent.len() >= PAGES_MAX {
            // Evict the farthest page.
            let far = |page: &u64| page.abs_diff(stop.page);
            let farthest = self.recent.keys().copied().max_by_key(far);
            farthest.and_then(|page| self.recent.remove(&page));
        }
        self.recent.insert(stop.page, page.clone());
        Ok(page)
    }

    /// Returns the line of an event.
    pub(super) fn line(&mut self, stop: Stop) -> Result<Line, PastError> {
        // A `Stop` is only created for an existing event.
        Ok(self.page(stop)?.lines[stop.at].clone())
    }

    /// Returns the states before and after an event.
    pub(super) fn around(&mut self, stop: Stop) -> Result<(State, State), PastError> {
        let page = self.page(stop)?;
        let mut around = (page.before.clone(), page.before.clone());
        page.replay(stop.at + 1, |_, before, after| around = (before.clone(), after.clone()));
        Ok(around)
    }

    /// Returns the first event after entry `index` or, if there is none, the last event.
    pub(super) fn after(&mut self, index: u64) -> Result<Option<Stop>, PastError> {
        let stop = Stop { page: index.max(self.first) / ENTRIES, at: 0 };
        let at = self.page(stop)?.lines.partition_point(|line| line.index <= index);
        let stop = Stop { at, ..stop };
        if at < self.page(stop)?.lines.len() {
            return Ok(Some(stop));
        }
        match self.next_page(stop)? {
            Some(next) => Ok(Some(next)),
            None => self.previous(stop),
        }
    }

    /// Returns the last event of the journal.
    pub(super) fn last(&mut self) -> Result<Option<Stop>, PastError> {
        self.after(self.journal.last().unwrap_or(0))
    }

    /// Returns the next event.
    pub(super) fn next(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        let next = Stop { at: stop.at + 1, ..stop };
        if next.at < self.page(stop)?.lines.len() { Ok(Some(next)) } else { self.next_page(stop) }
    }

    /// Returns the previous event.
    pub(super) fn previous(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        match stop.at.checked_sub(1) {
            Some(at) => Ok(Some(Stop { at, ..stop })),
            None => self.previous_page(stop),
        }
    }

    /// Returns the first event after this page.
    pub(super) fn next_page(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        let last = self.journal.last().unwrap_or(0) / ENTRIES;
        for page in stop.page + 1..=last {
            let first = Stop { page, at: 0 };
            if !self.page(first)?.lines.is_empty() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Returns the last event before this page.
    pub(super) fn previous_page(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        for page in (self.first / ENTRIES..stop.page).rev() {
            let stop = Stop { page, at: 0 };
            if let Some(at) = self.page(stop)?.lines.len().checked_sub(1) {
                return Ok(Some(Stop { at, ..stop }));
            }
        }
        Ok(None)
    }

    /// Returns the nearest other page in one direction that contains one of `entries`, which must have events.
    pub(super) fn nearest(&self, entries: &[u64], stop: Stop, way: Way) -> Option<Stop> {
        let known = entries.iter().filter(|index| **index > self.first);
        let mut pages = known.map(|index| index / ENTRIES);
        let page = match way {
            Way::On => pages.find(|page| *page > stop.page),
            Way::Back => pages.rfind(|page| *page < stop.page),
        };
        page.map(|page| Stop { page, at: 0 })
    }

    /// Returns the first entry of a position's page, which may have no event.
    pub(super) fn first_entry(&self, stop: Stop) -> u64 {
        self.begin(stop.page)
    }

    /// Returns the first entry of a page that can be applied.
    fn begin(&self, page: u64) -> u64 {
        (page * ENTRIES).max(self.first + 1)
    }

    /// Returns the state before a page, replayed from the nearest cached state or from a snapshot.
    fn before(&mut self, page: u64) -> Result<Past, PastError> {
        let known = self.states.range(..=page).next_back();
        let (mut at, mut past) = match known {
            Some((at, past)) if page - at <= LOOK_BACK_PAGES => (*at, past.clone()),
            _ => {
                let at = page.saturating_sub(LOOK_BACK_PAGES).max(self.first / ENTRIES);
                (at, self.journal.past_or_next(self.begin(at) - 1)?)
            }
        };
        loop {
            self.cache_state(at, &past);
            if at == page {
                return Ok(past);
            }
            let end = self.begin(at + 1) - 1;
            for next in self.journal.next_after(past.index, end) {
                match next? {
                    Next::Batch(_, batch) => batch.apply(&mut past.state),
                    Next::Behind(_, behind) => past = *behind,
                }
            }
            past.index = past.index.max(end);
            at += 1;
        }
    }

    fn cache_state(&mut self, page: u64, past: &Past) {
        if self.states.len() >= STATES_MAX {
            let mut stays = false;
            self.states.retain(|_, _| {
                stays = !stays;
                stays
            });
        }
        self.states.insert(page, past.clone());
    }

    fn read(&self, page: u64, Past { index, state }: Past) -> Result<Page, PastError> {
        let mut renderer = LineRenderer::after(&state);
        let (mut behind, mut batches, mut lines) = (BTreeMap::new(), Vec::new(), Vec::new());
        for next in self.journal.next_after(index, self.begin(page + 1) - 1) {
            match next? {
                Next::Batch(place, batch) => {
                    lines.extend(renderer.render_batch(place, &batch));
                    batches.push((place, batch));
                }
                Next::Behind(_, past) => {
                    renderer = LineRenderer::after(&past.state);
                    behind.insert(lines.len(), past.state);
                }
            }
        }
        Ok(Page { before: state, behind, batches, lines })
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use history::moment::Moment;
    use history::testing::{Step, Tape, story, with_gap, written};

    /// Writes the standard scenario followed by more than a page of entries.
    fn long() -> (TempDir, Pages) {
        let mut batches = story();
        let last = batches[batches.len() - 1].clone();
        batches.extend((0..ENTRIES + 9).map(|_| last.clone()));
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        (dir, Pages::new(journal).expect("pages"))
    }

    #[test]
    fn stepping_back_retraces_stepping_forward() {
        let (_dir, mut pages) = long();
        let mut stop = pages.after(0).expect("readable").expect("an event");
        let mut way = vec![stop];
        while let Some(next) = pages.next(stop).expect("readable") {
            stop = next;
            way.push(stop);
        }
        assert_eq!(pages.last().expect("readable"), Some(stop));
        assert_eq!(way.len() as u64, story().len() as u64 + ENTRIES + 9);
        for expected in way.iter().rev().skip(1) {
            stop = pages.previous(stop).expect("readable").expect("an event");
            assert_eq!(stop, *expected);
        }
        assert_eq!(pages.previous(stop).expect("readable"), None);
    }

    #[test]
    fn states_around_an_event_match_the_journal() {
        let (_dir, mut pages) = long();
        let last = pages.journal().last().expect("entries");
        for index in [5, last / 2, last] {
            let stop = pages.after(index - 1).expect("readable").expect("an event");
            let line = pages.line(stop).expect("readable");
            assert_eq!(line.index, index);
            let (before, after) = pages.around(stop).expect("readable");
            let past = |index| pages.journal().past(Moment::Index(index)).expect("a past").state;
            assert_eq!((before, after), (past(index - 1), past(index)));
        }
    }

    #[test]
    fn gaps_are_stepped_over() {
        let (_dir, journal) = with_gap(&Tape::of_agents().batches(), 20..22);
        let (first, last) = journal.gaps().next().expect("a gap");
        let mut pages = Pages::new(journal).expect("pages");
        let mut stop = pages.last().expect("readable");
        let mut seen = Vec::new();
        while let Some(at) = stop {
            let index = pages.line(at).expect("readable").index;
            if seen.last() != Some(&index) {
                let (_, after) = pages.around(at).expect("readable");
                let past = pages.journal().past(Moment::Index(index)).expect("not in the gap");
                assert_eq!(after, past.state, "after entry {index}");
                seen.push(index);
            }
            stop = pages.previous(at).expect("readable");
        }
        assert!(seen.contains(&(first - 1)) && seen.contains(&(last + 2)), "{seen:?}");
    }
}
