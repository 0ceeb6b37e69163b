//! The command of a service or job, which tells the simulated process how to behave.

use std::fmt;

use protocol::v1;

use crate::plan::Release;

/// The name of the gang.
pub const GANG: &str = "gang";

/// A parsed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The id of a service, which starts with a slash, or the name of a job.
    pub workload: String,
    /// When the user wrote the definition.
    pub written_at: u64,
    /// The behavior.
    pub release: Release,
    /// The number of the request that started a job's run. The scheduler appends it as an argument.
    pub request: Option<u64>,
}

impl Program {
    /// Parses the command of a task, unless it belongs to another framework.
    pub fn of(task: &v1::TaskInfo) -> Option<Self> {
        let command = task.command.as_ref()?;
        Self::parse(command.value.as_ref().or(command.arguments.first())?)
    }

    /// Parses a command line.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix("simulate ")?.split(' ');
        let (workload, written_at) = (words.next()?.to_owned(), words.next()?.parse().ok()?);
        let release = serde_json::from_str(words.next()?).ok()?;
        Some(Self {
            workload,
            written_at,
            release,
            request: words.next().and_then(|it| it.parse().ok()),
        })
    }

    /// Returns whether it runs until it is killed.
    pub fn is_service(&self) -> bool {
        self.workload.starts_with('/')
    }

    /// Returns whether it is a server of the site, whose bad releases stay bad after the faults.
    pub fn is_site(&self) -> bool {
        self.workload.starts_with("/site/")
    }

    /// Returns whether it is one of the site's programs that write nothing, as half of them do.
    pub fn spares_data(&self) -> bool {
        self.is_site() && !self.written_at.is_multiple_of(2)
    }

    /// Returns whether it exits with an error soon after its start.
    pub fn crashes(&self, host: u8, is_healed: bool) -> bool {
        self.release == Release::FailsOn(host)
            || self.release == Release::Crashing && (!is_healed || self.is_site())
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "simulate {} {} {}",
            self.workload,
            self.written_at,
            serde_json::json!(self.release)
        )
    }
}
