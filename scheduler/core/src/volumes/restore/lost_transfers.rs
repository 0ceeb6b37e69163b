//! Recognizes the volumes that a move or a restore has brought to an agent in the history that a restore of the journal lost.
//!
//! Masters retire an outdated copy as soon as its agent is connected. An agent that has seen the lost history therefore has
//! none, unless that history ended during a transfer, or before a failed one was cleaned up. A task on the copy rules that
//! out, even if it has ended with a reboot since. An unused copy may be empty, and so takes over only once the recorded
//! owner has reported none, or is given up.

use bytes::Bytes;
use platform_state::backups::{Source, Transfer};
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::task::Task;

use super::history::{is_inferred, lost_after, lost_history_end};
use crate::host::View;
use crate::model::{Place, State};
use crate::placement::reserved_by;
use crate::volumes::holding::{Holding, locate_at};
use crate::volumes::name::instance_of_task;
use crate::volumes::units::{Part, owners, units};

/// The copies on one agent that are newer than those of their recorded owners.
#[derive(Debug, Default)]
pub(crate) struct NewerCopies {
    pub(crate) labels: Vec<Bytes>,
    /// Whether a further one depends on a recorded owner that is disconnected.
    pub(crate) awaits_owner: bool,
}

/// Finds the volumes on an adopted agent that the journal assigns to another host, or to none.
pub(crate) fn newer_copies(state: &State, view: View<'_>, agent: &Agent) -> NewerCopies {
    let (mut copies, candidates) = (NewerCopies::default(), candidates(state, view, agent));
    if candidates.is_empty() {
        return copies;
    }
    for unit in units(state, view.cluster) {
        let is_used = (unit.parts.iter().flat_map(|it| users(view, agent, it)))
            .any(|it| !it.state.is_terminal() || !crate::planted("EndedWriterIgnored"));
        for (labels, place) in
            candidates.iter().filter(|it| unit.parts.iter().any(|part| part.labels == it.0))
        {
            let owner = locate_at(view.cluster, *place).map(|it| it.agent);
            match owner.filter(|it| it.id != agent.id) {
                _ if is_used => copies.labels.push((*labels).clone()),
                _ if place.awaits_restore() => {}
                Some(owner) => copies.awaits_owner |= !owner.connection.is_connected(),
                None => copies.labels.push((*labels).clone()),
            }
        }
    }
    copies
}

/// Lists the copies that neither a known transfer nor a new id of their owner explains.
fn candidates<'a>(state: &'a State, view: View<'_>, agent: &Agent) -> Vec<(&'a Bytes, Place<'a>)> {
    let position = |it: &Agent| it.adoption.map(|it| it.position);
    let restored_at = lost_history_end(view.cluster, agent);
    let Some(restored_at) = restored_at.filter(|_| agent.connection.is_connected()) else {
        return Vec::new();
    };
    let reserved = owners(state).filter_map(|(_, it, _)| Some((it.labels?, it)));
    let found = reserved.filter(|(labels, place)| {
        let is_later = |it: Holding<'_>| position(it.agent) > position(agent);
        let recorded = view.cluster.agents.get(&place.agent).map(|it| &it.description.hostname);
        Holding::on(agent, labels).is_some()
            && place.home.or(recorded) != Some(&agent.description.hostname)
            && !locate_at(view.cluster, *place).is_some_and(is_later)
            && !state.platform.backups.may_have_transferred(labels, restored_at)
    });
    found.collect()
}

/// Returns whether a task that is not being killed runs on an agent's copy of a part.
pub(super) fn is_used_on(view: View<'_>, agent: &Agent, part: &Part) -> bool {
    users(view, agent, part).any(|it| !it.state.is_terminal())
}

/// Iterates over the tasks on an agent's copy of a part that are not being killed, including those whose end is not
/// acknowledged yet. Group volumes are not among a task's resources.
fn users<'a>(view: View<'a>, agent: &'a Agent, part: &'a Part) -> impl Iterator<Item = &'a Task> {
    let mounts = move |task: &&Task| {
        if part.is_group {
            instance_of_task(&task.key.task).is_some_and(|it| part.users.contains(it.0.as_str()))
        } else {
            task.resources.iter().any(|it| reserved_by(it, &part.labels))
        }
    };
    let keys = Holding::on(agent, &part.labels).into_iter().flat_map(|it| it.agent.tasks.iter());
    let tasks = keys.filter_map(move |key| view.cluster.tasks.get(key));
    tasks.map(AsRef::as_ref).filter(|it: &&Task| it.kill.is_none()).filter(mounts)
}

/// Returns whether an agent's former copy may have writes that the owner's lacks. Restored masters have only inferred the
/// owner, so they rule that out only for the source of a move of their own.
pub(crate) fn may_be_newer(state: &State, agent: AgentId, labels: &[u8]) -> bool {
    is_inferred(state, |it| it.source == Source::Agent(agent) && it.includes(labels))
}

/// Returns whether a transfer may have completed in the lost history. Repeating a restore would discard the writes since then.
pub(crate) fn is_doubtful(state: &State, view: View<'_>, transfer: &Transfer) -> bool {
    lost_after(state, transfer.at).is_some_and(|end| end <= view.now)
        && !crate::planted("LostRestoreRepeated")
}
