//! Caches pages of entries and their starting states for stepping in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;

use history::batches::Next;
use history::journal::Journal;
use history::line::Line;
use history::past::{Past, PastError};
use history::renderer::{LineRenderer, Place};
use statemachine::{Batch, Event, State, Time, apply};

use super::action::Way;

/// Entries of a page.
const ENTRIES: u64 = 256;
/// So many pages before one that is far from all known ones are folded, too: who goes back from there
/// finds them.
const BEFORE: u64 = 16;
/// States of so many pages are kept, and pages themselves; then every other one is let go.
const KEPT_MAX: usize = 256;
const PAGES_MAX: usize = 8;

/// An event's place: its page, and how many events of the page come before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stop {
    page: u64,
    at: usize,
}

impl Stop {
    /// Another event of the same page.
    #[must_use]
    pub(super) fn with(self, at: usize) -> Self {
        Self { at, ..self }
    }
}

/// Some entries that follow one another.
#[derive(Debug)]
pub(super) struct Page {
    before: State,
    /// Before which event something is missing, and the state that it goes on from.
    behind: BTreeMap<usize, State>,
    batches: Vec<(Place, Batch)>,
    /// What each event says.
    pub(super) lines: Vec<Line>,
}

/// The pages of a journal.
#[derive(Debug)]
pub(super) struct Pages {
    journal: Journal,
    /// Entry after which the first state is known.
    first: u64,
    /// States before pages; where something is missing, from behind that.
    kept: BTreeMap<u64, Past>,
    /// Those that were read last.
    recent: BTreeMap<u64, Arc<Page>>,
}

impl Page {
    /// Folds its first events; `see` is told of each, with the states before and after it.
    pub(super) fn fold(&self, count: usize, mut see: impl FnMut(usize, &State, &State)) {
        let mut state = self.before.clone();
        let mut effects = Vec::new();
        for (at, (time, event)) in self.events().enumerate().take(count) {
            let before = self.behind.get(&at).unwrap_or(&state).clone();
            state = before.clone();
            apply(&mut state, time, event, &mut effects);
            effects.clear();
            see(at, &before, &state);
        }
    }

    fn events(&self) -> impl Iterator<Item = (Time, &Event)> {
        self.batches.iter().flat_map(|(_, batch)| {
            batch.records.iter().flat_map(|it| &it.events).map(|event| (batch.at, event))
        })
    }

    /// Whether this event is the last of its entry.
    pub(super) fn ends_entry(&self, at: usize) -> bool {
        let index = |at: usize| self.lines.get(at).map(|line| line.index);
        index(at) != index(at + 1)
    }
}

impl Pages {
    /// Begins to go through a journal.
    ///
    /// # Errors
    /// When nothing can be folded, or read.
    pub(super) fn new(journal: Journal) -> Result<Self, PastError> {
        let first = if journal.is_whole() { 0 } else { journal.extent()?.first };
        Ok(Self { journal, first, kept: BTreeMap::new(), recent: BTreeMap::new() })
    }

