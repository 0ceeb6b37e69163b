//! Keys of the journal's index, which are part of the disk format. Tasks, offers and operations are
//! fully indexed; frameworks and agents only by their lifecycle events; roles are not indexed.

use ::journal::{ReadError, Subject, Subjects};
use statemachine::maintenance::InverseOffersMade;
use statemachine::offer::OffersMade;
use statemachine::{AgentId, Batch, Event, FrameworkId, OfferId, OperationKey, TaskId};

use crate::journal::Journal;

/// So many offers with consecutive numbers share a subject: they are made together, and an index of each
/// alone would be larger than what it leads to.
const OFFERS_TOGETHER: u64 = 64;

/// What a master's journal is written with. The number changes with what `things` says.
pub const SUBJECTS: Subjects = Subjects { rules: 2, of: subjects };

/// Something whose entries are found without reading others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKey<'a> {
    /// A task, of whichever framework.
    Task(&'a TaskId),
    /// An offer or an inverse offer, which are numbered together.
    Offer(OfferId),
    /// An operation that has an id, of whichever framework.
    Operation(&'a OperationKey),
    /// Where a framework begins, ends, and loses its offers; other entries about it are not found.
    Framework(FrameworkId),
    /// Where an agent is registered and forgotten, and may lose its offers; other entries about it are not found.
    Agent(AgentId),
    /// Where the maintenance schedule changes.
    Schedule,
    /// Where offers were made by masters that did not write their numbers.
    OldOffers,
}

impl From<IndexKey<'_>> for Subject {
    fn from(thing: IndexKey<'_>) -> Self {
        match thing {
            IndexKey::Task(task) => Self::new("task", task.as_bytes()),
            IndexKey::Offer(offer) => {
                Self::new("offers", &(offer.0 / OFFERS_TOGETHER).to_le_bytes())
            }
            IndexKey::Operation(key) => Self::new("operation", key.operation.as_bytes()),
            IndexKey::Framework(id) => Self::new("framework", &id.0.to_le_bytes()),
            IndexKey::Agent(id) => Self::new("agent", &id.0.to_le_bytes()),
            IndexKey::Schedule => Self::new("schedule", b""),
            IndexKey::OldOffers => Self::new("old offers", b""),
        }
    }
}

fn subjects(payload: &[u8]) -> Vec<Subject> {
    // what cannot be decoded stops the replica elsewhere
    let Ok(batch) = Batch::decode(payload) else { return Vec::new() };
    let mut found = Vec::new();
    for event in batch.records.iter().flat_map(|record| &record.events) {
        things(event, &mut |thing| found.push(thing.into()));
    }
    found.sort_unstable();
    found.dedup();
    found
}

fn things<'a>(event: &'a Event, name: &mut impl FnMut(IndexKey<'a>)) {
    let mut offers = |ids: &[OfferId]| ids.iter().for_each(|id| name(IndexKey::Offer(*id)));
    let made = |first: Option<OfferId>, count: usize| -> Vec<OfferId> {
        let ids = first.map(|first| (first.0..).take(count).map(OfferId));
        ids.into_iter().flatten().collect()
    };
    match event {
        Event::OffersMade(OffersMade { first: None, .. })
        | Event::InverseOffersMade(InverseOffersMade { first: None, .. }) => {
            name(IndexKey::OldOffers);
        }
        Event::OffersMade(it) => offers(&made(it.first, it.offers.len())),
        Event::InverseOffersMade(it) => offers(&made(it.first, it.offers.len())),
        Event::InverseOffersAnswered(it) => offers(&it.offers),
        Event::OffersAccepted(it) => offers(&it.offers),
        Event::OffersDeclined(it) => offers(&it.offers),
        Event::OffersRescinded(it) => offers(&it.offers),
        Event::FrameworkResubscribed(it) => offers(&it.discarded),
        Event::FrameworkUpdated(it) => offers(&it.rescinded),
        Event::TaskLaunched(it) => name(IndexKey::Task(&it.key.task)),
        Event::GroupLaunched(it) => it.tasks.iter().for_each(|task| name(IndexKey::Task(&task.id))),
        Event::TaskRefused(it) => name(IndexKey::Task(&it.task)),
        Event::TaskUpdated(it) => name(IndexKey::Task(&it.key.task)),
        Event::TaskAcknowledged(it) => name(IndexKey::Task(&it.key.task)),
        Event::TaskKillRequested(it) => name(IndexKey::Task(&it.key.task)),
        Event::OperationRefused(it) => name(IndexKey::Operation(&it.key)),
        Event::OperationAcknowledged(it) => name(IndexKey::Operation(&it.key)),
        Event::OperationsFinished(it) => {
            it.keys.iter().for_each(|key| name(IndexKey::Operation(key)));
        }
        Event::FrameworkSubscribed(it) => name(IndexKey::Framework(it.id)),
        Event::FrameworkDisconnected(it) => name(IndexKey::Framework(it.id)),
        Event::FrameworkRemoved(it) => name(IndexKey::Framework(it.id)),
        Event::AgentRegistered(it) => name(IndexKey::Agent(it.id)),
        Event::AgentReregistered(it) => name(IndexKey::Agent(it.id)),
        Event::AgentDisconnected(it) => name(IndexKey::Agent(it.id)),
        Event::AgentUnreachable(it) => name(IndexKey::Agent(it.id)),
        Event::AgentUnregistered(it) => name(IndexKey::Agent(it.id)),
        Event::AgentGone(it) => name(IndexKey::Agent(it.id)),
        Event::AgentForgotten(it) => name(IndexKey::Agent(it.id)),
        Event::AgentDeactivated(it) => name(IndexKey::Agent(it.id)),
        Event::AgentDraining(it) => name(IndexKey::Agent(it.id)),
        Event::AgentsSpared(it) => it.agents.iter().for_each(|id| name(IndexKey::Agent(*id))),
        Event::AgentAdopted(it) => name(IndexKey::Agent(it.id)),
        Event::FrameworkAdopted(it) => name(IndexKey::Framework(it.id)),
        Event::TaskAdopted(it) => name(IndexKey::Task(&it.key.task)),
        Event::MaintenanceScheduled(_) => name(IndexKey::Schedule),
        _ => {}
    }
}

impl Journal {
    /// Entries that name `thing`, in order, with a few that only may: without reading all others. What
    /// became of a task with its framework, or once its agent was forgotten, is not among them.
    ///
    /// # Errors
    /// When a file cannot be read.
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
            let batches = about.iter().map(|index| journal.batch(*index).expect("whole"));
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
