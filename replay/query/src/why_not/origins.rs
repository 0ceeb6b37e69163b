//! Searches the journal backward for the entries that set a quota, a weight or an offer filter.

use std::collections::BTreeMap;
use std::ops::Range;

use history::class::Class;
use history::explanation::{Origin, Setting};
use history::{Journal, JournalError};
use statemachine::{Event, FrameworkId, Time};

/// Entries read per step.
const CHUNK: u64 = 1024;
/// Maximum number of entries searched: quotas and filters are not indexed.
const SEARCH_MAX: u64 = 1_000_000;

/// A lazy search that reads each entry at most once, however many settings are looked up.
pub(crate) struct Origins<'a> {
    journal: &'a Journal,
    /// The framework whose filters and constraints are found.
    framework: Option<FrameworkId>,
    now: Time,
    unread: Range<u64>,
    found: BTreeMap<Setting, Origin>,
}

impl<'a> Origins<'a> {
    pub(crate) fn new(
        journal: &'a Journal,
        framework: Option<FrameworkId>,
        index: u64,
        now: Time,
    ) -> Self {
        // A setting found before a gap may have been replaced inside the gap.
        let after_gap = journal.missing(0..=index).last().map_or(0, |(_, last)| last + 1);
        let unread = after_gap.max(index.saturating_sub(SEARCH_MAX))..index + 1;
        Self { journal, framework, now, unread, found: BTreeMap::new() }
    }

    /// Returns the latest origin of `setting`, unless it is pruned, unreadable or too old.
    pub(crate) fn find(&mut self, setting: &Setting) -> Option<Origin> {
        while !self.found.contains_key(setting) && !self.unread.is_empty() {
            if self.read_chunk().is_err() {
                self.unread = 0..0;
            }
        }
        self.found.get(setting).cloned()
    }

    fn read_chunk(&mut self) -> Result<(), JournalError> {
        let start = self.unread.end.saturating_sub(CHUNK).max(self.unread.start);
        let mut older = BTreeMap::new();
        for entry in self.journal.batches(start..=self.unread.end - 1) {
            let (place, batch) = entry?;
            for record in batch.records {
                let rescinded = matches!(record.events.first(), Some(Event::OffersRescinded(_)));
                let origin = Origin { index: place.index, principal: record.principal, rescinded };
                let settings = record.events.iter().flat_map(|event| self.settings(event));
                older.extend(settings.map(|setting| (setting, origin.clone())));
            }
        }
        for (setting, origin) in older {
            self.found.entry(setting).or_insert(origin);
        }
        self.unread.end = start;
        Ok(())
    }

    fn settings(&self, event: &Event) -> Vec<Setting> {
        match event {
            Event::QuotasUpdated(it) => {
                it.quotas.iter().map(|(role, _)| Setting::Quota(role.clone())).collect()
            }
            Event::WeightsUpdated(it) => {
                it.weights.iter().map(|(role, _)| Setting::Weight(role.clone())).collect()
            }
            Event::OffersFiltered(it)
                if Some(it.framework) == self.framework && it.until >= self.now =>
            {
                vec![Setting::Filter(it.role.clone(), it.agent, it.until)]
            }
            _ => match Class::of(event) {
                Class::Subscription { framework, .. } if Some(framework) == self.framework => {
                    vec![Setting::Constraints]
                }
                _ => Vec::new(),
            },
        }
    }
}
