//! Finds entries by their topic, and the hosts of instances and agents that no longer exist.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;

use history::decoded::with_records;
use history::names::Names;
use history::notes::{Note, notes};
use history::services::scheduler_state;
use history::states::States;
use history::tenancy::Tenancy;
use history::topics::{Topic, topics};
use history::{IndexKey, Journal, JournalError, SUBJECTS};
use journal::Subject;
use scheduler_core::model::{Path, Uuid};
use scheduler_core::{Event as Scheduled, Record};
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Batch, Event, TaskId, Time};

use super::commands::Live;

/// The number of entries from before feature level 6 that are scanned, because the index lacks their topics.
const SCANNED_MAX: u64 = 100_000;
/// Launches are looked up only while a search has made fewer lookups than this. Each reads every segment's index.
const LOOKUPS_MAX: usize = 50;
/// The number of past states that are replayed to find the others. One has all instances of a failed host.
const REPLAYS_MAX: usize = 8;

pub(super) type Found<T> = Result<T, JournalError>;

/// A decoded entry.
pub(super) struct Entry {
    pub(super) index: u64,
    pub(super) batch: Batch,
    pub(super) scheduled: Vec<Record>,
}

impl Entry {
    pub(super) fn notes(&self) -> Vec<Note<'_>> {
        notes(&self.batch.records, &self.scheduled)
    }

    pub(super) fn cluster_events(&self) -> impl Iterator<Item = &Event> {
        self.batch.records.iter().flat_map(|it| &it.events)
    }
}

