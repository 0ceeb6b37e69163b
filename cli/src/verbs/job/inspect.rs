//! `mesolith job list` and `show`.

use std::fmt;
use std::process::ExitCode;

use clap::Args;
use scheduler_api::types::{Attempt, Job, JobSummary, Jobs, Run, Skip};
use serde::Serialize;

use super::target::{find, run, tasks};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};
use crate::verbs::definitions::Outline;
use crate::verbs::details::{fields, section};

/// List jobs with their schedules and latest results
#[derive(Debug, Args)]
pub(super) struct List {
    /// Print one JSON array instead of a table
    #[arg(long)]
    json: bool,
}

/// Show a job, its next run times, its runs and the tasks of one run
#[derive(Debug, Args)]
pub(super) struct Show {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// The run whose tasks are listed [default: the latest]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

impl List {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        table::print(&leader.workloads::<Jobs>("jobs").await?.jobs, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Show {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let job = find(leader, &self.name).await?;
        if self.run.is_some() {
            run(&job, self.run)?;
        }
        table::print_report(&Report { job, run: self.run }, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn trigger(job: &JobSummary) -> String {
    match (&job.schedule, &job.time_zone) {
        (Some(schedule), Some(zone)) => format!("{schedule} {zone}"),
        (Some(schedule), None) => schedule.clone(),
        (None, _) if job.parents.is_empty() => "manual".into(),
        (None, _) => format!("after {}", job.parents.join(", ")),
    }
}

fn optional(text: Option<&String>) -> String {
    or_dash(text.map_or("", String::as_str))
}

impl Row for JobSummary {
    const HEADINGS: &'static [&'static str] =
        &["JOB", "STATE", "NEXT", "SUCCESSES", "ERRORS", "LAST", "TRIGGER"];

    fn cells(&self) -> Vec<String> {
        let last =
            self.runs.iter().rfind(|it| it.ended_at.is_some()).map(|it| it.state.to_string());
        vec![
            self.name.clone(),
            self.state.clone(),
            optional(self.next.as_ref()),
            self.successes.to_string(),
            self.errors.to_string(),
            optional(last.as_ref()),
            trigger(self),
        ]
    }
}

impl Row for Run {
    const HEADINGS: &'static [&'static str] =
        &["RUN", "STATE", "CAUSE", "DUE", "ENDED", "TASKS", "SUCCEEDED", "FAILED"];

    fn cells(&self) -> Vec<String> {
        let mut cells =
            vec![self.number.to_string(), self.state.to_string(), self.cause.to_string()];
        cells.extend([self.due.clone(), optional(self.ended_at.as_ref())]);
        cells.extend([self.count, self.succeeded, self.failed].map(|it| it.to_string()));
        cells
    }
}

impl Row for Skip {
    const HEADINGS: &'static [&'static str] = &["SKIPPED", "TIMES", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        vec![self.first.clone(), self.count.to_string(), self.cause.to_string()]
    }
}

impl Row for Attempt {
    const HEADINGS: &'static [&'static str] =
        &["INDEX", "TASK", "STATE", "HOST", "RETRY", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let rest = [&self.state, &self.host, &self.retry_at, &self.message]
            .map(|it| optional(it.as_ref()));
        [self.index.to_string(), self.task_id.clone()].into_iter().chain(rest).collect()
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    job: Job,
    #[serde(skip)]
    run: Option<u64>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (job, summary) = (&self.job, &self.job.summary);
        let outline = Outline::of(&job.template, "task");
        let results = format!(
            "{} succeeded, {} failed, {} missed, {} skipped for overlap",
            summary.successes, summary.errors, summary.missed, summary.overlaps
        );
        fields(
            f,
            &[
                ("Job", &summary.name),
                ("State", &summary.state),
                ("Trigger", &trigger(summary)),
                ("Next runs", &job.next_runs.join(", ")),
                ("Parents done", &job.satisfied_parents.join(", ")),
                ("Runs before", &job.children.join(", ")),
                ("Command", &outline.command),
                ("Image", &outline.image),
                ("Resources", &outline.resources),
                ("Secrets", &outline.secrets),
                ("Files", &outline.files),
                ("Version", &job.defined_at),
                ("Runs", &results),
                ("Waiting", job.reason.as_deref().unwrap_or_default()),
            ],
        )?;
        section(f, &summary.runs)?;
        section(f, &job.skips)?;
        section(f, run(job, self.run).map_or(&[][..], tasks))
    }
}
