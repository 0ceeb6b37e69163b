//! Reads and searches the event log.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use ::journal::Kind;
use statemachine::{OfferId, TaskId};

use crate::decoded::{Decoded, Decoding};
use crate::facts::{Fact, Facts};
use crate::filter::{Field, Filter};
use crate::item::rows;
use crate::journal::{Journal, JournalError};
use crate::line::{BLANK, Line, MEMBERSHIP};
use crate::moment::Moment;
use crate::names::Names;
use crate::past::PastError;
use crate::renderer::{LineRenderer, Place};
use crate::subjects::IndexKey;
use crate::suggest::{Unknown, near};

/// How many entries are looked through for the last lines at first; then so many times as many.
const LAST_ENTRIES: u64 = 4096;
const LAST_GROWTH: u64 = 16;

/// Where names are looked for that nothing has.
const HERE: &str = "in this journal";

/// Lines in order of the journal; ends after the first error.
#[derive(Debug)]
pub struct Log<'a> {
    entries: Source<'a>,
    /// Right after the last entry of its range.
    end: u64,
    place: Bookmark,
    lines: VecDeque<Line>,
}

/// Where entries come from.
#[derive(Debug)]
enum Source<'a> {
    /// One after another.
    All(Decoding<'a>),
    /// Those of which the journal's index knows that they may be asked for.
    Found(&'a Journal, std::vec::IntoIter<u64>),
}

impl Iterator for Source<'_> {
    type Item = Result<Decoded, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            // whoever reads the log is told of gaps before
            Self::All(entries) => entries.find(|it| !matches!(it, Err(error) if error.is_gap())),
            Self::Found(journal, found) => {
                let index = found.next()?;
                journal.decoded(index..=index).next()
            }
        }
    }
}

/// Where a log was left, to go on there when the journal has more.
#[derive(Clone, Debug)]
pub struct Bookmark {
    /// The first entry that is shown next.
    next: u64,
    renderer: LineRenderer,
    filter: Filter,
}

/// The lines of the entries in `range`, as far as they are there.
///
/// # Errors
/// When a snapshot that tells the ids of what came before cannot be read.
pub fn log(journal: &Journal, range: RangeInclusive<u64>) -> Result<Log<'_>, JournalError> {
    let first = journal.first();
    let from = (*range.start()).max(first);
    // one from before the first entry says nothing of what came between them
    let base = journal.base(from.saturating_sub(1))?.filter(|base| base.index + 1 >= first);
    let is_known = (base.is_some() || journal.is_whole()) && journal.gaps().next().is_none();
    let start = base.as_ref().map_or(first, |base| base.index + 1);
    let mut names = base.map_or_else(Names::at_start, |base| Names::of(&base.state));
    if !is_known {
        // what was named in a part that is missing is known only to later states
        let Names { placements, offered, .. } = names;
        names = Names::anywhere(journal)?.behind(placements, offered);
    }
    let place =
        Bookmark { next: from, renderer: LineRenderer::knowing(names), filter: Filter::default() };
    Ok(place.go_on_from(journal, start, *range.end()))
}

/// The lines in `range` that are asked for. Where that is tasks or offers, other entries are not read.
///
/// # Errors
/// When a snapshot or an index cannot be read.
pub fn search<'a>(
    journal: &'a Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
) -> Result<Log<'a>, JournalError> {
    let Some(mut found) = found(journal, filter)? else {
        return Ok(log(journal, range)?.only(filter.clone()));
    };
    // those before the range say where tasks were launched
    found.retain(|index| (journal.first()..=*range.end()).contains(index));
    let renderer = LineRenderer::knowing(Names::anywhere(journal)?);
    let place = Bookmark { next: *range.start(), renderer, filter: filter.clone() };
    let mut log = place.go_on_from(journal, *range.start(), *range.end());
    log.entries = Source::Found(journal, found.into_iter());
    Ok(log)
}

/// The offer that an id, or the end of one, names.
pub fn offer_number(text: &str) -> Option<OfferId> {
    text.rsplit('O').next()?.parse().ok().map(OfferId)
}

/// Entries that the index names for what is asked for; none if it does not know of such.
fn found(journal: &Journal, filter: &Filter) -> Result<Option<Vec<u64>>, JournalError> {
    let tasks: Vec<TaskId> = filter.names(Field::Task).map(TaskId::from).collect();
    let offers: Vec<OfferId> = filter.names(Field::Offer).filter_map(offer_number).collect();
    let things: Vec<IndexKey<'_>> = match (&*tasks, &*offers) {
        ([], []) => return Ok(None),
        ([], offers) => offers.iter().copied().map(IndexKey::Offer).collect(),
        (tasks, _) => tasks.iter().map(IndexKey::Task).collect(),
    };
    // only who counts all offers knows the numbers of those
    if tasks.is_empty() && !journal.about(IndexKey::OldOffers)?.is_empty() {
        return Ok(None);
    }
    let mut found = Vec::new();
    for thing in things {
        found.extend(journal.about(thing)?);
    }
    found.sort_unstable();
    found.dedup();
    Ok(Some(found))
}

