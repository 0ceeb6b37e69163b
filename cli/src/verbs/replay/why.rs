//! `mesolith replay why`: prints a task's history, or the journal's part of `mesolith why`.

use clap::Args;
use cli_client::table;
use cli_client::verbs::block_on;
use cli_client::verbs::why::Period;
use history::states::States;
use query::incidents::{Question, Report, incidents};
use replay::{Journal, Moment, TaskHistory, Time, WhyError};

use super::remote::{Remote, moment};
use super::source::Source;

const ONLY_TASKS: &str = "--framework and --at apply only to a task; for incidents, use --until";
const EXAMPLES: &str = "\
Examples:
  mesolith replay why DIR /shop/web --since 12h
  mesolith replay why DIR web-1
  mesolith replay why web-1   # with --master or MESOLITH_MASTER
  mesolith replay why DIR web-1 --framework 3f0c…-0002 --at 2026-11-20T14:02:03Z
  mesolith replay why DIR web-1 --json | jq -r .ending";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Why {
    #[command(flatten)]
    pub(super) source: Source,

    /// Task id, or a unique task name. Any other name, or any with --since, lists incidents as `mesolith why` does
    task: Option<String>,

    #[command(flatten)]
    period: Period,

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
    /// Returns the name, unless it cannot be meant as a task's.
    fn task(&self) -> Option<&str> {
        self.task
            .as_deref()
            .filter(|it| !it.starts_with('/') && self.period.since.or(self.period.end()).is_none())
    }

    /// Returns whether no flag requires the name to be a task's.
    fn may_be_other(&self) -> bool {
        self.framework.is_none() && self.at == Moment::Now
    }

    fn incidents(&self, journal: &Journal) -> anyhow::Result<Report> {
        let newest = States::at(journal, Moment::Now)?;
        let since = Time(self.period.since.unwrap_or(0));
        let until = self.period.end().map_or(newest.time.max(since), Time);
        let question = Question::about(self.task.as_deref().unwrap_or_default(), until);
        Ok(incidents(journal, &newest, &Question { since, limit: self.period.limit, ..question })?)
    }

    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        anyhow::ensure!(self.task().is_some() || self.may_be_other(), ONLY_TASKS);
        let report = match self
            .task()
            .map(|it| replay::why(journal, it, self.framework.as_deref(), self.at))
        {
            Some(Err(error @ WhyError::Unknown(_))) if self.may_be_other() => {
                self.incidents(journal).map_err(|_| error)?
            }
            Some(history) => return Ok(table::print_report(&history?, self.json.is_set)?),
            None => self.incidents(journal)?,
        };
        Ok(table::print_report(&report, self.json.is_set)?)
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        anyhow::ensure!(self.task().is_some() || self.may_be_other(), ONLY_TASKS);
        let of_task = |task: &str| {
            let framework = self.framework.clone().unwrap_or_default();
            remote.get::<TaskHistory>(
                "why",
                &[
                    ("task_id", task.to_owned()),
                    ("framework_id", framework),
                    ("at", moment(self.at)),
                ],
            )
        };
        let incidents = || block_on(self.period.fetch(&remote.leader(), self.task.as_deref()));
        let report = match self.task().map(of_task) {
            Some(Err(error))
                if self.may_be_other()
                    && cli_client::client::ServiceError::is_not_found(&error) =>
            {
                incidents().map_err(|_| error)?
            }
            Some(history) => return Ok(table::print_report(&history?, self.json.is_set)?),
            None => incidents()?,
        };
        Ok(table::print_report(&report, self.json.is_set)?)
    }
}
