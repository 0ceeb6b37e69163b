//! `mesolith job apply`: creates or replaces the jobs in a file.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use routes::types::JobChanges;
use serde_json::Value;

use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::verbs::definitions::{IfVersion, evictions, read, warn_of_ignored};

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

    #[command(flatten)]
    condition: IfVersion,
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
            print(&define(leader, &body, self.dry_run, &self.condition).await?)
        };
        apply.await.with_context(|| format!("cannot apply {}", self.file.display()))
    }
}

/// Sends one of Chronos's definitions or a list of them.
pub(super) async fn define(
    leader: &Leader,
    body: &Value,
    is_dry_run: bool,
    condition: &IfVersion,
) -> anyhow::Result<JobChanges> {
    let mut change = routes::CHRONOS_JOBS.query("dryRun", &is_dry_run).with(body);
    condition.add_to(&mut change.request);
    let changes = leader.call(change).await?;
    warn_of_ignored(&changes.ignored_fields, "");
    Ok(changes)
}

/// Prints what happened to each job, or would happen.
pub(super) fn print(changes: &JobChanges) -> anyhow::Result<ExitCode> {
    for job in &changes.jobs {
        for warning in &job.warnings {
            say(&format!("warning: the schedule of {}: {warning}", job.name));
        }
        if let Some(cause) = &job.unsatisfiable {
            say(&format!("warning: {}: {cause}", job.name));
        }
        let mood = if job.launches.is_some() { "would be " } else { "" };
        let mut lines = vec![format!("{}: {mood}{}", job.name, job.action)];
        lines.extend(job.version.iter().map(|it| format!("  current version: {it}")));
        lines.extend(job.next_runs.iter().map(|it| format!("  runs at {it}")));
        lines.extend(
            job.fitting.zip(job.launches).map(|(it, all)| format!("  {it} of {all} tasks fit now")),
        );
        lines.extend(evictions(job.evicts.as_deref().unwrap_or_default()));
        lines.iter().try_for_each(|line| writeln!(io::stdout(), "{}", plain(line)))?;
    }
    crate::verbs::service::ensure_allowed(&[], &changes.jobs)?;
    Ok(ExitCode::SUCCESS)
}
