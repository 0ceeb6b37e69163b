//! `mesolith events`: prints past and live events from any master.

use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clap::builder::PossibleValuesParser;
use event_log::workloads::WorkloadFilter;
use event_log::{Filter, Line};
use serde::Deserialize;

use super::event_filters::{self, EventFilters};
use super::{Masters, block_on};
use crate::client::{AuditStreamError, Leader};
use crate::plain::escape_json;
use crate::resolve::sendable;

/// Delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

const EXAMPLES: &str = "\
The format is that of `mesolith replay log`. Every master serves the same events. With --follow, a
lost connection resumes on another master without gaps or duplicates.

Examples:
  mesolith events                                    # all retained events
  mesolith events --follow --event TaskUpdated,AgentUnreachable
  mesolith events --agent node-1 --cause DrainAgent
  mesolith events --from 1200 --follow --json | jq -r .event";

/// Print or follow the cluster's events, from any journal index
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Events {
    #[command(flatten)]
    masters: Masters,

    /// First index to print [default: the oldest retained, or with --follow the next]
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,

    /// Start at this age or UTC time, such as 1h or 14:02
    #[arg(long, value_name = "TIME", value_parser = crate::times::since, conflicts_with = "from")]
    since: Option<u64>,

    /// Keep printing new events until interrupted
    #[arg(long, short)]
    follow: bool,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    /// Only these event kinds, such as `TaskLaunched`
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = event_filters::HEADING,
          value_parser = PossibleValuesParser::new(event_log::decision_names()))]
    event: Vec<String>,

    /// Only events that name this service, a service of this group, or their tasks
    #[arg(long, value_name = "ID", help_heading = event_filters::HEADING)]
    service: Vec<String>,

    /// Only events that name this job or its tasks
    #[arg(long, value_name = "NAME", help_heading = event_filters::HEADING)]
    job: Vec<String>,

    #[command(flatten)]
    filters: EventFilters,
}

/// The fields that every line has.
#[derive(Deserialize)]
struct Head {
    index: u64,
    event: String,
}

/// The position up to which events were printed.
#[derive(Debug, Default, PartialEq)]
struct Progress {
    /// The index to resume from, or `None` before the first line.
    from: Option<u64>,
    /// The number of lines of that entry already printed.
    shown: u64,
}

/// Why a stream ended.
enum End {
    /// All events were printed, or stdout was closed.
    Done,
    /// The connection was lost, so more events may follow.
    Lost,
}

impl Events {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader().any_master();
        block_on(self.print(&leader)).context("cannot read events")?;
        Ok(ExitCode::SUCCESS)
    }

    async fn print(&self, leader: &Leader) -> anyhow::Result<()> {
        let first = match self.since {
            Some(time) => first_since(leader, time).await?,
            None => self.from.or((!self.follow).then_some(0)),
        };
        let mut progress = Progress { from: first, shown: 0 };
        let filter = leader.resolve_filter(self.filters.filter(&self.event), self.follow).await?;
        let mut has_connected = false;
        loop {
            match self.listen(leader, &filter, &mut progress, &mut has_connected).await {
                Ok(End::Done) => return Ok(()),
                Ok(End::Lost) => {}
                Err(error) => match error.downcast_ref() {
                    // All masters may be down temporarily.
                    Some(AuditStreamError::Leader(_) | AuditStreamError::Http(_))
                        if has_connected && self.follow =>
                    {
                        tracing::warn!(%error, "cannot connect to a master; retrying");
                    }
                    _ => return Err(error),
                },
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Prints the events of one connection.
    async fn listen(
        &self,
        leader: &Leader,
        filter: &Filter,
        progress: &mut Progress,
        has_connected: &mut bool,
    ) -> anyhow::Result<End> {
        let sent = sendable(filter);
        let selection = WorkloadFilter::new(
            self.service.iter().map(String::as_str),
            self.job.iter().map(String::as_str),
        );
        let is_filtered = sent == *filter && selection.is_empty();
        let takes = |line: &Line| filter.takes(line) && selection.takes_with_tasks(&line.facts);
        let mut audit_stream = leader.audit_stream(progress.from, &sent).await?;
        *has_connected = true;
        let (mut duplicates, mut has_advanced) = (progress.shown, false);
        loop {
            let line = match audit_stream.next().await {
                Ok(line) => line,
                Err(error) if self.follow || has_advanced => {
                    tracing::warn!(%error, "event stream interrupted; reconnecting");
                    return Ok(End::Lost);
                }
                Err(error) => return Err(error.into()),
            };
            let head: Head = serde_json::from_str(&line).context("cannot decode an event")?;
            if head.event == "Heartbeat" {
                if !self.follow {
                    return Ok(End::Done);
                }
                progress.passed(head.index);
                continue;
            }
            if progress.from == Some(head.index) && duplicates > 0 {
                duplicates -= 1;
                continue;
            }
            let is_match = is_filtered
                || takes(&serde_json::from_str(&line).context("cannot decode an event")?);
            if is_match && !self.show(&line)? {
                return Ok(End::Done);
            }
            progress.show(head.index);
            has_advanced = true;
        }
    }

    /// Prints a line and returns whether stdout is still open.
    fn show(&self, line: &str) -> anyhow::Result<bool> {
        let mut stdout = io::stdout().lock();
        let written = if self.json {
            writeln!(stdout, "{}", escape_json(line.to_owned()))
        } else {
            let line: Line = serde_json::from_str(line).context("cannot decode an event")?;
            writeln!(stdout, "{line}")
        };
        match written.and_then(|()| stdout.flush()) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            written => Ok(written.map(|()| true)?),
        }
    }
}

/// Returns the index of the first entry from a time on, or `None` if there is none yet.
async fn first_since(leader: &Leader, time: u64) -> anyhow::Result<Option<u64>> {
    #[derive(Deserialize)]
    struct Page {
        first: u64,
    }
    let parameters =
        [("from", event_log::moment_text(event_log::Time(time))), ("limit", "1".into())];
    match leader.query::<Page>("log", &parameters).await {
        Err(error) if crate::client::ServiceError::is_not_found(&error) => Ok(None),
        page => Ok(Some(page?.first)),
    }
}

impl Progress {
    /// Records a printed line of this entry.
    fn show(&mut self, index: u64) {
        if self.from == Some(index) {
            self.shown += 1;
        } else {
            *self = Self { from: Some(index), shown: 1 };
        }
    }

    /// Records that all entries up to this one were received.
    fn passed(&mut self, index: u64) {
        if self.from.is_none_or(|from| from <= index) {
            *self = Self { from: Some(index + 1), shown: 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resuming_neither_skips_nor_repeats_events() {
        let mut progress = Progress::default();
        progress.passed(7);
        assert_eq!(progress, Progress { from: Some(8), shown: 0 });
        progress.show(9);
        progress.show(9);
        assert_eq!(progress, Progress { from: Some(9), shown: 2 }, "there may be more of it");
        progress.passed(8);
        assert_eq!(progress, Progress { from: Some(9), shown: 2 });
        progress.passed(9);
        assert_eq!(progress, Progress { from: Some(10), shown: 0 });
    }
}
