//! The flags that all commands for logs share.

use clap::Args;
use task_logs::api::Query;

use crate::times;

/// Which lines to print, and how.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct LineFlags {
    /// Only lines since this time or age, such as 14:02 or 12h
    #[arg(long, value_name = "TIME", value_parser = times::since)]
    since: Option<u64>,

    /// Only lines until this time or age
    #[arg(long, value_name = "TIME", value_parser = times::end, conflicts_with = "follow")]
    until: Option<times::End>,

    /// Only lines that match this regular expression; `(?i)` at its start ignores case
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    grep: Option<String>,

    /// Print the time of each line, in UTC
    #[arg(long, short)]
    pub(super) timestamps: bool,

    /// Print each line as JSON, with its time, stream, instance and host
    #[arg(long)]
    pub(super) json: bool,
}

impl LineFlags {
    /// Returns whether they select by time or text, which covers all tasks that a workload has had.
    pub(crate) fn is_search(&self) -> bool {
        self.since.is_some() || self.until.is_some() || self.grep.is_some()
    }

    /// Returns whether none is set, so that a sandbox's files would do.
    pub(crate) fn is_plain(&self) -> bool {
        !self.is_search() && !self.timestamps && !self.json
    }

    pub(super) fn query(&self) -> Query {
        Query {
            since: self.since.map(|ms| ms.saturating_mul(1000)),
            until: self
                .until
                .map(|end| end.after(self.since).saturating_mul(1000).saturating_add(999)),
            grep: self.grep.clone(),
            ..Query::default()
        }
    }
}
