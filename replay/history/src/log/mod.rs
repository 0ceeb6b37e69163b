//! Reads and searches the event log.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use ::journal::{Kind, ReadError};
use statemachine::{OfferId, TaskId};

use crate::decoded::{Decoded, Decoding, Item};
use crate::facts::{Fact, Facts};
use crate::filter::{Field, Filter};
use crate::item::rows;
use crate::journal::{Journal, JournalError};
use crate::line::{BLANK, Line, MEMBERSHIP};
use crate::moment::Moment;
use crate::names::Names;
use crate::past::PastError;
use crate::place::Place;
use crate::renderer::{LineRenderer, line_at};
use crate::subjects::IndexKey;
use crate::suggest::{Unknown, near};
use crate::workloads::{Scope, Selection};

/// The initial window searched for the last lines, in entries, and its growth factor.
const LAST_ENTRIES: u64 = 4096;
const LAST_GROWTH: u64 = 16;
/// The number of entries after a launch that are searched for the success of a task slot's first index.
const FIRST_INDEX_ENTRIES: u64 = 10_000;

/// The location given in "unknown name" errors.
const LOCATION: &str = "in this journal";

/// An iterator over log lines in journal order. Stops after the first error.
#[derive(Debug)]
pub struct Log<'a> {
    entries: Source<'a>,
    /// One past the last entry of the range.
    end: u64,
    place: Bookmark,
    lines: VecDeque<Line>,
}

#[derive(Debug)]
enum Source<'a> {
    /// A sequential scan.
    All(Decoding<'a>),
    /// The candidate entries from the journal's index.
    Found(&'a Journal, std::vec::IntoIter<u64>),
}

impl Iterator for Source<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            // Callers report gaps before they read the log.
            Self::All(entries) => std::iter::from_fn(|| entries.next_with_scheduler())
                .find(|it| !matches!(it, Err(error) if error.is_gap())),
            Self::Found(journal, found) => {
                let index = found.next()?;
                journal.decoded(index..=index).next_with_scheduler()
            }
        }
    }
}

/// A position from which a log can resume when the journal has grown.
#[derive(Clone, Debug)]
pub struct Bookmark {
    /// The next entry to render.
    next: u64,
    renderer: LineRenderer,
    filter: Filter,
    /// Set if only some services and jobs are selected.
    scope: Option<Scope>,
}

/// Returns the lines of the retained entries in `range`.
///
/// # Errors
/// Fails if the snapshot that supplies earlier ids cannot be read.
pub fn log(journal: &Journal, range: RangeInclusive<u64>) -> Result<Log<'_>, JournalError> {
    let first = journal.first();
    let from = (*range.start()).max(first);
    // A snapshot older than the first retained entry misses the ids assigned in between.
    let base = journal.base(from.saturating_sub(1))?.filter(|base| base.index + 1 >= first);
    let is_known = (base.is_some() || journal.is_whole()) && journal.gaps().next().is_none();
    let start = base.as_ref().map_or(first, |base| base.index + 1);
    let mut names = base.map_or_else(Names::at_start, |base| Names::of(&base.state));
    if !is_known {
        // Only later states know the ids assigned in a missing range.
        let Names { placements, offered, .. } = names;
        names = Names::anywhere(journal)?.behind(placements, offered);
    }
    let place = Bookmark {
        next: from,
        renderer: LineRenderer::knowing(names),
        filter: Filter::default(),
        scope: None,
    };
    Ok(place.resume_from(journal, start, *range.end()))
}

/// Returns the matching lines in `range`. A filter on tasks or offers uses the index instead of a scan.
///
/// # Errors
/// Fails if a snapshot or an index cannot be read.
pub fn search<'a>(
    journal: &'a Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
) -> Result<Log<'a>, JournalError> {
    let Some(mut found) = found(journal, filter)? else {
        return Ok(log(journal, range)?.only(filter.clone()));
    };
    // Entries before the range are kept, because they record where tasks were launched.
    found.retain(|index| (journal.first()..=*range.end()).contains(index));
    let renderer = LineRenderer::knowing(Names::anywhere(journal)?);
    let place = Bookmark { next: *range.start(), renderer, filter: filter.clone(), scope: None };
    let mut log = place.resume_from(journal, *range.start(), *range.end());
    log.entries = Source::Found(journal, found.into_iter());
    Ok(log)
}

