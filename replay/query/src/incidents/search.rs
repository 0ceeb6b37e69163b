//! Finds entries by their topic, and the hosts of instances and agents that no longer exist.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use history::names::Names;
use history::notes::{Note, notes};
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
/// The number of launches that are looked up. Each reads every segment's index.
const LAUNCHES_MAX: usize = 40;
/// The number of decoded entries that are kept, because many incidents lead to the same changes and the same events of hosts.
const KEPT_MAX: usize = 100;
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

/// What a query has scanned and replayed. Its later steps repeat neither, and share the limits.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    scanned: Arc<BTreeMap<Subject, Vec<u64>>>,
    past: Arc<scheduler_core::State>,
    replays: usize,
    launches: usize,
}

/// The journal, with what one query has looked up.
pub(super) struct Search<'a> {
    pub(super) journal: &'a Journal,
    pub(super) newest: &'a States,
    pub(super) names: Names,
    pub(super) tenancy: Option<&'a Tenancy>,
    pub(super) live: Option<&'a Live<'a>>,
    pub(super) replayed: Replayed,
    lookups: BTreeMap<Subject, Rc<[u64]>>,
    hostnames: BTreeMap<AgentId, String>,
    entries: BTreeMap<u64, Rc<Entry>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        journal: &'a Journal,
        newest: &'a States,
        tenancy: Option<&'a Tenancy>,
    ) -> Self {
        let (replayed, lookups, hostnames, entries) = Default::default();
        Self {
            journal,
            newest,
            names: Names::later(&newest.cluster),
            tenancy,
            live: None,
            replayed,
            lookups,
            hostnames,
            entries,
        }
    }

    /// Indexes the part of a range whose entries may lack their topics. Returns the first entry that is covered.
    pub(super) fn cover(&mut self, range: &RangeInclusive<u64>) -> Found<u64> {
        let is_upgraded = self.newest.cluster.cluster.feature_level >= FeatureLevel::TYPED_LAUNCH;
        let upgrade = self.about(Topic::Upgrade)?.first().copied();
        let end = upgrade.unwrap_or(if is_upgraded { 0 } else { u64::MAX }).min(*range.end());
        let start = end.saturating_sub(SCANNED_MAX).max(*range.start());
        let mut scanned = BTreeMap::<Subject, Vec<u64>>::new();
        for entry in self.journal.decoded(start..=end).with_records() {
            let (decoded, scheduled) = match entry {
                Err(JournalError::Read(journal::ReadError::Gap { .. })) => continue,
                entry => entry?,
            };
            for topic in topics(&decoded.batch.records, &scheduled) {
                scanned.entry(topic).or_default().push(decoded.place.index);
            }
        }
        self.replayed.scanned = Arc::new(scanned);
        Ok(start)
    }

    /// Returns the committed entries about a subject, in order.
    pub(super) fn about(&mut self, subject: impl Into<Subject>) -> Found<Rc<[u64]>> {
        let subject = subject.into();
        self.look_up([subject])?;
        Ok(self.lookups.get(&subject).cloned().unwrap_or_default())
    }

    /// Prepares [`Self::about`] for several subjects, at about the cost of one.
    pub(super) fn look_up(&mut self, subjects: impl IntoIterator<Item = Subject>) -> Found<()> {
        let new: Vec<Subject> =
            subjects.into_iter().filter(|it| !self.lookups.contains_key(it)).collect();
        if new.is_empty() {
            return Ok(());
        }
        let all = self.journal.reader.about_each(&new, SUBJECTS)?;
        for (subject, mut found) in new.into_iter().zip(all) {
            found.extend(self.replayed.scanned.get(&subject).into_iter().flatten());
            found.retain(|it| *it <= self.newest.index && !self.journal.is_gone(*it));
            found.sort_unstable();
            found.dedup();
            self.lookups.insert(subject, found.into());
        }
        Ok(())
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

    /// Returns an entry that the query may need again.
    pub(super) fn entry(&mut self, index: u64) -> Found<Rc<Entry>> {
        if let Some(known) = self.entries.get(&index) {
            return Ok(known.clone());
        }
        let entry = Rc::new(self.read(index)?);
        // Incidents are traced in the order of time.
        if self.entries.len() >= KEPT_MAX {
            self.entries.pop_first();
        }
        self.entries.insert(index, entry.clone());
        Ok(entry)
    }

    /// Reads an entry without keeping it.
    pub(super) fn read(&self, index: u64) -> Found<Entry> {
        let found = self.journal.decoded(index..=index).with_records().next().transpose()?;
        let empty = || (Batch { at: Time(0), records: Vec::new() }, Vec::new());
        let (batch, scheduled) =
            found.map_or_else(empty, |(decoded, records)| (decoded.batch, records));
        Ok(Entry { index, batch, scheduled })
    }

    /// Returns whether the client may view what happened to a workload at a time.
    pub(super) fn may_view(&self, workload: &str, at: Time) -> bool {
        self.tenancy.is_none_or(|it| it.owns(workload, at))
    }

    pub(super) fn may_view_framework(
        &self,
        framework: &statemachine::framework::Framework,
    ) -> bool {
        self.tenancy.is_none_or(|it| it.has_framework(&framework.wire_id))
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
        let name = first.iter().flat_map(|it| it.cluster_events()).find_map(|event| match event {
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
        let find = |state: &scheduler_core::State| match launched {
            Launched::Instance(service, id) => {
                Some(state.services.get(service)?.instances.get(&id)?.agent)
            }
            Launched::Attempt(task) => state.find_attempt(task).map(|it| it.0),
        };
        let subject = match launched {
            Launched::Instance(_, id) => Subject::from(Topic::Instance(id)),
            Launched::Attempt(task) => IndexKey::Task(task).into(),
        };
        let is_new = !self.lookups.contains_key(&subject);
        if !is_new || self.replayed.launches < LAUNCHES_MAX {
            self.replayed.launches += usize::from(is_new);
            let launch = match launched {
                Launched::Instance(..) => self.before(subject, index, 1)?.pop(),
                Launched::Attempt(_) => self.about(subject)?.first().copied(),
            };
            let records = launch.map(|it| self.read(it)).transpose()?.map(|it| it.scheduled);
            let agent =
                records.iter().flatten().flat_map(|it| &it.events).find_map(|event| {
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
        let replayed = &mut self.replayed;
        if find(&replayed.past).is_none() && replayed.replays < REPLAYS_MAX {
            replayed.replays += 1;
            // Without the state, the incident has an unknown host.
            let past = self.journal.scheduler_state(index.saturating_sub(1));
            replayed.past = Arc::new(past.unwrap_or_default());
        }
        Ok(find(&replayed.past))
    }
}
