//! Search conditions of the debugger.

use history::filter::{Field, Filter};
use history::journal::{Journal, JournalError};
use history::subjects::IndexKey;
use statemachine::{State, invariants};

use super::pages::Page;
use super::watch::Watch;

/// A search condition.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// An event that matches a filter, with the search's label and, if indexed, the candidate entries.
    Event(Filter, String, Option<Vec<u64>>),
    /// An event whose line contains this lower-case text.
    Text(String),
    /// The last event of an entry that introduces an invariant violation.
    Violation,
    /// An event that changes a watched value.
    Change(Vec<Watch>),
}

/// A matching event's position in its page, and a note about it.
pub(super) type Hit = (usize, String);

impl Goal {
    /// Matches events of one kind.
    pub(super) fn event(name: &str) -> Self {
        Self::Event(filter(Field::Event, name), format!("event {name}"), None)
    }

    /// Matches events of one task, using the journal's index.
    pub(super) fn task(journal: &Journal, name: &str) -> Result<Self, JournalError> {
        let entries = journal.about(IndexKey::Task(&name.into()))?;
        Ok(Self::Event(filter(Field::Task, name), format!("task {name}"), Some(entries)))
    }

    /// Returns the only entries that can match, if known.
    pub(super) fn entries(&self) -> Option<&[u64]> {
        match self {
            Self::Event(_, _, entries) => entries.as_deref(),
            Self::Text(_) | Self::Violation | Self::Change(_) => None,
        }
    }

    /// Returns the matching events of a page, in order.
    pub(super) fn hits(&self, page: &Page) -> Vec<Hit> {
        let lines = page.lines.iter().enumerate();
        match self {
            Self::Event(filter, ..) => {
                let hits = lines.filter(|(_, line)| filter.takes(line));
                hits.map(|(at, _)| (at, String::new())).collect()
            }
            Self::Text(text) => {
                let hits = lines.filter(|(_, it)| it.to_string().to_lowercase().contains(text));
                hits.map(|(at, _)| (at, String::new())).collect()
            }
            Self::Violation => violations(page),
            Self::Change(watches) => changes(page, watches),
        }
    }
}

impl std::fmt::Display for Goal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Event(_, label, _) => f.write_str(label),
            Self::Text(text) => write!(f, "'{text}'"),
            Self::Violation => f.write_str("an invariant violation"),
            Self::Change(_) => f.write_str("a change of a watched value"),
        }
    }
}

fn filter(field: Field, name: &str) -> Filter {
    Filter::default().with(field, [name.to_owned()])
}

fn violations(page: &Page) -> Vec<Hit> {
    let mut hits = Vec::new();
    let mut entry_start = State::default();
    page.replay(usize::MAX, |at, before, after| {
        if at == 0 || page.ends_entry(at - 1) {
            entry_start.clone_from(before);
        }
        if !page.ends_entry(at) {
            return;
        }
        // An entry that repairs a violation also shows up as a change, so check the whole state.
        if !invariants::check_change(&entry_start, after).is_empty() {
            let texts: Vec<String> =
                invariants::check(after).iter().map(ToString::to_string).collect();
            hits.extend((!texts.is_empty()).then(|| (at, texts.join("; "))));
        }
    });
    hits
}

fn changes(page: &Page, watches: &[Watch]) -> Vec<Hit> {
    let mut hits = Vec::new();
    let mut known: Option<Vec<String>> = None;
    page.replay(usize::MAX, |at, before, after| {
        let values = |state| watches.iter().map(|watch| watch.value(state)).collect::<Vec<_>>();
        let now = values(after);
        let was = known.replace(now.clone()).unwrap_or_else(|| values(before));
        let changed = watches.iter().zip(was.iter().zip(&now)).find(|(_, (was, now))| was != now);
        if let Some((watch, (was, now))) = changed {
            hits.push((at, format!("{}: {was} → {now}", watch.name())));
        }
    });
    hits
}
