//! `mesolith job`: runs and manages scheduled and batch jobs on the built-in scheduler.

mod apply;
mod control;
mod differences;
mod fetch;
mod import;
mod inputs;
mod inspect;
mod logs;
mod round;
mod run;
mod scale;
mod target;
mod usage;
mod wait;

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};

pub(super) use self::control::warn_if_unsatisfiable;
pub(super) use self::logs::task_ids;
pub(super) use self::target::find_if_any;
pub(super) use self::usage::describe_usage;
use super::{Masters, block_on};

const EXAMPLES: &str = "\
Examples:
  mesolith job run backup --schedule '30 2 * * *' --time-zone Europe/Berlin -- ./backup.sh
  mesolith job run report --after backup -- ./report.sh
  mesolith job run resize --count 1000 --parallelism 20 -- './resize $MESOLITH_JOB_INDEX'
  mesolith job repeat resize
  mesolith job start convert --param FILE=a.png --detach
  mesolith job wait convert --all
  mesolith job list
  mesolith job logs backup";

/// Run, schedule and inspect jobs
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Job {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Run(Box<run::Define>),
    Apply(apply::Apply),
    #[command(visible_alias = "ls")]
    List(inspect::List),
    #[command(visible_alias = "history")]
    Show(inspect::Show),
    Runs(inspect::ListRuns),
    Failed(inspect::Failed),
    Attempts(usage::ListAttempts),
    Fetch(fetch::Fetch),
    #[command(visible_alias = "log")]
    Logs(logs::ShowLogs),
    Start(control::Start),
    Wait(wait::Wait),
    #[command(visible_alias = "retry")]
    Repeat(control::Repeat),
    Stop(control::Stop),
    /// Change how many tasks of an active run execute at a time
    Scale {
        #[command(flatten)]
        target: scale::ActiveRun,
        /// Maximum number of tasks at a time
        parallelism: u32,
    },
    /// Start no further tasks of an active run
    Pause(scale::ActiveRun),
    /// Continue a paused run with the parallelism of its definition
    Unpause(scale::ActiveRun),
    /// Stop starting runs by schedule or after parents
    Suspend(control::Named),
    /// Continue a suspended job with its next time; the times in between do not run
    Resume(control::Named),
    /// Delete a job and its history, and cancel its active runs
    #[command(visible_alias = "rm")]
    Remove(control::Named),
    Import(import::Import),
}

impl Job {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Run(verb) => Box::pin(verb.run(leader)).await.context("cannot run the job"),
                Verb::Apply(verb) => verb.run(leader).await,
                Verb::List(verb) => verb.run(leader).await.context("cannot list jobs"),
                Verb::Show(verb) => verb.run(leader).await.context("cannot show the job"),
                Verb::Logs(verb) => verb.run(leader).await.context("cannot read the logs"),
                Verb::Start(verb) => verb.run(leader).await.context("cannot start the job"),
                Verb::Runs(verb) => verb.run(leader).await.context("cannot list the runs"),
                Verb::Failed(verb) => {
                    verb.run(leader).await.context("cannot list the failed indexes")
                }
                Verb::Attempts(verb) => verb.run(leader).await.context("cannot list the attempts"),
                Verb::Fetch(verb) => verb.run(leader).await.context("cannot fetch the files"),
                Verb::Wait(verb) => verb.run(leader).await.context("cannot wait for the run"),
                Verb::Repeat(verb) => verb.run(leader).await.context("cannot repeat the run"),
                Verb::Stop(verb) => verb.run(leader).await.context("cannot stop the job"),
                Verb::Scale { target, parallelism } => {
                    target.scale(leader, Some(parallelism)).await
                }
                Verb::Pause(target) => target.scale(leader, Some(0)).await,
                Verb::Unpause(target) => target.scale(leader, None).await,
                Verb::Suspend(job) => {
                    job.post(leader, routes::SUSPEND_JOB).await.context("cannot suspend the job")
                }
                Verb::Resume(job) => {
                    job.post(leader, routes::RESUME_JOB).await.context("cannot resume the job")
                }
                Verb::Remove(job) => job.remove(leader).await.context("cannot remove the job"),
                Verb::Import(verb) => verb.run(leader).await.context("cannot import from Chronos"),
            }
        }))
    }
}
