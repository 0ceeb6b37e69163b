//! The arguments of the `task` commands that select one task.

use clap::Args;
use protocol::v1::Task;

use super::Masters;
use crate::client::Leader;
use crate::resolve;

/// The arguments that select one task.
#[derive(Debug, Args)]
pub(super) struct TaskSelector {
    #[command(flatten)]
    masters: Masters,

    /// Framework id or name, if several frameworks use this task id
    #[arg(long)]
    pub(super) framework: Option<String>,

    /// Task name as `ps` prints it, or its id or a unique id prefix; active tasks take precedence
    #[arg(value_name = "TASK")]
    pub(super) task: String,
}

impl TaskSelector {
    pub(super) fn leader(&self) -> Leader {
        self.masters.leader()
    }

    /// Returns the task and whether it is completed. Later calls find the same task.
    pub(super) async fn find(&mut self, leader: &Leader) -> anyhow::Result<(Task, bool)> {
        let found = resolve::task::find(leader, &self.task, self.framework.clone()).await?;
        self.task.clone_from(&found.0.task_id.value);
        self.framework = Some(found.0.framework_id.value.clone());
        Ok(found)
    }
}
