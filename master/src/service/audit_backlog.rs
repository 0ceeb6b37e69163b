//! Holds the audit events that wait for the journal, and aggregates them so that no client can fill it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use platform_state::audit::Access;
use protocol::rpc::ConnectOptions;
use serde::{Deserialize, Serialize};
use statemachine::Principal;

/// The number of different refusals per period that keep their details: of one principal, and of all. Clients without
/// a proven principal count as one.
const DETAILED_PER_PRINCIPAL_MAX: usize = 10;
const DETAILED_MAX: usize = 100;
/// The number of one principal's different accesses per period that keep their details.
const GRANTED_PER_PRINCIPAL_MAX: usize = 100;
/// The number of different events that wait for a leader. Further ones are only counted.
const WAITING_MAX: usize = 1000;

/// An access or a refusal, with its client.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Occurrence {
    pub(crate) is_refused: bool,
    pub(crate) principal: Option<Principal>,
    pub(crate) origin: Option<Arc<str>>,
    pub(crate) access: Access,
    pub(crate) reason: Option<String>,
}

impl Occurrence {
    /// Removes the texts that a client can vary at will.
    fn with_workload_only(self) -> Self {
        let access = Access { task: String::new(), detail: String::new(), ..self.access };
        Self { principal: self.principal, access, ..Self::default() }
    }

    fn without_details(&self, principal: Option<Principal>) -> Self {
        let access = Access { action: "other requests".into(), ..Access::default() };
        Self { is_refused: self.is_refused, principal, access, ..Self::default() }
    }
}

/// A master's unrecorded events, and its way to the leader.
#[derive(Debug)]
pub(crate) struct Auditor {
    pub(super) options: ConnectOptions,
    backlog: Mutex<Backlog>,
}

impl Auditor {
    pub(crate) fn new(options: ConnectOptions) -> Self {
        Self { options, backlog: Mutex::default() }
    }

    pub(super) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The occurrences of this period, each with the number of its repetitions.
    period: BTreeMap<Occurrence, u64>,
    due: BTreeMap<Occurrence, u64>,
}

impl Backlog {
    /// Counts an occurrence. Returns what to record now, unless it repeats one of this period.
    pub(super) fn count(&mut self, new: Occurrence) -> Option<Occurrence> {
        self.count_repetition(new).inspect(|first| self.begin(first.clone()))
    }

    /// Makes the further occurrences of a recorded event its repetitions.
    pub(super) fn begin(&mut self, first: Occurrence) {
        self.period.entry(first).or_default();
    }

    /// Counts an occurrence if it repeats one of this period. Otherwise it returns what to record.
    pub(super) fn count_repetition(&mut self, mut new: Occurrence) -> Option<Occurrence> {
        if !self.period.contains_key(&new) {
            let alike = || self.period.keys().filter(|it| it.is_refused == new.is_refused);
            let own = alike().filter(|it| it.principal == new.principal).count();
            match (new.is_refused, alike().count() >= DETAILED_MAX) {
                (false, _) if own >= GRANTED_PER_PRINCIPAL_MAX => new = new.with_workload_only(),
                (true, true) => new = new.without_details(None),
                (true, false) if own >= DETAILED_PER_PRINCIPAL_MAX => {
                    new = new.without_details(new.principal.clone());
                }
                _ => {}
            }
        }
        let Some(repetitions) = self.period.get_mut(&new) else { return Some(new) };
        *repetitions += 1;
        None
    }

    /// Queues the repetitions, and starts the next period.
    pub(super) fn end_period(&mut self) {
        for (occurrence, count) in
            std::mem::take(&mut self.period).into_iter().filter(|it| it.1 > 0)
        {
            self.push(occurrence, count);
        }
    }

    pub(super) fn push(&mut self, occurrence: Occurrence, count: u64) {
        // Refusals leave half of the capacity to granted access.
        let limit = if occurrence.is_refused { WAITING_MAX / 2 } else { WAITING_MAX };
        let fits = self.due.len() < limit || self.due.contains_key(&occurrence);
        *self
            .due
            .entry(if fits { occurrence } else { occurrence.without_details(None) })
            .or_default() += count;
    }

    pub(super) fn pop(&mut self) -> Option<(Occurrence, u64)> {
        self.due.pop_first()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(principal: u64, path: u64) -> Occurrence {
        let access = Access { action: format!("DELETE /{path}"), ..Access::default() };
        Occurrence {
            is_refused: true,
            principal: Some(principal.to_string().into()),
            access,
            ..Occurrence::default()
        }
    }

    /// Returns the number of events for 5,000 refusals in one period, and the sum of their counts.
    fn recorded(nth: fn(u64) -> Occurrence) -> (usize, u64) {
        let mut backlog = Backlog::default();
        let mut counts: Vec<u64> =
            (0..5000).filter_map(|it| backlog.count(nth(it))).map(|_| 1).collect();
        backlog.end_period();
        counts.extend(std::iter::from_fn(|| backlog.pop()).map(|it| it.1));
        (counts.len(), counts.iter().sum())
    }

    #[test]
    fn every_refusal_is_counted_in_few_events() {
        assert_eq!(recorded(|_| refusal(0, 0)), (2, 5000));
        assert_eq!(recorded(|it| refusal(0, it)), (DETAILED_PER_PRINCIPAL_MAX + 2, 5000));
        assert_eq!(recorded(|it| refusal(it, it)), (DETAILED_MAX + 2, 5000));
    }

    #[test]
    fn every_download_is_counted_in_few_events() {
        let download = |path: u64| {
            let access = Access { detail: path.to_string(), ..Access::default() };
            Occurrence { access, ..Occurrence::default() }
        };
        assert_eq!(recorded(download), (GRANTED_PER_PRINCIPAL_MAX + 2, 5000));
    }

    #[test]
    fn an_access_repeats_only_a_recorded_one() {
        let (mut backlog, access) = (Backlog::default(), Occurrence::default());
        for _ in 0..2 {
            assert_eq!(backlog.count_repetition(access.clone()), Some(access.clone()));
        }
        backlog.begin(access.clone());
        assert_eq!(backlog.count_repetition(access), None);
    }

    #[test]
    fn one_client_cannot_hide_the_details_of_another() {
        let mut backlog = Backlog::default();
        for path in 0..5000 {
            backlog.count(refusal(0, path));
            backlog.push(refusal(0, path), 1);
        }
        assert_eq!(backlog.count(refusal(1, 0)), Some(refusal(1, 0)));
        let granted = Occurrence { is_refused: false, ..refusal(1, 0) };
        backlog.push(granted.clone(), 1);
        assert_eq!(backlog.pop(), Some((granted, 1)));
        assert!(backlog.due.len() < WAITING_MAX);
    }
}
