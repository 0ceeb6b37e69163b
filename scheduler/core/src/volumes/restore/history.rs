//! Decides what the history between the masters' backup and their restore may have changed.

use platform_state::backups::{Phase, Transfer};
use statemachine::Time;
use statemachine::agent::Agent;

use crate::event::Event;
use crate::model::{Service, State, Timeline};

/// Returns the journal's timeline. `unrecorded` is the time of a restore that the state lacks so far.
pub(crate) fn timeline(state: &State, unrecorded: Option<Time>) -> Timeline {
    Timeline { began: unrecorded.or(state.restored_at) }
}

/// Returns the events that record a restore, unless the state has it or a later one.
pub(crate) fn detection(state: &State, at: Time) -> Vec<Event> {
    let mut events = Vec::new();
    if state.restored_at < Some(at) {
        events.push(Event::RestoreDetected { at });
        if !crate::planted("RestoreNeedsNoConfirmation") {
            events.push(Event::RestoreConfirmationRequired {});
        }
    }
    events
}

/// Returns the event that ends the wait for the hosts that the backup lacks.
pub(crate) fn confirmation(state: &State) -> Option<Event> {
    may_lack_hosts(state).then_some(Event::RestoreConfirmed {})
}

/// Returns whether a host that the journal does not know may have volumes or leases. Only an operator can rule that out.
pub fn may_lack_hosts(state: &State) -> bool {
    state.is_restore_unconfirmed
}

/// Returns whether agents may have tasks, or copies of volumes, that no event of the journal explains.
pub fn may_lack_events(state: &State) -> bool {
    state.restored_at.is_some()
}

/// Returns the end of the lost history that has followed a time.
pub fn lost_after(state: &State, time: Time) -> Option<Time> {
    state.restored_at.filter(|at| time < *at)
}

/// Returns whether a lost history may have changed what the journal recorded at a time.
pub fn may_have_changed(state: &State, recorded_at: Time) -> bool {
    lost_after(state, recorded_at).is_some()
}

/// Returns whether the masters have been restored, and a time is not before that.
pub(crate) fn follows_restore(state: &State, time: Time) -> bool {
    state.restored_at.is_some_and(|at| at <= time)
}

/// Returns whether all that the journal has about an agent is from the backup, because it has not reconnected.
pub(crate) fn is_absent(state: &State, agent: &Agent) -> bool {
    state.restored_at.is_some_and(|at| agent.is_absent_since(at))
}

/// Returns the end of the lost history that an agent has seen.
pub(crate) fn lost_history_end(cluster: &statemachine::State, agent: &Agent) -> Option<Time> {
    cluster.cluster.epoch_that_skipped(agent.adoption?.position).map(|(at, _)| at)
}

/// Returns whether restored masters have only inferred a volume's host, because no completed transfer of theirs `explains` it.
pub(crate) fn is_inferred(state: &State, explains: impl Fn(&Transfer) -> bool) -> bool {
    let is_own =
        |it: &Transfer| follows_restore(state, it.at) && matches!(it.phase, Phase::Done(_));
    may_lack_events(state)
        && !state.platform.backups.transfers.values().any(|it| is_own(it) && explains(it))
}

/// Returns whether a service ran on the hosts that the restore of the whole cluster gave up, and was not restarted since.
pub(crate) fn has_lost_hosts(state: &State, service: &Service) -> bool {
    state.abandoned_at.is_some_and(|at| {
        service.versions.values().any(|it| it.at <= at)
            && service.versions.values().all(|it| it.restarted_at <= at)
    })
}

/// Whether restored masters may take the backup repository from the masters that wrote their backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Succession {
    /// An operator or an agent of the original cluster has shown that they replace it.
    Proven,
    /// They may be a trial beside the running original, whose agents stay with it.
    Unproven,
}

/// Returns whether the masters may claim the repository, if they were restored after its latest claim.
pub fn succession(state: &State, cluster: &statemachine::State) -> Option<Succession> {
    let end = lost_after(state, state.platform.backups.epoch())?;
    let mut former = cluster.agents.values().filter(|agent| agent.registered_at <= end);
    let is_proven = !may_lack_hosts(state) || former.any(|agent| agent.connection.is_connected());
    Some(if is_proven { Succession::Proven } else { Succession::Unproven })
}