/// Like [`search`], but keeps only the events of the selected services and jobs, their deployments and their tasks.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn search_within<'a>(
    journal: &'a Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
    selection: &Selection,
) -> Result<Log<'a>, JournalError> {
    let before = range.start().saturating_sub(1);
    let mut log = search(journal, range, filter)?;
    if selection.limits_log() {
        let state = match journal.scheduler_state(before) {
            // Without the state, only the tasks and deployments that start in the range are known.
            Err(JournalError::Read(ReadError::Gap { .. } | ReadError::Purged { .. })) => {
                scheduler_core::State::default()
            }
            state => state?,
        };
        log.place.scope = Some(Scope::new(selection.clone(), &state));
    }
    Ok(log)
}

/// Parses a full or short offer id.
pub fn offer_number(text: &str) -> Option<OfferId> {
    text.rsplit('O').next()?.parse().ok().map(OfferId)
}

/// Returns the index's candidate entries for the filter, or `None` if the index cannot serve it.
fn found(journal: &Journal, filter: &Filter) -> Result<Option<Vec<u64>>, JournalError> {
    let tasks: Vec<TaskId> = filter.names(Field::Task).map(TaskId::from).collect();
    let offers: Vec<OfferId> = filter.names(Field::Offer).filter_map(offer_number).collect();
    let keys: Vec<IndexKey<'_>> = match (&*tasks, &*offers) {
        ([], []) => return Ok(None),
        ([], offers) => offers.iter().copied().map(IndexKey::Offer).collect(),
        (tasks, _) => tasks.iter().map(IndexKey::Task).collect(),
    };
    // Old entries do not store offer ids, which only a full scan can count.
    if tasks.is_empty() && !journal.about(IndexKey::OldOffers)?.is_empty() {
        return Ok(None);
    }
    let mut found = Vec::new();
    for key in keys {
        found.extend(journal.about(key)?);
        if let IndexKey::Task(task) = key
            && let Some(trace) = crate::slots::trace(journal, task, FIRST_INDEX_ENTRIES)?
        {
            found.extend(trace.steps.iter().map(|(index, ..)| *index));
        }
    }
    found.sort_unstable();
    found.dedup();
    Ok(Some(found))
}

/// Returns the last `count` matching lines in `range`, and the position after them.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn last(
    journal: &Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
    count: usize,
) -> Result<(VecDeque<Line>, Bookmark), JournalError> {
    last_within(journal, range, filter, &Selection::default(), count)
}

/// Like [`last`], with the selection of [`search_within`].
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn last_within(
    journal: &Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
    selection: &Selection,
    count: usize,
) -> Result<(VecDeque<Line>, Bookmark), JournalError> {
    let end = journal.last().map_or(0, |last| last.min(*range.end()));
    let begin = (*range.start()).max(journal.first());
    let is_indexed =
        [Field::Task, Field::Offer].iter().any(|it| filter.names(*it).next().is_some());
    let mut entries = if is_indexed { u64::MAX } else { LAST_ENTRIES };
    loop {
        let from = (end + 1).saturating_sub(entries).max(begin);
        let mut log = search_within(journal, from..=end, filter, selection)?;
        let mut lines = VecDeque::new();
        for line in &mut log {
            lines.push_back(line?);
            if lines.len() > count {
                lines.pop_front();
            }
        }
        if lines.len() == count || from == begin {
            return Ok((lines, log.end()));
        }
        entries = entries.saturating_mul(LAST_GROWTH);
    }
}

/// Finds a filter value that occurs nowhere in the journal, with suggestions from the newest state. An item in that
/// state is known even if its events were pruned.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn unknown(journal: &Journal, filter: &Filter) -> Result<Option<Unknown>, PastError> {
    for asked in filter.names(Field::Principal) {
        if let Some(unknown) = unknown_principal(journal, asked)? {
            return Ok(Some(unknown));
        }
    }
    // Event and command names are valid even if they have not occurred yet.
    let is_object = |field: Field| !field.facts().is_empty();
    for (field, name) in filter.asked().filter(|(field, _)| is_object(*field)) {
        let single = Filter::default().with(field, [name.to_owned()]);
        if search(journal, 0..=u64::MAX, &single)?.next().transpose()?.is_none() {
            let state = journal.past(Moment::Now)?.state;
            let rows = rows(&state);
            if rows.values().flatten().any(|row| single.takes_facts(row)) {
                continue;
            }
            let (cluster, asked) = (&state.cluster.id, (field, name));
            return Ok(Some(Unknown::among(&rows, cluster, asked, LOCATION.to_owned())));
        }
    }
    Ok(None)
}

