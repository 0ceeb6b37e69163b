//! Shows an index that ran in a task slot as a task of its own. The state has only the slot's task.

use protocol::v1::TaskState;
use protocol::v1::master::response::GetState;
use replay::{Fact, Facts, Line};
use scheduler_core::model::JobTask;

/// The message of an index that has succeeded.
const SUCCESS: &str = "Command exited with status 0";

/// What the events up to some moment show about an index.
pub(super) struct SlotIndex {
    id: String,
    /// The id of the slot's task.
    pub(super) slot: String,
    /// When it was first reported, unless it is the slot's first index.
    started: Option<String>,
    /// When it succeeded, unless it is the slot's latest index.
    succeeded: Option<String>,
}

impl SlotIndex {
    /// Returns whether a task with this id can have run in a slot.
    pub(super) fn is_possible(id: &str) -> bool {
        JobTask::parse(id).is_some_and(|task| task.attempt == 0)
    }

    /// Finds an index in the log of its id. Returns `None` if it has not shared a task.
    pub(super) fn find(id: &str, lines: &[Line]) -> Option<Self> {
        let index = JobTask::parse(id)?.index.to_string();
        let naming = |fact: &str| {
            lines.iter().find(|line| {
                line.event == "TaskSlotAdvanced"
                    && line.facts.get(fact).is_some_and(|it| it.texts().contains(&index))
            })
        };
        let success = naming("succeeded");
        let first = naming("running").or(success)?;
        let slot = first.facts.get("task_id")?.texts().first()?.clone();
        let time = |line: &Line| line.time.as_deref().unwrap_or_default().to_owned();
        let started = (slot != id).then(|| time(first));
        Some(Self { id: id.to_owned(), slot, started, succeeded: success.map(time) })
    }

    /// Turns the row of the slot's task into that of the index.
    pub(super) fn rewrite_row(&self, row: &mut Facts) {
        if row.get("task_id").is_none_or(|id| id.texts().first() != Some(&self.slot)) {
            return;
        }
        let ended = self.succeeded.as_deref();
        for (name, fact) in &mut row.0 {
            let text = match &**name {
                "task_id" => Some(self.id.as_str()),
                "launched" => self.started.as_deref(),
                "ended" => ended,
                "state" => ended.and(Some(TaskState::TaskFinished.as_str_name())),
                "message" => ended.and(Some(SUCCESS)),
                "kill_requested" | "unacknowledged" => ended.and(Some("")),
                _ => None,
            };
            if let Some(text) = text {
                *fact = Fact::Text(text.to_owned());
            }
        }
    }

    /// Turns the slot's task into that of the index. The updates of a later index are left out.
    pub(super) fn rewrite_state(&self, state: &mut GetState) {
        let Some(all) = &mut state.get_tasks else { return };
        let lists = [&mut all.tasks, &mut all.unreachable_tasks, &mut all.completed_tasks];
        for task in lists.into_iter().flatten().filter(|task| task.task_id.value == self.slot) {
            task.task_id.value.clone_from(&self.id);
            if self.succeeded.is_some() {
                task.state = TaskState::TaskFinished as i32;
                (task.status_update_state, task.status_update_uuid) = (None, None);
                task.statuses.clear();
            }
            for status in &mut task.statuses {
                status.task_id.value.clone_from(&self.id);
            }
        }
    }
}
