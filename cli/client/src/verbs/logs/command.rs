//! `mesolith logs`: prints the lines of all tasks that a workload has had.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use event_log::Unknown;
use task_logs::api::Stream;
use task_usage::names::workload_of;

use super::flags::LineFlags;
use super::frameworks::{self, Output};
use super::printer::Layout;
use super::reader::Reader;
use crate::client::{Leader, ServiceError};
use crate::resolve::{unlisted, workload};
use crate::verbs::connection::{Masters, block_on};

/// Following outlasts an outage of the masters of this length.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Following sandboxes lists all tasks this often.
const LISTING_INTERVAL: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
Examples:
  mesolith logs shop/web --since 12h --grep ERROR
  mesolith logs shop --follow --tail 20
  mesolith logs shop/web --failed-requests --timestamps";

/// Print the output of a service, job, framework or application, or its requests
///
/// It includes replaced instances and removed workloads. The exit status is 125 if lines may be missing, as on an
/// unreachable host.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Logs {
    /// A service, job, framework, application, namespace or task. A leading slash excludes jobs
    name: String,

    /// Keep printing, including the lines of new instances
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,

    #[command(flatten)]
    lines: LineFlags,

    /// Print the ingress's access log instead
    #[arg(long)]
    requests: bool,

    /// Print the ingress's requests that got a 5xx status or hung instead, with their causes
    #[arg(long, conflicts_with = "requests")]
    failed_requests: bool,

    #[command(flatten)]
    masters: Masters,
}

impl Logs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        match block_on(Box::pin(self.print(&leader))) {
            Err(error) if crate::pipe::is_closed_stdout(&error) => Ok(ExitCode::SUCCESS),
            result => result.context("cannot read the logs"),
        }
    }

    fn reader(&self, workloads: Vec<String>) -> Reader {
        let mut reader = Reader::new(&self.lines, Layout::Prefixes, self.tail, self.follow);
        reader.query.workloads = workloads;
        reader.query.streams.extend(self.requests.then_some(Stream::Access));
        reader
            .query
            .streams
            .extend((self.requests || self.failed_requests).then_some(Stream::Error));
        reader
    }

    /// Prints the output of a framework outside all namespaces, which has no stored log.
    async fn print_sandboxes(&self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut reader = self.reader(Vec::new());
        loop {
            let (all, tasks) = frameworks::list(leader).await?;
            let Some(Output::Sandboxes { framework, tasks }) =
                frameworks::choose(&self.name, &all, &tasks)?
            else {
                return Ok(ExitCode::SUCCESS);
            };
            let code = reader.print_raw(leader, &framework, tasks).await?;
            if !self.follow {
                return Ok(code);
            }
            tokio::time::sleep(LISTING_INTERVAL).await;
        }
    }

    async fn print(&self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let path = self.name.trim_matches('/');
        ensure!(!path.is_empty(), "expected a name such as web or shop/web");
        let mut reader = self.reader(workload::patterns(&self.name));
        let mut printed = reader.print_all(leader).await;
        if !reader.is_known
            && let Some(tasks) = unlisted::task_ids(leader, &self.name).await
        {
            let workloads: BTreeSet<_> = tasks.iter().filter_map(|id| workload_of(id)).collect();
            reader = self.reader(workloads.into_iter().collect());
            reader.query.tasks = Some(tasks);
            printed = reader.print_all(leader).await;
        }
        if !reader.is_known
            && printed.as_ref().err().is_none_or(ServiceError::is_denied)
            && let Ok((all, tasks)) = frameworks::list(leader).await
        {
            match frameworks::choose(&self.name, &all, &tasks)? {
                Some(Output::Stored { workload, tasks }) => {
                    reader = self.reader(vec![workload]);
                    reader.query.includes_new_tasks &= tasks.is_none();
                    reader.query.tasks = tasks;
                    printed = reader.print_all(leader).await;
                    reader.is_known = true;
                }
                Some(Output::Sandboxes { .. }) => return self.print_sandboxes(leader).await,
                None => {}
            }
        }
        match &printed {
            Ok(code) if !reader.is_known && *code == ExitCode::SUCCESS => {
                if let Some(unknown) =
                    workload::unknown_in(leader, &self.name, &reader.query).await?
                {
                    return Err(unknown.into());
                }
            }
            // A member may have left out its namespace.
            Err(error) if ServiceError::is_denied(error) && !path.contains('/') => {
                if let Ok(Some(unknown)) =
                    workload::unknown_in(leader, &self.name, &reader.query).await
                {
                    let place = "among those that you may view".into();
                    return Err(Unknown { place, ..unknown }.into());
                }
            }
            _ => {}
        }
        let code = printed?;
        if !self.follow {
            return Ok(code);
        }
        let patient = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
        loop {
            reader.wait(leader).await;
            let _ = reader.print_all(&patient).await?;
        }
    }
}
