//! Keys of the journal's index, which are part of the disk format. Tasks, offers and operations are
//! fully indexed; frameworks and agents only by their lifecycle events; roles are not indexed.

use ::journal::{ReadError, Subject, Subjects};
use statemachine::{AgentId, Batch, Event, FrameworkId, OfferId, OperationKey, TaskId};

use crate::class::Class;
use crate::journal::Journal;
use crate::topics::{is_relevant, topics};

/// This many consecutive offers share an index key. Offers are created together, and one key per offer would make the
/// index larger than the entries.
const OFFERS_PER_KEY: u64 = 64;

/// The indexing rules of a master's journal. Increment `rules` when `index_keys` changes.
pub const SUBJECTS: Subjects = Subjects { rules: 2, of: subjects };

/// An object whose entries can be found without a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKey<'a> {
    /// A task id, in any framework.
    Task(&'a TaskId),
    /// An offer or an inverse offer; they share one id sequence.
    Offer(OfferId),
    /// An operation id, in any framework.
    Operation(&'a OperationKey),
    /// A framework's subscription, disconnection and removal. Its other entries are not indexed.
    Framework(FrameworkId),
    /// An agent's registration, pruning, and the events that may remove its offers. Its other entries are not indexed.
    Agent(AgentId),
    /// Changes of the maintenance schedule.
    Schedule,
    /// Offers created by old masters that did not store offer ids.
    OldOffers,
}

impl From<IndexKey<'_>> for Subject {
    fn from(thing: IndexKey<'_>) -> Self {
        match thing {
            IndexKey::Task(task) => task_subject(task),
            IndexKey::Offer(offer) => {
                Self::new("offers", &(offer.0 / OFFERS_PER_KEY).to_le_bytes())
            }
            IndexKey::Operation(key) => Self::new("operation", key.operation.as_bytes()),
            IndexKey::Framework(id) => Self::new("framework", &id.0.to_le_bytes()),
            IndexKey::Agent(id) => Self::new("agent", &id.0.to_le_bytes()),
            IndexKey::Schedule => Self::new("schedule", b""),
            IndexKey::OldOffers => Self::new("old offers", b""),
        }
    }
}

fn task_subject(id: &str) -> Subject {
    Subject::new("task", id.as_bytes())
}

fn subjects(payload: &[u8]) -> Vec<Subject> {
    // An undecodable batch stops the replica when it is applied.
    let Ok((tasks, others)) = Batch::skim(payload) else { return Vec::new() };
    let mut found: Vec<_> = tasks.into_iter().map(task_subject).collect();
    for event in &others {
        index_keys(event, &mut |thing| found.push(thing.into()));
    }
    let batch = others.iter().any(is_relevant).then(|| Batch::decode(payload).ok()).flatten();
    let scheduled = scheduler_core::Entry::scheduler_records(payload).unwrap_or_default();
    found.extend(topics(&batch.map_or_default(|it| it.records), &scheduled));
    found.sort_unstable();
    found.dedup();
    found
}

fn index_keys<'a>(event: &'a Event, emit: &mut impl FnMut(IndexKey<'a>)) {
    let class = Class::of(event);
    class.removed_offers().iter().for_each(|id| emit(IndexKey::Offer(*id)));
    match class {
        Class::OffersCreated { first: None, .. } => emit(IndexKey::OldOffers),
        Class::OffersCreated { first: Some(first), count } => {
            (first.0..).take(count).for_each(|id| emit(IndexKey::Offer(OfferId(id))));
        }
        Class::Launch(launch) => launch.tasks().for_each(|(task, _)| emit(IndexKey::Task(task))),
        Class::Task(key) => emit(IndexKey::Task(&key.task)),
        Class::OffersRemoved(_) | Class::Subscription { .. } | Class::Other => {}
    }
    match event {
        Event::TaskRefused(it) => emit(IndexKey::Task(&it.task)),
        Event::OperationRefused(it) => emit(IndexKey::Operation(&it.key)),
        Event::OperationAcknowledged(it) => emit(IndexKey::Operation(&it.key)),
        Event::OperationsFinished(it) => {
            it.keys.iter().for_each(|key| emit(IndexKey::Operation(key)));
        }
        Event::FrameworkSubscribed(it) => emit(IndexKey::Framework(it.id)),
        Event::FrameworkDisconnected(it) => emit(IndexKey::Framework(it.id)),
        Event::FrameworkRemoved(it) => emit(IndexKey::Framework(it.id)),
        Event::AgentRegistered(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentReregistered(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentDisconnected(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentUnreachable(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentUnregistered(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentGone(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentForgotten(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentDeactivated(it) => emit(IndexKey::Agent(it.id)),
        Event::AgentDraining(it) => emit(IndexKey::Agent(it.id)),
        Event::DrainConsentResolved(it) => emit(IndexKey::Agent(it.agent)),
        Event::AgentsSpared(it) => it.agents.iter().for_each(|id| emit(IndexKey::Agent(*id))),
        Event::AgentAdopted(it) => emit(IndexKey::Agent(it.id)),
        Event::FrameworkAdopted(it) => emit(IndexKey::Framework(it.id)),
        Event::MaintenanceScheduled(_) => emit(IndexKey::Schedule),
        _ => {}
    }
}

impl Journal {
    /// Returns the entries that mention `thing`, in order and without a scan. There may be false positives. Entries
    /// that affect a task only through its framework or its agent are not included.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn about(&self, thing: IndexKey<'_>) -> Result<Vec<u64>, ReadError> {
        self.reader.about(thing.into(), SUBJECTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Step, story, written};

    #[test]
    fn entries_are_found_by_task_and_by_offer() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let names = |thing| {
            let about = journal.about(thing).expect("readable");
            let batches = about.iter().map(|index| journal.batch(*index).expect("readable"));
            let names = batches.flatten().map(|batch| batch.records[0].events[0].name());
            names.collect::<Vec<_>>()
        };
        let (task, unknown): (TaskId, TaskId) = ("t1".into(), "t2".into());
        let of_task = ["TaskLaunched", "TaskUpdated", "TaskAcknowledged"];
        assert_eq!(names(IndexKey::Task(&task)), of_task);
        assert_eq!(names(IndexKey::Task(&unknown)), [""; 0]);
        assert_eq!(names(IndexKey::Offer(OfferId(0)))[..2], ["OffersMade", "OffersAccepted"]);
        assert_eq!(names(IndexKey::Offer(OfferId(1000))), [""; 0]);
    }
}
