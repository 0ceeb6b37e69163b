//! `mesolith job list` and `show`.

use std::fmt;
use std::process::ExitCode;

use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::Value;

use super::target::{find, run};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};
use crate::verbs::definitions::{items, text};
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
        let all = leader.jobs(Method::GET, "", &Value::Null).await?;
        table::print(&items(&all["jobs"]).iter().map(JobRow).collect::<Vec<_>>(), self.json)?;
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

fn joined(list: &Value) -> String {
    items(list).iter().map(text).collect::<Vec<_>>().join(", ")
}

fn trigger(job: &Value) -> String {
    match (job["schedule"].as_str(), items(&job["parents"])) {
        (Some(schedule), _) => {
            format!("{schedule} {}", text(&job["timeZone"])).trim_end().to_owned()
        }
        (None, []) => "manual".into(),
        (None, _) => format!("after {}", joined(&job["parents"])),
    }
}

/// Formats fields of any type, with a dash for those that are absent.
fn cells(of: &Value, names: &[&str]) -> Vec<String> {
    let cell = |it: &Value| if it.is_number() { it.to_string() } else { or_dash(text(it)) };
    names.iter().map(|name| cell(&of[name])).collect()
}

#[derive(Serialize)]
struct JobRow<'a>(&'a Value);

impl Row for JobRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["JOB", "STATE", "NEXT", "SUCCESSES", "ERRORS", "LAST", "TRIGGER"];

    fn cells(&self) -> Vec<String> {
        let last = items(&self.0["runs"]).iter().rfind(|it| it["endedAt"].is_string());
        let mut cells = cells(self.0, &["name", "state", "next", "successes", "errors"]);
        cells.extend([or_dash(last.map_or("", |it| text(&it["state"]))), trigger(self.0)]);
        cells
    }
}

#[derive(Serialize)]
struct RunRow<'a>(&'a Value);

impl Row for RunRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["RUN", "STATE", "CAUSE", "DUE", "ENDED", "TASKS", "SUCCEEDED", "FAILED"];

    fn cells(&self) -> Vec<String> {
        cells(
            self.0,
            &["number", "state", "cause", "due", "endedAt", "count", "succeeded", "failed"],
        )
    }
}

#[derive(Serialize)]
struct SkipRow<'a>(&'a Value);

impl Row for SkipRow<'_> {
    const HEADINGS: &'static [&'static str] = &["SKIPPED", "TIMES", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        cells(self.0, &["first", "count", "cause"])
    }
}

#[derive(Serialize)]
struct TaskRow<'a>(&'a Value);

impl Row for TaskRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["INDEX", "TASK", "STATE", "HOST", "RETRY", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        cells(self.0, &["index", "taskId", "state", "host", "retryAt", "message"])
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    job: Value,
    #[serde(skip)]
    run: Option<u64>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (job, definition) = (&self.job, &self.job["definition"]);
        let results = format!(
            "{} succeeded, {} failed, {} missed, {} skipped for overlap",
            job["successes"], job["errors"], job["missed"], job["overlaps"]
        );
        fields(
            f,
            &[
                ("Job", text(&job["name"])),
                ("State", text(&job["state"])),
                ("Trigger", &trigger(job)),
                ("Next runs", &joined(&job["nextRuns"])),
                ("Parents done", &joined(&job["satisfiedParents"])),
                ("Runs before", &joined(&job["children"])),
                ("Command", text(&definition["command"])),
                ("Image", text(&definition["container"]["image"])),
                (
                    "Resources",
                    &format!("{} CPUs, {} MB per task", definition["cpus"], definition["mem"]),
                ),
                ("Runs", &results),
                ("Waiting", text(&job["reason"])),
            ],
        )?;
        section(f, &items(&job["runs"]).iter().map(RunRow).collect::<Vec<_>>())?;
        section(f, &items(&job["skips"]).iter().map(SkipRow).collect::<Vec<_>>())?;
        let tasks = run(job, self.run).map_or(&[][..], |it| items(&it["tasks"]));
        section(f, &tasks.iter().map(TaskRow).collect::<Vec<_>>())
    }
}