    /// The journal.
    pub(super) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// The page that a stop is on.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn page(&mut self, stop: Stop) -> Result<Arc<Page>, PastError> {
        if let Some(page) = self.recent.get(&stop.page) {
            return Ok(page.clone());
        }
        let before = self.before(stop.page)?;
        let page = Arc::new(self.read(stop.page, before)?);
        if self.recent.len() >= PAGES_MAX {
            // the one that is farthest from here
            let far = |page: &u64| page.abs_diff(stop.page);
            let farthest = self.recent.keys().copied().max_by_key(far);
            farthest.and_then(|page| self.recent.remove(&page));
        }
        self.recent.insert(stop.page, page.clone());
        Ok(page)
    }

    /// What an event says.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn line(&mut self, stop: Stop) -> Result<Line, PastError> {
        // stops are given out for events that are there
        Ok(self.page(stop)?.lines[stop.at].clone())
    }

    /// The states before and after an event.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn around(&mut self, stop: Stop) -> Result<(State, State), PastError> {
        let page = self.page(stop)?;
        let mut around = (page.before.clone(), page.before.clone());
        page.fold(stop.at + 1, |_, before, after| around = (before.clone(), after.clone()));
        Ok(around)
    }

    /// The first event after everything up to an entry; the last one there is, if there is none.
    ///
    /// # Errors
    /// When something cannot be read.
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

    /// The last event of all.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn last(&mut self) -> Result<Option<Stop>, PastError> {
        self.after(self.journal.last().unwrap_or(0))
    }

    /// The next event.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn next(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        let next = Stop { at: stop.at + 1, ..stop };
        if next.at < self.page(stop)?.lines.len() { Ok(Some(next)) } else { self.next_page(stop) }
    }

    /// The event before.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn previous(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        match stop.at.checked_sub(1) {
            Some(at) => Ok(Some(Stop { at, ..stop })),
            None => self.previous_page(stop),
        }
    }

    /// The first event after this page.
    ///
    /// # Errors
    /// When something cannot be read.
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

    /// The last event before this page.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(super) fn previous_page(&mut self, stop: Stop) -> Result<Option<Stop>, PastError> {
        for page in (self.first / ENTRIES..stop.page).rev() {
            let stop = Stop { page, at: 0 };
            if let Some(at) = self.page(stop)?.lines.len().checked_sub(1) {
                return Ok(Some(Stop { at, ..stop }));
            }
        }
        Ok(None)
    }

    /// The nearest page beyond this one that has one of these entries, which hold decisions.
    pub(super) fn nearest(&self, entries: &[u64], stop: Stop, way: Way) -> Option<Stop> {
        let known = entries.iter().filter(|index| **index > self.first);
        let mut pages = known.map(|index| index / ENTRIES);
        let page = match way {
            Way::On => pages.find(|page| *page > stop.page),
            Way::Back => pages.rfind(|page| *page < stop.page),
        };
        page.map(|page| Stop { page, at: 0 })
    }

    /// Where the page of a stop begins, which may have no event.
    pub(super) fn first_entry(&self, stop: Stop) -> u64 {
        self.begin(stop.page)
    }

    /// The first entry of a page that can be folded.
    fn begin(&self, page: u64) -> u64 {
        (page * ENTRIES).max(self.first + 1)
    }

    /// The state before a page: from the nearest one that is known, or else from the journal's snapshots.
    fn before(&mut self, page: u64) -> Result<Past, PastError> {
        let known = self.kept.range(..=page).next_back();
        let (mut at, mut past) = match known {
            Some((at, past)) if page - at <= BEFORE => (*at, past.clone()),
            _ => {
                let at = page.saturating_sub(BEFORE).max(self.first / ENTRIES);
                (at, self.journal.past_or_next(self.begin(at) - 1)?)
            }
        };
        loop {
            self.keep(at, &past);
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

    fn keep(&mut self, page: u64, past: &Past) {
        if self.kept.len() >= KEPT_MAX {
            let mut stays = false;
            self.kept.retain(|_, _| {
                stays = !stays;
                stays
            });
        }
        self.kept.insert(page, past.clone());
    }

    fn read(&self, page: u64, Past { index, state }: Past) -> Result<Page, PastError> {
        let mut renderer = LineRenderer::after(&state);
        let (mut behind, mut batches, mut lines) = (BTreeMap::new(), Vec::new(), Vec::new());
        for next in self.journal.next_after(index, self.begin(page + 1) - 1) {
            match next? {
                Next::Batch(place, batch) => {
                    lines.extend(renderer.tell(place, &batch));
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

    /// The story, and after it more entries than a page has.
    fn long() -> (TempDir, Pages) {
        let mut batches = story();
        let last = batches[batches.len() - 1].clone();
        batches.extend((0..ENTRIES + 9).map(|_| last.clone()));
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        (dir, Pages::new(journal).expect("pages"))
    }

    #[test]
    fn forward_and_back_are_the_same_way() {
        let (_dir, mut pages) = long();
        let mut stop = pages.after(0).expect("sound").expect("an event");
        let mut way = vec![stop];
        while let Some(next) = pages.next(stop).expect("sound") {
            stop = next;
            way.push(stop);
        }
        assert_eq!(pages.last().expect("sound"), Some(stop));
        assert_eq!(way.len() as u64, story().len() as u64 + ENTRIES + 9);
        for expected in way.iter().rev().skip(1) {
            stop = pages.previous(stop).expect("sound").expect("an event");
            assert_eq!(stop, *expected);
        }
        assert_eq!(pages.previous(stop).expect("sound"), None);
    }

    #[test]
    fn the_states_around_an_event_are_those_of_the_journal() {
        let (_dir, mut pages) = long();
        let last = pages.journal().last().expect("entries");
        for index in [5, last / 2, last] {
            let stop = pages.after(index - 1).expect("sound").expect("an event");
            let line = pages.line(stop).expect("sound");
            assert_eq!(line.index, index);
            let (before, after) = pages.around(stop).expect("sound");
            let past = |index| pages.journal().past(Moment::Index(index)).expect("a past").state;
            assert_eq!((before, after), (past(index - 1), past(index)));
        }
    }

    #[test]
    fn what_is_missing_is_stepped_over() {
        let (_dir, journal) = with_gap(&Tape::of_agents().batches(), 20..22);
        let (first, last) = journal.gaps().next().expect("a gap");
        let mut pages = Pages::new(journal).expect("pages");
        let mut stop = pages.last().expect("sound");
        let mut seen = Vec::new();
        while let Some(at) = stop {
            let index = pages.line(at).expect("sound").index;
            if seen.last() != Some(&index) {
                let (_, after) = pages.around(at).expect("sound");
                let past = pages.journal().past(Moment::Index(index)).expect("not in the gap");
                assert_eq!(after, past.state, "after entry {index}");
                seen.push(index);
            }
            stop = pages.previous(at).expect("sound");
        }
        assert!(seen.contains(&(first - 1)) && seen.contains(&(last + 2)), "{seen:?}");
    }
}
