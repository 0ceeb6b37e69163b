//! The record, outside the cluster, of the writes to the database.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::failover::Failover;
use statemachine::Time;

use super::workload::MAX_LOSS_MS;
use crate::invariants::{Violation, require};

const WRITER: &str = "only the latest copy has a writer";
pub(super) const SAVED: &str = "only the latest copy is backed up";
pub(super) const LOSS: &str = "a failover loses at most the maximum";
pub(super) const REPORTED: &str = "the reported period has all lost writes";
pub(super) const RETAINED: &str = "a copy with lost writes does not expire";
pub(super) const SPARED: &str = "an outage of the masters or an agent's restart stops no writer";
pub(super) const WHOLE: &str = "a reachable holder or an orderly shutdown loses no write";
pub(super) const PROMPT: &str = "a successor takes over in time";
pub(super) const EXPLAINED: &str = "a condition shows that a service would wait";
pub(super) const SETTLED: &str = "the service ends with one writer";

/// The time of the latest write to a copy.
pub(super) type Content = Option<Time>;

#[derive(Default)]
pub(super) struct Ledger {
    /// What the next writer must find, and the host that has it.
    latest: Content,
    pub(super) owner: Option<usize>,
    /// The hosts whose copies have writes that a restore has lost.
    pub(super) diverged: Vec<usize>,
    /// Each with the time at which it was taken.
    snapshots: BTreeMap<Arc<str>, (Content, Time)>,
    pub(super) restores: usize,
    pub(super) starts: usize,
    pub(super) trace: Vec<String>,
}

impl Ledger {
    pub(super) fn write(
        &mut self,
        host: usize,
        copy: &mut Content,
        now: Time,
    ) -> Result<(), Violation> {
        let owner = *self.owner.get_or_insert(host);
        require(owner == host && *copy == self.latest, WRITER, || {
            format!("host {host} writes to {copy:?}, but host {owner} has {:?}", self.latest)
        })?;
        (*copy, self.latest) = (Some(now), Some(now));
        Ok(())
    }

    /// Returns the id of a new snapshot of a host's copy.
    pub(super) fn save(
        &mut self,
        host: usize,
        copy: Content,
        now: Time,
    ) -> Result<Arc<str>, Violation> {
        require(copy == self.latest, SAVED, || {
            format!("host {host} saves {copy:?}, but the database has {:?}", self.latest)
        })?;
        let snapshot: Arc<str> = self.snapshots.len().to_string().into();
        self.snapshots.insert(snapshot.clone(), (copy, now));
        Ok(snapshot)
    }

    /// Returns the content of a snapshot, which replaces the database from now on.
    pub(super) fn restore(
        &mut self,
        host: usize,
        snapshot: &str,
        record: Option<&Failover>,
    ) -> Result<Content, Violation> {
        let ((content, taken_at), last) =
            (self.snapshots[snapshot], self.latest.unwrap_or_default());
        require(last.since_ms(taken_at) <= MAX_LOSS_MS, LOSS, || {
            format!("the writes from {taken_at:?} to {last:?} are lost")
        })?;
        let is_reported =
            record.is_some_and(|own| own.saved_at <= taken_at && last <= own.stopped_at);
        require(is_reported, REPORTED, || format!("{taken_at:?} to {last:?}: {record:?}"))?;
        self.diverged.extend(self.owner.filter(|_| content != self.latest));
        (self.latest, self.owner) = (content, Some(host));
        self.restores += 1;
        Ok(content)
    }
}
