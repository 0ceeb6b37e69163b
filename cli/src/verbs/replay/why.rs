//! `mesolith replay why`: prints a task's history.

use clap::Args;
use replay::{Journal, Moment};

use super::remote::{Remote, moment};
use super::source::Source;
use crate::table;

const EXAMPLES: &str = "\
Examples:
  mesolith replay why DIR web-1
  mesolith replay why web-1   # with --master or MESOLITH_MASTER
  mesolith replay why DIR web-1 --framework 3f0c…-0002 --at 2026-11-20T14:02:03Z
  mesolith replay why DIR web-1 --json | jq -r .ending";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Why {
    #[command(flatten)]
    pub(super) source: Source,

    /// Task id, or a unique task name
    task: String,

    /// Framework id or name, if several frameworks used this task id
    #[arg(long, value_name = "ID")]
    framework: Option<String>,

    /// Select the last launch of this task id up to an index or UTC time
    #[arg(long, value_name = "MOMENT", default_value = "now")]
    at: Moment,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Why {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let history = replay::why(journal, &self.task, self.framework.as_deref(), self.at)?;
        Ok(table::print_report(&history, self.json.is_set)?)
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        let framework = self.framework.clone().unwrap_or_default();
        let parameters =
            [("task_id", self.task.clone()), ("framework_id", framework), ("at", moment(self.at))];
        Ok(table::print_report(
            &remote.get::<replay::TaskHistory>("why", &parameters)?,
            self.json.is_set,
        )?)
    }
}
