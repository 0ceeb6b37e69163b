//! `mesolith job fetch`: copies the result files of a run from its sandboxes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use clap::Args;
use futures::StreamExt;
use routes::types::{Attempt, RunDetail, RunState};
use task_tools::sandbox_archive::SANDBOXES_MAX;

use super::target::{attempts, find, read_repeated, select, warn_of_mixed_images};
use crate::client::{Download, Leader};
use crate::exit;
use crate::say::{chain, say};

const CONCURRENT_ARCHIVES: usize = 4;
/// How many of the indexes without results are listed.
const NAMED_INDEXES: usize = 10;
/// Where a container with an image has its sandbox by default.
const SANDBOX: &str = "/mnt/mesos/sandbox/";

/// Copy the files that the successful tasks of a run have written to their sandboxes
///
/// Each index of an array gets a subdirectory. Exits with 1 if the files of any index are missing.
#[derive(Debug, Args)]
pub(super) struct Fetch {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Files or directories, relative to the sandbox [default: all but stdout and stderr]
    #[arg(value_name = "PATH", value_parser = relative)]
    paths: Vec<String>,

    /// Local directory, in which files of the same names are replaced [default: JOB-RUN]
    #[arg(long, short, value_name = "DIR")]
    output: Option<PathBuf>,

    /// Number of the run [default: the latest that has started]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Only the last attempt of this index, even if it has not succeeded
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
}

impl Fetch {
    pub(super) async fn run(&self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let number = select(&find(leader, &self.name).await?, self.run)?;
        let runs = &read_repeated(leader, &self.name, number).await?;
        warn_of_mixed_images(runs);
        // Each index has its last attempt, and the position of that attempt's run.
        let mut last = BTreeMap::<u32, (Attempt, usize)>::new();
        for position in (0..runs.len()).rev() {
            let all = attempts(leader, (&self.name, runs[position].run.number), self.index).await?;
            last.extend(all.into_iter().map(|attempt| (attempt.index, (attempt, position))));
        }
        ensure!(!last.is_empty(), "run {number} has launched no such task");
        last.retain(|_, (attempt, _)| {
            self.index.is_some() || attempt.state.as_deref() == Some("TASK_FINISHED")
        });
        let expected = self.expected_indexes(&runs[0], last.len() as u32);
        let missing = (expected as usize).saturating_sub(last.len());
        if missing > 0 {
            let indexes = (0..expected).filter(|index| !last.contains_key(index));
            let named: Vec<_> = indexes.take(NAMED_INDEXES).map(|it| it.to_string()).collect();
            let more = if missing > named.len() { ", ..." } else { "" };
            say(&format!(
                "{missing} index(es) have not succeeded: {}{more}; --index fetches the files of one",
                named.join(", ")
            ));
        }
        let mut groups = BTreeMap::<(usize, &str), Vec<&Attempt>>::new();
        for (attempt, position) in last.values() {
            groups.entry((*position, &attempt.agent_id)).or_default().push(attempt);
        }
        let mut copies = Vec::new();
        for ((position, _), own) in &groups {
            copies.extend(own.chunks(SANDBOXES_MAX).map(|batch| async move {
                batch.iter().zip(self.copy(leader, &runs[*position], batch, number).await)
            }));
        }
        let mut copies = futures::stream::iter(copies).buffer_unordered(CONCURRENT_ARCHIVES);
        let (mut files, mut indexes) = (0, 0);
        while let Some(results) = copies.next().await {
            for (attempt, copied) in results {
                match copied {
                    Ok(count) => (files, indexes) = (files + count, indexes + 1),
                    Err(error) => {
                        say(&format!("cannot fetch index {}: {}", attempt.index, chain(&error)));
                    }
                }
            }
        }
        ensure!(indexes > 0, "no index of run {number} was copied completely");
        say(&format!(
            "copied {files} files from {indexes} of {expected} indexes to {}",
            self.directory(number).display()
        ));
        Ok(if indexes == expected { ExitCode::SUCCESS } else { exit::FAILED.into() })
    }

    /// Returns the number of indexes that must have results. The ranks that were killed after their leader have none.
    fn expected_indexes(&self, detail: &RunDetail, finished: u32) -> u32 {
        let ends_with_leader = detail.spec.as_ref().is_some_and(|spec| spec.end_with_leader);
        if self.index.is_some() {
            1
        } else if ends_with_leader && detail.run.state == RunState::Succeeded {
            finished.max(1)
        } else {
            detail.run.count
        }
    }

    fn directory(&self, run: u64) -> PathBuf {
        self.output.clone().unwrap_or_else(|| format!("{}-{run}", self.name).into())
    }

    /// Copies the files of some attempts of one run on one agent, and returns their number for each.
    async fn copy(
        &self,
        leader: &Leader,
        detail: &RunDetail,
        attempts: &[&Attempt],
        number: u64,
    ) -> Vec<anyhow::Result<u64>> {
        // The mount point of an uploaded file is empty, and must not replace the original.
        let containers = detail.spec.iter().flat_map(|spec| &spec.template.containers);
        let mut skipped: Vec<_> = containers
            .flat_map(|it| &it.mounts)
            .map(|mount| in_sandbox(&mount.path).to_owned())
            .collect();
        if let Some(path) = self.paths.iter().find(|path| skipped.contains(path)) {
            return attempts
                .iter()
                .map(|_| Err(anyhow!("{path} was mounted, and is not in the sandbox")))
                .collect();
        }
        skipped.extend(["stdout", "stderr"].map(str::to_owned));
        let paths = if self.paths.is_empty() { vec![String::new()] } else { self.paths.clone() };
        let destination = |attempt: &&Attempt| {
            let mut to = self.directory(number);
            to.extend((detail.run.count > 1).then(|| attempt.index.to_string()));
            to
        };
        let tasks: Vec<_> = attempts.iter().map(|attempt| attempt.task_id.as_str()).collect();
        let framework = detail.framework_id.as_deref().unwrap_or_default();
        Download { paths, skipped }
            .copy(
                leader,
                (framework, &attempts[0].agent_id),
                &tasks,
                attempts.iter().map(destination).collect(),
            )
            .await
    }
}

/// Returns a mount's path as a listing of the sandbox spells it.
fn in_sandbox(path: &str) -> &str {
    path.strip_prefix(SANDBOX).unwrap_or(path).trim_end_matches('/')
}

fn relative(text: &str) -> Result<String, &'static str> {
    let parts: Vec<&str> = text.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    if text.starts_with('/') || parts.contains(&"..") {
        return Err(
            "expected a path relative to the sandbox, without '..'; a task's other files are not kept",
        );
    }
    Ok(parts.join("/"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn mount_points_are_relative_to_the_sandbox() {
        let paths = ["in.csv", "/mnt/mesos/sandbox/in.csv", "out/", "/data"];
        assert_eq!(paths.map(super::in_sandbox), ["in.csv", "in.csv", "out", "/data"]);
    }
}
