//! `mesolith queue`: lists the waiting services and runs.

use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use routes::types::{self, QueueEntry};
use serde::Serialize;

use super::{Masters, block_on};
use crate::table::{self, Row};

/// The number of held hosts that the table names.
const HOSTS_MAX: usize = 3;

/// List the waiting services and job runs in order, with their reason and expected start
#[derive(Debug, Args)]
pub(crate) struct Queue {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Queue {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        block_on(Box::pin(async {
            let queue = leader.call(routes::QUEUE).await.context("cannot list the queue")?;
            table::print_report(&Report(queue), self.json.is_set)?;
            Ok(ExitCode::SUCCESS)
        }))
    }
}

#[derive(Serialize)]
struct Report(types::Queue);

#[derive(Serialize)]
struct EntryRow<'a>(&'a QueueEntry);

impl Row for EntryRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["POSITION", "NAME", "RUN", "PRIORITY", "TASKS", "CPUS", "MEM", "START", "REASON"];

    fn cells(&self) -> Vec<String> {
        let entry = self.0;
        // Milliseconds would suggest a precision that an estimate lacks.
        let start = entry.expected_start.as_deref().and_then(|it| it.split('.').next());
        let held = match entry.held_on.len() {
            0 => String::new(),
            1..=HOSTS_MAX => format!("capacity is held for it on {}; ", entry.held_on.join(", ")),
            count => format!("capacity is held for it on {count} agents; "),
        };
        vec![
            entry.position.to_string(),
            entry.name.clone(),
            entry.run.map_or_else(|| "-".into(), |it| it.to_string()),
            entry.priority.to_string(),
            format!("{}{}", entry.tasks, if entry.gang { " (gang)" } else { "" }),
            entry.resources.cpus.to_string(),
            entry.resources.mem.to_string(),
            start.map_or_else(|| "unknown".into(), |it| format!("{it}Z")),
            format!("{held}{}", entry.reason),
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let types::Queue { total, entries } = &self.0;
        if entries.is_empty() {
            return f.write_str("The queue is empty");
        }
        f.write_str(table::render(&entries.iter().map(EntryRow).collect::<Vec<_>>()).trim_end())?;
        match total.saturating_sub(entries.len()) {
            0 => Ok(()),
            rest => write!(f, "\n\n{rest} further entries are not shown"),
        }
    }
}