/// Reports a principal that no record names. Only a complete history can establish that.
fn unknown_principal(journal: &Journal, asked: &str) -> Result<Option<Unknown>, JournalError> {
    if !journal.is_whole() {
        return Ok(None);
    }
    let mut known = BTreeSet::new();
    for entry in Source::All(journal.decoded(0..=u64::MAX)) {
        let (decoded, scheduled) = entry?;
        known.extend(decoded.batch.records.into_iter().filter_map(|record| record.principal));
        known.extend(scheduled.into_iter().filter_map(|record| record.principal));
    }
    let known = || known.iter().map(|principal| &*principal.0);
    if known().any(|principal| principal == asked) {
        return Ok(None);
    }
    let (what, name, place) = (Field::Principal.name(), asked.to_owned(), LOCATION.to_owned());
    Ok(Some(Unknown { what, name, place, near: near(asked, known()) }))
}

impl Bookmark {
    /// Returns the next entry to render.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Resumes the log, up to entry `to`. Skips missing entries and reloads the ids that they assigned.
    ///
    /// # Errors
    /// Fails if the snapshot that supplies those ids cannot be read.
    pub fn go_on(self, journal: &Journal, to: u64) -> Result<Log<'_>, JournalError> {
        let next = self.next;
        if journal.missing(next..=to).is_empty() {
            return Ok(self.resume_from(journal, next, to));
        }
        let mut log = log(journal, next..=to)?.only(self.filter);
        log.place.scope = self.scope;
        Ok(log)
    }

    fn resume_from(self, journal: &Journal, start: u64, to: u64) -> Log<'_> {
        let entries = Source::All(journal.decoded(start..=to));
        let end = journal.last().map_or(0, |last| last.min(to) + 1);
        Log { entries, end, place: self, lines: VecDeque::new() }
    }
}

impl Log<'_> {
    /// Restricts the log to matching lines.
    #[must_use]
    pub fn only(mut self, filter: Filter) -> Self {
        self.place.filter = filter;
        self
    }

    /// Returns the position after the log, which must have been read to its end.
    pub fn end(mut self) -> Bookmark {
        self.place.next = self.place.next.max(self.end);
        self.place
    }

    fn read(&mut self, entry: &Decoded, scheduled: &[scheduler_core::Record]) {
        let Decoded { place, kind, batch } = entry;
        let Bookmark { next, renderer, filter, scope } = &mut self.place;
        if place.index < *next {
            renderer.learn(batch);
            return;
        }
        if *kind == Kind::Normal {
            self.lines.extend(renderer.render_matching(*place, batch, filter));
            let lines = renderer.render_scheduler(*place, batch, scheduled);
            self.lines.extend(lines.filter(|line| filter.takes(line)));
        } else {
            self.lines.extend(Some(raft_line(*place, *kind)).filter(|line| filter.takes(line)));
        }
        if let Some(scope) = scope {
            scope.learn(scheduled);
            self.lines.retain(|line| scope.takes(line));
        }
        *next = place.index + 1;
    }
}

/// Renders an internal Raft entry.
fn raft_line(place: Place, kind: Kind) -> Line {
    if kind == Kind::Membership {
        return line_at(place, MEMBERSHIP);
    }
    let term = Fact::Number(place.term as i64);
    Line { facts: Facts(vec![("leader_term".into(), term)]), ..line_at(place, BLANK) }
}

impl Iterator for Log<'_> {
    type Item = Result<Line, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.lines.is_empty() {
            match self.entries.next()? {
                Ok((entry, scheduled)) => self.read(&entry, &scheduled),
                Err(error) => return Some(Err(error)),
            }
        }
        self.lines.pop_front().map(Ok)
    }
}
