//! The result of `mesolith why`, and its text form.

use std::fmt;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::line::escape;
use crate::time::moment_text;
use crate::workloads::path_of;

/// The default and the maximum length of each list.
pub const LIMIT_DEFAULT: usize = 30;
pub const LIMIT_MAX: usize = 500;

/// What went wrong in a period, and what clients did. Incidents and actions are in the order of the latest occurrence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// All times are milliseconds since the epoch.
    pub since: u64,
    pub until: u64,
    pub incidents: Vec<Incident>,
    /// The recorded conditions that overlap the period, by their start. `kind` is the code, `first` the start, and `last` the end
    /// or else `until`.
    pub conditions: Vec<Incident>,
    /// The latest launches of a named workload. `cause` says why the host was chosen.
    pub placements: Vec<Incident>,
    /// Changes, access and refused requests.
    pub actions: Vec<Incident>,
    /// What the report lacks.
    pub warnings: Vec<String>,
    /// The paths that it covers. The empty path is the whole cluster.
    #[serde(skip)]
    pub paths: Vec<String>,
    /// The host that it is limited to.
    #[serde(skip)]
    pub host: Option<String>,
}

/// One or more occurrences of the same thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    /// A word such as `out-of-memory`.
    pub kind: String,
    /// `service`, `job`, `host` or `cluster`. A group or a namespace counts as a service.
    pub object: String,
    pub name: String,
    pub summary: String,
    /// `None` if it is unknown, and for an action.
    pub cause: Option<String>,
    /// The client that the cause leads to, its address and its reason.
    pub principal: Option<String>,
    pub origin: Option<String>,
    pub reason: Option<String>,
    pub count: u64,
    pub first: u64,
    pub last: u64,
    /// The journal entry, the host and the task of the latest occurrence.
    pub index: Option<u64>,
    pub host: Option<String>,
    pub task_id: Option<String>,
    pub evidence: Vec<Evidence>,
}

/// Lines from one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// A word such as `change` or `log`.
    pub source: String,
    pub lines: Vec<String>,
}

/// Longer lines of evidence are truncated.
const LINE_CHARS_MAX: usize = 300;

/// Formats a time in UTC, to the second.
pub fn time_text(milliseconds: u64) -> String {
    moment_text(Time(milliseconds))[..19].replace('T', " ")
}

impl Report {
    /// Returns whether a service or job is in one of its paths.
    pub fn covers(&self, workload: &str) -> bool {
        let own = path_of(workload);
        self.paths
            .iter()
            .filter_map(|it| own.strip_prefix(it.as_str()))
            .any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl Incident {
    /// Creates one occurrence in a service or job.
    pub fn of_workload(name: &str, at: u64) -> Self {
        let object = if name.starts_with('/') { "service" } else { "job" }.into();
        Self { object, name: name.into(), count: 1, first: at, last: at, ..Self::default() }
    }

    /// Adds evidence, unless it is empty.
    pub fn add(&mut self, source: &str, lines: impl IntoIterator<Item = String>) {
        let cut = |line: String| match line.char_indices().nth(LINE_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &line[..end]),
            None => line,
        };
        let lines: Vec<_> = lines.into_iter().map(cut).collect();
        self.evidence
            .extend((!lines.is_empty()).then(|| Evidence { source: source.into(), lines }));
    }

    /// Names the client after ` by `, if there is one.
    pub fn by(&self) -> String {
        match (&self.principal, &self.origin) {
            (Some(principal), _) => format!(" by {principal}"),
            (None, Some(origin)) => format!(" by a client at {origin}"),
            (None, None) => String::new(),
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, is_action: bool) -> fmt::Result {
        let by = if is_action { self.by() } else { String::new() };
        write!(
            f,
            "{}  {}",
            time_text(self.last),
            escape(&format!("{}  {}{by}", self.name, self.summary))
        )?;
        if self.count > 1 {
            write!(f, " ({} times since {})", self.count, time_text(self.first))?;
        }
        writeln!(f)?;
        let mut row =
            |label: &str, text: &str| writeln!(f, "    {:9}{}", escape(label), escape(text));
        if !is_action {
            row("cause", self.cause.as_deref().unwrap_or("unknown"))?;
        }
        self.reason.iter().try_for_each(|it| row("reason", it))?;
        if let Some(task) = self.task_id.as_deref().map(task_usage::names::short_name) {
            row("task", &self.host.iter().fold(task, |task, host| format!("{task} on {host}")))?;
        }
        for Evidence { source, lines } in &self.evidence {
            lines
                .iter()
                .enumerate()
                .try_for_each(|(at, line)| row(if at == 0 { source } else { "" }, line))?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = if self.incidents.is_empty() { "No incidents" } else { "Incidents" };
        let since = if self.since == 0 {
            String::new()
        } else {
            format!(" from {}", time_text(self.since))
        };
        writeln!(f, "{heading}{since} until {} UTC", time_text(self.until))?;
        for incident in &self.incidents {
            writeln!(f)?;
            incident.write(f, false)?;
        }
        if !self.conditions.is_empty() {
            writeln!(f, "\nConditions\n")?;
        }
        for condition in &self.conditions {
            Incident { last: condition.first, ..condition.clone() }.write(f, false)?;
        }
        if !self.actions.is_empty() {
            writeln!(f, "\nChanges and access\n")?;
        }
        self.actions.iter().try_for_each(|it| it.write(f, true))?;
        if !self.placements.is_empty() {
            writeln!(f, "\nPlacement\n")?;
        }
        self.placements.iter().try_for_each(|placement| placement.write(f, false))?;
        self.warnings.iter().try_for_each(|it| writeln!(f, "\nIncomplete: {}", escape(it)))
    }
}
