//! Starts, repeats, stops, suspends and removes a job.

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use routes::types::{JobChanges, RunState, StartRun, StartedRun};
use scheduler_core::template::Command;

use super::apply::print;
use super::target::{find, read_repeated, read_run, run_id, warn_of_mixed_images};
use super::wait::follow;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::definitions::pair;

#[derive(Debug, Args)]
pub(super) struct Named {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,
}

/// Start a run now, even if the job is suspended, and exit with its result
///
/// The output of a job with one task is printed. Ctrl-C leaves the run active.
#[derive(Debug, Args)]
pub(super) struct Start {
    #[command(flatten)]
    job: Named,

    /// Print the number of the run instead of waiting for it
    #[arg(long, short)]
    detach: bool,

    /// Value of a parameter that the job declares. The task gets it in `MESOLITH_PARAM_NAME`; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    param: Vec<(String, String)>,

    /// Arguments to append to the command
    #[arg(last = true, value_name = "ARGUMENT")]
    arguments: Vec<String>,
}

/// Run the indexes of an ended run again that failed or never ran, and exit with the result
///
/// The new run has the definition, parameters and pipeline round of the earlier one.
#[derive(Debug, Args)]
pub(super) struct Repeat {
    #[command(flatten)]
    job: Named,

    /// Number of the run [default: the latest that has ended without success]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Use the job's latest definition instead of the run's
    #[arg(long)]
    latest: bool,

    /// Print the number of the new run instead of waiting for it
    #[arg(long, short)]
    detach: bool,
}

/// Cancel the running and queued runs of a job
#[derive(Debug, Args)]
pub(super) struct Stop {
    #[command(flatten)]
    job: Named,

    /// Only the run with this number
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,
}

impl Named {
    pub(super) async fn post(
        self,
        leader: &Leader,
        action: routes::Endpoint<(), JobChanges>,
    ) -> anyhow::Result<ExitCode> {
        find(leader, &self.name).await?;
        print(&leader.call(action.at(&self.name)).await?)
    }

    pub(super) async fn remove(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        find(leader, &self.name).await?;
        leader.call(routes::DELETE_JOB.at(&self.name)).await?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Start {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let containers = find(leader, &self.job.name).await?.template.containers;
        let has_shell = containers.iter().all(|it| matches!(it.command, Command::Shell(_)));
        let is_one_word = |it: &String| !it.is_empty() && !it.contains(char::is_whitespace);
        anyhow::ensure!(
            has_shell || self.arguments.iter().all(is_one_word),
            "the arguments of a job without a shell cannot be empty or contain spaces"
        );
        let quote = |it: &String| {
            if has_shell { format!("'{}'", it.replace('\'', r"'\''")) } else { it.clone() }
        };
        let arguments: Vec<String> = self.arguments.iter().map(quote).collect();
        let body = StartRun { parameters: self.param.into_iter().collect() };
        start(leader, (&self.job.name, &arguments.join(" ")), &body, self.detach).await
    }
}

impl Repeat {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let (name, runs) = (&self.job.name, find(leader, &self.job.name).await?.summary.runs);
        let is_repeated = |number| runs.iter().any(|it| it.repeats == Some(number));
        let ended =
            runs.iter().filter(|it| it.ended_at.is_some() && it.state != RunState::Succeeded);
        let latest = ended.map(|it| it.number).filter(|it| !is_repeated(*it)).max();
        // The master's rejection of an active run names the cause.
        let active = runs.iter().find(|it| it.ended_at.is_none()).map(|it| it.number);
        let number = self.run.or(latest).or(active);
        let number = number.context("no recent run is left to repeat; name one with --run")?;
        if read_run(leader, name, number).await.is_ok_and(|it| it.run.interrupted) {
            say(&format!(
                "warning: a restore interrupted run {number}; indexes that ran after the backup will run again"
            ));
        }
        let request = routes::REPEAT_RUN.at(&run_id(name, number)).query("latest", &self.latest);
        let started = leader.call(request).await?;
        let repeat = started.run;
        let code = attend(leader, name, started, self.detach).await?;
        if let Ok(runs) = read_repeated(leader, name, repeat).await {
            warn_of_mixed_images(&runs);
        }
        Ok(code)
    }
}

impl Stop {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let name = &self.job.name;
        find(leader, name).await?;
        let one = self.run.map(|number| routes::STOP_RUN.at(&run_id(name, number)));
        leader.call(one.unwrap_or_else(|| routes::STOP_JOB.at(name))).await?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Starts a run and, unless it is detached, follows it to its end.
async fn start(
    leader: &Leader,
    (name, arguments): (&str, &str),
    body: &StartRun,
    detach: bool,
) -> anyhow::Result<ExitCode> {
    let request = routes::START_RUN.at(name).query("arguments", &arguments).with(body);
    attend(leader, name, leader.call(request).await?, detach).await
}

pub(crate) fn warn_if_unsatisfiable(name: &str, started: &StartedRun) {
    if let Some(cause) = &started.unsatisfiable {
        crate::say::say(&format!("warning: {name}: {cause}"));
    }
}

/// Prints the number of a new run if it is detached, and otherwise follows it with its output.
pub(super) async fn attend(
    leader: &Leader,
    name: &str,
    started: StartedRun,
    detach: bool,
) -> anyhow::Result<ExitCode> {
    warn_if_unsatisfiable(name, &started);
    if detach {
        writeln!(io::stdout(), "{}", started.run)?;
        return Ok(ExitCode::SUCCESS);
    }
    follow(leader, name, started.run, true).await
}
