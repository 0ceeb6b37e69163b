//! Model agent: sends each task's status updates in order and retries until acknowledged.

use std::sync::Arc;

use statemachine::task::Update;
use statemachine::{Reason, Source, Status, TaskState, Time, UpdateId};

use super::{Agent, Known, send};
use crate::bug::Bug;
use crate::cluster::EPOCH_MS;
use crate::happening::TaskName;
use crate::nature::Nature;

impl Agent {
    /// It finds a task in a state: that is reported until acknowledged, unless it is no news.
    pub(super) fn observe(&mut self, task: &TaskName, state: TaskState, nature: &mut Nature) {
        let update = new_update(nature);
        let Some(known) = self.disk.tasks.get_mut(task) else { return };
        if known.state.is_terminal() || known.state == state {
            return;
        }
        known.state = state;
        nature.oracle.updates.made(task, update);
        let status = Status {
            source: Source::Agent,
            update: Some(update),
            ..Status::by_master(state, Reason(0), "observed", Time(EPOCH_MS + nature.now))
        };
        if nature.has(Bug::UpdateSkipped) {
            known.updates.truncate(1);
        }
        known.updates.push_back(Arc::new(status));
        if known.updates.len() == 1 {
            self.report(task, nature);
        }
    }

    pub(super) fn report(&mut self, task: &TaskName, nature: &mut Nature) {
        let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) else { return };
        let Some(known) = self.disk.tasks.get_mut(task) else { return };
        let Some(status) = known.updates.front().cloned() else { return };
        known.sent_at = nature.now;
        let update = Update {
            agent,
            session,
            framework: task.0.clone(),
            task: task.1.clone(),
            executor: known.executor.clone(),
            status,
            latest: known.state,
        };
        send(session, update.into(), nature);
    }

    pub(super) fn acknowledged(&mut self, task: &TaskName, update: UpdateId, nature: &mut Nature) {
        let finding = nature.oracle.updates.heard(&task.0, update, nature.oracle.state());
        nature.oracle.judge(finding);
        let Some(known) = self.disk.tasks.get_mut(task) else { return };
        if known.updates.front().and_then(|front| front.update) != Some(update) {
            return;
        }
        known.updates.pop_front();
        if known.updates.is_empty() && known.state.is_terminal() {
            self.disk.tasks.remove(task);
            self.containers.forget(task);
            self.end_pod(&task.0, nature);
            let is_removed = nature.oracle.state().framework_by_wire_id(&task.0).is_none();
            let finding = nature.oracle.updates.over(task, is_removed);
            nature.oracle.judge(finding);
        } else {
            self.report(task, nature);
        }
    }

    /// The master asks for a task that it does not have (semantics 226).
    pub(super) fn drop_unknown(&mut self, task: &TaskName, nature: &mut Nature) {
        if self.disk.tasks.contains_key(task) {
            return;
        }
        self.disk.tasks.insert(task.clone(), Known::new(None));
        self.observe(task, TaskState::Dropped, nature);
    }
}

fn new_update(nature: &mut Nature) -> UpdateId {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&nature.dice.roll().to_be_bytes());
    bytes[8..].copy_from_slice(&nature.dice.roll().to_be_bytes());
    UpdateId(bytes)
}
