//! `mesolith job apply`: creates or replaces the jobs in a file.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use http::Method;
use serde_json::Value;

use crate::client::Leader;
use crate::plain::plain;
use crate::verbs::definitions::{evictions, items, read, text, warn_of_ignored};

/// Create or replace jobs from a file of Chronos definitions
///
/// The jobs of one file change together or not at all, so they can name each other as parents.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// JSON or YAML file, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Print the next run times and whether the tasks fit, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Apply {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let apply = async {
            let documents = read(&self.file)?.into_iter().filter(|it| !it.is_null());
            let jobs =
                documents.flat_map(|it| if let Value::Array(jobs) = it { jobs } else { vec![it] });
            let mut jobs: Vec<Value> = jobs.collect();
            ensure!(!jobs.is_empty(), "there is no definition");
            let body = if jobs.len() == 1 { jobs.remove(0) } else { jobs.into() };
            print(&define(leader, &body, self.dry_run).await?)
        };
        apply.await.with_context(|| format!("cannot apply {}", self.file.display()))
    }
}

/// Sends one definition or a list of them.
pub(super) async fn define(
    leader: &Leader,
    body: &Value,
    is_dry_run: bool,
) -> anyhow::Result<Value> {
    let response = leader.jobs(Method::PUT, &format!("?dryRun={is_dry_run}"), body).await?;
    warn_of_ignored(&response, "");
    Ok(response)
}

/// Prints what happened to each job, or would happen.
pub(super) fn print(response: &Value) -> anyhow::Result<ExitCode> {
    for job in items(&response["jobs"]) {
        let (name, action) = (text(&job["name"]), text(&job["action"]));
        let mut lines = vec![format!(
            "{name}: {}{action}",
            if job["launches"].is_null() { "" } else { "would be " }
        )];
        lines.extend(items(&job["nextRuns"]).iter().map(|it| format!("  runs at {}", text(it))));
        lines.extend(
            job.get("launches").map(|it| format!("  {} of {it} tasks fit now", job["fitting"])),
        );
        lines.extend(evictions(job));
        lines.iter().try_for_each(|line| writeln!(io::stdout(), "{}", plain(line)))?;
    }
    Ok(ExitCode::SUCCESS)
}
