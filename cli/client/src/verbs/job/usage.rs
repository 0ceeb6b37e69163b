//! `mesolith job attempts`, and how other commands print usage.

use std::process::ExitCode;

use clap::Args;
use routes::types::{Attempt, JobUsage};
use serde::Serialize;

use super::target::{attempts, find, select};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};

/// List every attempt of a run with its exit code, CPU time and peak memory
#[derive(Debug, Args)]
pub(super) struct ListAttempts {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Number of the run [default: the latest that has started]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Only this index
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
struct AttemptRow(Attempt);

impl ListAttempts {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let number = select(&find(leader, &self.name).await?, self.run)?;
        let all = attempts(leader, (&self.name, number), self.index).await?;
        table::print(&all.into_iter().map(AttemptRow).collect::<Vec<_>>(), self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Row for AttemptRow {
    const HEADINGS: &'static [&'static str] =
        &["INDEX", "ATTEMPT", "STATE", "EXIT", "CPU", "MEMORY", "HOST", "TASK"];

    fn cells(&self) -> Vec<String> {
        let Self(attempt) = self;
        let cells = [
            Some(attempt.index.to_string()),
            Some(attempt.attempt.to_string()),
            attempt.state.clone(),
            attempt.exit_code.map(|code| code.to_string()),
            attempt.cpu_seconds.map(|seconds| format!("{seconds:.3}s")),
            attempt.peak_memory_bytes.map(megabytes),
            attempt.host.clone(),
            Some(attempt.task_id.clone()),
        ];
        cells.map(|cell| or_dash(&cell.unwrap_or_default())).into()
    }
}

/// Describes totals, or returns an empty text if nothing was measured.
pub(crate) fn describe_usage(usage: &JobUsage) -> String {
    let JobUsage { attempts, cpu_seconds, peak_memory_bytes } = *usage;
    if attempts == 0 {
        return String::new();
    }
    format!(
        "CPU {cpu_seconds:.3}s, peak memory {}, attempts {attempts}",
        megabytes(peak_memory_bytes)
    )
}

fn megabytes(bytes: u64) -> String {
    format!("{}MB", bytes.div_ceil(1 << 20))
}
