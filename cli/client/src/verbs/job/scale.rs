//! `mesolith job scale`, `pause` and `unpause`: change how many tasks of an active run execute at a time.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use super::target::{find, run_id};
use crate::client::Leader;
use crate::say::say;

#[derive(Debug, Args)]
pub(super) struct ActiveRun {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Number of the run [default: the oldest active one]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,
}

impl ActiveRun {
    /// Sets the parallelism, or restores that of the run's definition.
    pub(super) async fn scale(
        self,
        leader: &Leader,
        parallelism: Option<u32>,
    ) -> anyhow::Result<ExitCode> {
        let runs = find(leader, &self.name).await?.summary.runs;
        let oldest = runs.iter().find(|run| run.ended_at.is_none()).map(|run| run.number);
        let number = self.run.or(oldest).context("the job has no active run")?;
        let mut request = routes::SCALE_RUN.at(&run_id(&self.name, number));
        if let Some(parallelism) = parallelism {
            request = request.query("parallelism", &parallelism);
        }
        leader.call(request).await.context("cannot change the run")?;
        say(&match parallelism {
            Some(0) => format!("run {number} is paused; its running tasks finish"),
            Some(count) => format!("run {number} has a parallelism of {count}"),
            None => format!("run {number} has the parallelism of its definition"),
        });
        Ok(ExitCode::SUCCESS)
    }
}