/// The last `count` lines in `range` that are asked for, and where the log goes on after it.
///
/// # Errors
/// When something cannot be read.
pub fn last(
    journal: &Journal,
    range: RangeInclusive<u64>,
    filter: &Filter,
    count: usize,
) -> Result<(VecDeque<Line>, Bookmark), JournalError> {
    let end = journal.last().map_or(0, |last| last.min(*range.end()));
    let begin = (*range.start()).max(journal.first());
    let is_indexed =
        [Field::Task, Field::Offer].iter().any(|it| filter.names(*it).next().is_some());
    let mut entries = if is_indexed { u64::MAX } else { LAST_ENTRIES };
    loop {
        let from = (end + 1).saturating_sub(entries).max(begin);
        let mut log = search(journal, from..=end, filter)?;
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

/// A name that is asked for and that nothing in the whole journal has, with those that look like it among all
/// that is known at its end. Of what is known there the events may have left the history.
///
/// # Errors
/// When something cannot be read.
pub fn unknown(journal: &Journal, filter: &Filter) -> Result<Option<Unknown>, PastError> {
    for asked in filter.names(Field::Principal) {
        if let Some(unknown) = unknown_principal(journal, asked)? {
            return Ok(Some(unknown));
        }
    }
    // what may happen can be asked for before it has
    let is_thing = |field: Field| !field.facts().is_empty();
    for (field, name) in filter.asked().filter(|(field, _)| is_thing(*field)) {
        let alone = Filter::default().with(field, [name.to_owned()]);
        if search(journal, 0..=u64::MAX, &alone)?.next().transpose()?.is_none() {
            let state = journal.past(Moment::Now)?.state;
            let rows = rows(&state);
            if rows.values().flatten().any(|row| alone.takes_facts(row)) {
                continue;
            }
            let (cluster, asked) = (&state.cluster.id, (field, name));
            return Ok(Some(Unknown::among(&rows, cluster, asked, HERE.to_owned())));
        }
    }
    Ok(None)
}

/// A principal on whose behalf nothing was ever decided; only a whole history tells.
fn unknown_principal(journal: &Journal, asked: &str) -> Result<Option<Unknown>, JournalError> {
    if !journal.is_whole() {
        return Ok(None);
    }
    let mut known = BTreeSet::new();
    for batch in journal.batches_left(0..=u64::MAX) {
        known.extend(batch?.1.records.into_iter().filter_map(|record| record.principal));
    }
    let known = || known.iter().map(|principal| &*principal.0);
    if known().any(|principal| principal == asked) {
        return Ok(None);
    }
    let (what, name, place) = (Field::Principal.name(), asked.to_owned(), HERE.to_owned());
    Ok(Some(Unknown { what, name, place, near: near(asked, known()) }))
}

impl Bookmark {
    /// The first entry that is shown next.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The lines after it, up to the entry `to`. What is missing between is passed over: what it named is learnt anew.
    ///
    /// # Errors
    /// When a snapshot that tells those names cannot be read.
    pub fn go_on(self, journal: &Journal, to: u64) -> Result<Log<'_>, JournalError> {
        let next = self.next;
        if journal.missing(next..=to).is_empty() {
            return Ok(self.go_on_from(journal, next, to));
        }
        Ok(log(journal, next..=to)?.only(self.filter))
    }

    fn go_on_from(self, journal: &Journal, start: u64, to: u64) -> Log<'_> {
        let entries = Source::All(journal.decoded(start..=to));
        let end = journal.last().map_or(0, |last| last.min(to) + 1);
        Log { entries, end, place: self, lines: VecDeque::new() }
    }
}

impl Log<'_> {
    /// Shows what is asked for and nothing else.
    #[must_use]
    pub fn only(mut self, filter: Filter) -> Self {
        self.place.filter = filter;
        self
    }

    /// Where it is, once all of it has been read.
    pub fn end(mut self) -> Bookmark {
        self.place.next = self.place.next.max(self.end);
        self.place
    }

    fn read(&mut self, entry: &Decoded) {
        let Decoded { place, kind, batch } = entry;
        let Bookmark { next, renderer, filter } = &mut self.place;
        if place.index < *next {
            renderer.learn(batch);
            return;
        }
        if *kind == Kind::Normal {
            self.lines.extend(renderer.render_matching(*place, batch, filter));
        } else {
            self.lines.extend(Some(own(*place, *kind)).filter(|line| filter.takes(line)));
        }
        *next = place.index + 1;
    }
}

/// What is said of an entry of the journal's own.
fn own(place: Place, kind: Kind) -> Line {
    if kind == Kind::Membership {
        return Line::at(place, MEMBERSHIP);
    }
    let term = Fact::Number(place.term as i64);
    Line { facts: Facts(vec![("leader_term".into(), term)]), ..Line::at(place, BLANK) }
}

impl Iterator for Log<'_> {
    type Item = Result<Line, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.lines.is_empty() {
            match self.entries.next()? {
                Ok(entry) => self.read(&entry),
                Err(error) => return Some(Err(error)),
            }
        }
        self.lines.pop_front().map(Ok)
    }
}
