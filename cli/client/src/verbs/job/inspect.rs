//! `mesolith job list`, `show`, `runs` and `failed`.

use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use routes::types::{Attempt, Job, JobSummary, Run, RunDetail, Skip};
use serde::Serialize;
use task_usage::names::short_name;

use super::target::{find, read_run, run_id, runs_after, select, tasks};
use super::usage::describe_usage;
use crate::client::Leader;
use crate::table::{self, Row, or_dash};
use crate::verbs::definitions::Outline;
use crate::verbs::details::{fields, pairs, section};

/// List jobs with their schedules and latest results
#[derive(Debug, Args)]
pub(super) struct List {
    #[command(flatten)]
    json: table::JsonFlag,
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

    #[command(flatten)]
    json: table::JsonFlag,
}

/// List all retained and queued runs of a job
#[derive(Debug, Args)]
pub(super) struct ListRuns {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    #[command(flatten)]
    json: table::JsonFlag,
}

/// Print all failed indexes of a run, such as 3,7-9
#[derive(Debug, Args)]
pub(super) struct Failed {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Number of the run [default: the latest that has started]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,
}

impl ListRuns {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        find(leader, &self.name).await?;
        table::print(&runs_after(leader, &self.name, 0).await?, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Failed {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let number = select(&find(leader, &self.name).await?, self.run)?;
        let failed = leader.call(routes::FAILED_INDEXES.at(&run_id(&self.name, number))).await?;
        if failed.count > 0 {
            writeln!(io::stdout(), "{}", failed.indexes)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl List {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        table::print(&leader.call(routes::JOBS).await?.jobs, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Show {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let job = find(leader, &self.name).await?;
        let run = match select(&job, self.run) {
            Ok(number) => Some(read_run(leader, &self.name, number).await?),
            Err(_) => None,
        };
        table::print_report(&Report { job, run }, self.json.is_set)?;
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
        &["RUN", "STATE", "CAUSE", "DUE", "ENDED", "TASKS", "SUCCEEDED", "FAILED", "PARAMETERS"];

    fn cells(&self) -> Vec<String> {
        let cause =
            self.repeats.map_or_else(|| self.cause.to_string(), |it| format!("repeats {it}"));
        let mut cells = vec![self.number.to_string(), self.state.to_string(), cause];
        cells.extend([self.due.clone(), optional(self.ended_at.as_ref())]);
        cells.extend([self.size, self.succeeded, self.failed].map(|it| it.to_string()));
        cells.push(or_dash(&pairs(&self.parameters)));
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
        [self.index.to_string(), short_name(&self.task_id)].into_iter().chain(rest).collect()
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    job: Job,
    /// The run whose tasks are listed.
    run: Option<RunDetail>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (job, summary) = (&self.job, &self.job.summary);
        let outline = Outline::of(&job.template, "task");
        let results = format!(
            "{} succeeded, {} failed, {} missed, {} skipped for overlap",
            summary.successes, summary.errors, summary.missed, summary.overlaps
        );
        let declared = job.spec.parameters.iter().map(|(name, default)| match default {
            Some(value) => format!("{name}={value}"),
            None => format!("{name} (required)"),
        });
        let queued = (summary.queued > 0).then(|| format!("{} runs", summary.queued));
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
                ("Preemptible", if job.spec.preemptible { "yes" } else { "" }),
                ("Secrets", &outline.secrets),
                ("Files", &outline.files),
                ("Version", &job.defined_at),
                ("Parameters", &declared.collect::<Vec<_>>().join(", ")),
                ("Runs", &results),
                ("Usage", &describe_usage(&summary.usage)),
                ("Queued", &queued.unwrap_or_default()),
                ("Waiting", job.reason.as_deref().unwrap_or_default()),
            ],
        )?;
        section(f, &summary.runs)?;
        section(f, &job.skips)?;
        self.run.as_ref().map_or(Ok(()), |it| show_run(f, it))
    }
}

fn show_run(f: &mut fmt::Formatter<'_>, detail: &RunDetail) -> fmt::Result {
    let run = &detail.run;
    let outline = detail.spec.as_ref().map(|it| Outline::of(&it.template, "task"));
    let round = run.round.iter().filter(|(root, _)| **root != detail.job);
    let round: Vec<String> = round.map(|(root, it)| format!("{root}:{it}")).collect();
    f.write_str("\n\n")?;
    fields(
        f,
        &[
            ("Run", &format!("{} ({})", run.number, run.state)),
            ("Command", outline.as_ref().map_or("", |it| &it.command)),
            ("Image", outline.as_ref().map_or("", |it| &it.image)),
            ("Resources", outline.as_ref().map_or("", |it| &it.resources)),
            ("Parameters", &pairs(&run.parameters)),
            ("Round", &round.join(",")),
            ("Image digest", run.image_digest.as_deref().unwrap_or_default()),
            ("Usage", &describe_usage(&run.usage)),
            (
                "Failed indexes",
                run.failed_indexes.as_deref().filter(|_| run.count > 1).unwrap_or_default(),
            ),
            ("Waiting", detail.reason.as_deref().unwrap_or_default()),
        ],
    )?;
    section(f, tasks(run))
}
