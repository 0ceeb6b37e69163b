//! `mesolith why`: the incidents of a period, with their causes and evidence.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use event_log::incidents::{LIMIT_DEFAULT, LIMIT_MAX, Report};
use event_log::{Time, moment_text};

use super::connection::{Masters, block_on};
use crate::client::Leader;
use crate::table;

const EXAMPLES: &str = "\
Examples:
  mesolith why                        # the last 12 hours of everything that you may view
  mesolith why shop/web --since 3d    # also after it was deleted
  mesolith why node-3 --since 02:00 --until 04:00
  mesolith why --json | jq '.causes[0]'";

/// Show what went wrong, its recorded causes, and what changed before it
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Why {
    #[command(flatten)]
    masters: Masters,

    /// A service, job, application, namespace, host, framework or task [default: all]
    name: Option<String>,

    #[command(flatten)]
    period: Period,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Debug, Args)]
pub struct Period {
    /// List incidents from this age or UTC time on, such as 3d or 02:00 [default: 12 hours, or all of a DIR]
    #[arg(long, value_name = "TIME", value_parser = crate::times::since)]
    pub since: Option<u64>,

    /// List incidents up to this age or UTC time [default: now]
    #[arg(long, value_name = "TIME", value_parser = crate::times::end)]
    pub until: Option<crate::times::End>,

    /// Maximum number of incidents, and of actions
    #[arg(long, value_name = "COUNT", default_value_t = LIMIT_DEFAULT,
          value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=LIMIT_MAX as u64))]
    pub limit: usize,
}

impl Period {
    /// Returns `--until` in milliseconds.
    pub fn end(&self) -> Option<u64> {
        self.until.map(|until| until.after(self.since))
    }

    pub async fn fetch(&self, leader: &Leader, name: Option<&str>) -> anyhow::Result<Report> {
        let parameters = [
            ("name", name.unwrap_or_default().to_owned()),
            ("since", self.since.map_or_default(|it| it.to_string())),
            ("at", self.end().map_or_default(|it| moment_text(Time(it)))),
            ("limit", self.limit.to_string()),
        ];
        leader.query("incidents", &parameters).await
    }
}

impl Why {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let report = block_on(self.period.fetch(&self.masters.leader(), self.name.as_deref()))
            .context("cannot list incidents")?;
        table::print_report(&report, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}