/// Something that was launched on an agent.
#[derive(Clone, Copy)]
pub(super) enum Launched<'a> {
    Instance(&'a Path, Uuid),
    Attempt(&'a TaskId),
}

/// The journal, with what one query has looked up.
pub(super) struct Search<'a> {
    pub(super) journal: &'a Journal,
    pub(super) newest: &'a States,
    pub(super) names: Names,
    pub(super) tenancy: Option<&'a Tenancy>,
    pub(super) live: Option<&'a Live<'a>>,
    scanned: BTreeMap<Subject, Vec<u64>>,
    lookups: BTreeMap<Subject, Rc<[u64]>>,
    hostnames: BTreeMap<AgentId, String>,
    past: scheduler_core::State,
    replays: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        journal: &'a Journal,
        newest: &'a States,
        tenancy: Option<&'a Tenancy>,
    ) -> Self {
        let (scanned, lookups, hostnames, past) = Default::default();
        Self {
            journal,
            newest,
            names: Names::later(&newest.cluster),
            tenancy,
            live: None,
            scanned,
            lookups,
            hostnames,
            past,
            replays: 0,
        }
    }

    /// Indexes the part of a range that an earlier release may have written. Returns the first entry that is covered.
    pub(super) fn cover(&mut self, range: &RangeInclusive<u64>) -> Found<u64> {
        let is_upgraded = self.newest.cluster.cluster.feature_level >= FeatureLevel::TYPED_LAUNCH;
        let upgrade = self.about(Topic::Upgrade)?.first().copied();
        let end = upgrade.unwrap_or(if is_upgraded { 0 } else { u64::MAX }).min(*range.end());
        let start = end.saturating_sub(SCANNED_MAX).max(*range.start());
        for entry in with_records(self.journal.decoded(start..=end)) {
            let (decoded, scheduled) = match entry {
                Err(JournalError::Read(journal::ReadError::Gap { .. })) => continue,
                entry => entry?,
            };
            for topic in topics(&decoded.batch.records, &scheduled) {
                self.scanned.entry(topic).or_default().push(decoded.place.index);
            }
        }
        Ok(start)
    }

    /// Returns the committed entries about a subject, in order.
    pub(super) fn about(&mut self, subject: impl Into<Subject>) -> Found<Rc<[u64]>> {
        let subject = subject.into();
        if let Some(found) = self.lookups.get(&subject) {
            return Ok(found.clone());
        }
        let mut found = self.journal.reader.about(subject, SUBJECTS)?;
        found.extend(self.scanned.remove(&subject).unwrap_or_default());
        found.retain(|it| *it <= self.newest.index && !self.journal.is_gone(*it));
        found.sort_unstable();
        found.dedup();
        Ok(self.lookups.entry(subject).or_insert(found.into()).clone())
    }

    /// Returns the last `count` entries about a subject up to `index`, newest first.
    pub(super) fn before(
        &mut self,
        subject: impl Into<Subject>,
        index: u64,
        count: usize,
    ) -> Found<Vec<u64>> {
        Ok(self
            .about(subject)?
            .iter()
            .rev()
            .copied()
            .filter(|it| *it <= index)
            .take(count)
            .collect())
    }

    pub(super) fn entry(&self, index: u64) -> Found<Entry> {
        let found = with_records(self.journal.decoded(index..=index)).next().transpose()?;
        let empty = || (Batch { at: Time(0), records: Vec::new() }, Vec::new());
        let (batch, scheduled) =
            found.map_or_else(empty, |(decoded, records)| (decoded.batch, records));
        Ok(Entry { index, batch, scheduled })
    }

    /// Returns whether the client may view what happened to a workload at a time.
    pub(super) fn may_view(&self, workload: &str, at: Time) -> bool {
        self.tenancy.is_none_or(|it| it.owns(workload, at))
    }

    /// Returns whether the client is only a viewer of a workload's namespace.
    pub(super) fn is_viewer(&self, workload: &str) -> bool {
        self.tenancy.is_some_and(|tenancy| !tenancy.operates(workload))
    }

    /// Returns an agent's hostname, or its id if the agent is removed and its registration is pruned.
    pub(super) fn hostname(&mut self, id: AgentId) -> Found<String> {
        let cluster = &self.newest.cluster;
        let known = cluster.agents.get(&id).map(|it| &*it.description.hostname);
        let known = known.or_else(|| cluster.gone_agents.get(&id).map(|it| &*it.hostname));
        if let Some(name) = known.or(self.hostnames.get(&id).map(String::as_str)) {
            return Ok(name.to_owned());
        }
        let first =
            self.about(IndexKey::Agent(id))?.first().map(|it| self.entry(*it)).transpose()?;
        let name = first.iter().flat_map(Entry::cluster_events).find_map(|event| match event {
            Event::AgentRegistered(it) if it.id == id => Some(it.description.hostname.to_string()),
            Event::AgentReregistered(it) if it.id == id => {
                Some(it.description.hostname.to_string())
            }
            _ => None,
        });
        Ok(self
            .hostnames
            .entry(id)
            .or_insert(name.unwrap_or_else(|| cluster.agent_text(id)))
            .clone())
    }

    /// Finds the agent of something that ran just before an entry.
    pub(super) fn agent_of(
        &mut self,
        launched: Launched<'_>,
        index: u64,
    ) -> Found<Option<AgentId>> {
        if self.lookups.len() < LOOKUPS_MAX {
            let launch = match launched {
                Launched::Instance(_, id) => self.before(Topic::Instance(id), index, 1)?.pop(),
                Launched::Attempt(task) => self.about(IndexKey::Task(task))?.first().copied(),
            };
            let records = launch
                .map(|it| self.entry(it))
                .transpose()?
                .map(|it| it.scheduled)
                .unwrap_or_default();
            let agent = records.iter().flat_map(|it| &it.events).find_map(|event| {
                match (event, launched) {
                    (
                        Scheduled::InstanceLaunched { instance, .. }
                        | Scheduled::InstanceAdopted { instance, .. },
                        Launched::Instance(_, id),
                    ) => (instance.id == id).then_some(instance.agent),
                    (Scheduled::AttemptLaunched { attempt, .. }, Launched::Attempt(task)) => {
                        (attempt.task == *task).then_some(attempt.agent)
                    }
                    _ => None,
                }
            });
            if agent.is_some() {
                return Ok(agent);
            }
        }
        let find = |state: &scheduler_core::State| match launched {
            Launched::Instance(service, id) => {
                Some(state.services.get(service)?.instances.get(&id)?.agent)
            }
            Launched::Attempt(task) => state.find_attempt(task).map(|it| it.0),
        };
        if find(&self.past).is_none() && self.replays < REPLAYS_MAX {
            self.replays += 1;
            // Without the state, the incident has an unknown host.
            self.past = scheduler_state(self.journal, index.saturating_sub(1)).unwrap_or_default();
        }
        Ok(find(&self.past))
    }
}
