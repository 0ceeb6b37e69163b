//! The result of `mesolith why`, and its text form.

use std::collections::BTreeSet;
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
    /// The root causes of the incidents and conditions, with their consequences. Current outages are first, and then the latest.
    pub causes: Vec<Incident>,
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
    /// The first and the last journal entry of the period.
    #[serde(skip)]
    pub entries: (u64, u64),
    /// What the agents have observed outside its paths, or what matters only as a cause.
    #[serde(skip)]
    pub related: Vec<Incident>,
    /// Pairs of a workload, and a service whose name it has looked up.
    #[serde(skip)]
    pub connections: Vec<(String, String)>,
}

/// One or more occurrences of the same thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    /// A word such as `out-of-memory`.
    pub kind: String,
    /// `service`, `job`, `framework`, `host` or `cluster`. A group or a namespace counts as a service.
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
    /// Whether a root cause is a client's action.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_action: bool,
    /// What a root cause has led to, in the order of the first occurrence.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<Incident>,
    #[serde(skip)]
    pub clues: Clues,
}

/// What the search for root causes needs to know about an incident. Clients do not receive it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clues {
    /// When its latest series of repetitions began, if that is later than `first`.
    pub onset: u64,
    /// The version of the instance that failed.
    pub version: Option<u64>,
    /// Whether another version failed in the same way just before.
    pub is_recurrence: bool,
    /// The event that the journal ties it to: that of its host, or the change whose deployment failed.
    pub trigger: Option<Box<Incident>>,
    /// When a failing request had last succeeded.
    pub last_success: Option<u64>,
    /// Set for a condition.
    pub condition: Option<ConditionClues>,
    /// The services that a root cause without an explanation depends on.
    pub dependencies: Vec<String>,
    /// Whether it is outside the report's paths, and therefore lacks the agents' evidence.
    pub is_related: bool,
}

/// The part of [`Clues`] that only a condition has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConditionClues {
    pub is_open: bool,
    /// The hosts that a host cannot reach.
    pub peers: Vec<String>,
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
/// The number of a cause's consequences that the text lists: half of them the first, and half the latest.
const CONSEQUENCES_MAX: usize = 20;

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

    /// Has the time of the latest occurrence, or the start of something that lasts.
    fn headline(&self, is_action: bool) -> String {
        let by = if is_action { self.by() } else { String::new() };
        let (name, summary, first) = (&self.name, &self.summary, time_text(self.first));
        match self.count {
            0 | 1 => format!("{first}  {name}  {summary}{by}"),
            count => {
                let last = time_text(self.last);
                format!("{last}  {name}  {summary}{by} ({count} times since {first})")
            }
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, is_action: bool) -> fmt::Result {
        let is_action = is_action || self.is_action;
        writeln!(f, "{}", escape(&self.headline(is_action)))?;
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
        let (gap, more) =
            (CONSEQUENCES_MAX / 2, self.consequences.len().saturating_sub(CONSEQUENCES_MAX));
        let listed = self.consequences.iter().enumerate();
        for (at, consequence) in listed.filter(|(at, _)| !(gap..gap + more).contains(at)) {
            if more > 0 && at == gap + more {
                row("", &format!("and {more} more, which --json lists"))?;
            }
            row(if at == 0 { "led to" } else { "" }, &consequence.headline(false))?;
            let log = consequence.evidence.iter().find(|evidence| evidence.source == "log");
            let detail = consequence.cause.as_ref().or(log.and_then(|log| log.lines.last()));
            detail.iter().try_for_each(|detail| row("", &format!("  {detail}")))?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = if self.causes.is_empty() { &self.incidents } else { &self.causes };
        let heading = if listed.is_empty() { "No incidents" } else { "Incidents" };
        let since = if self.since == 0 {
            String::new()
        } else {
            format!(" from {}", time_text(self.since))
        };
        writeln!(f, "{heading}{since} until {} UTC", time_text(self.until))?;
        for incident in listed {
            writeln!(f)?;
            incident.write(f, false)?;
        }
        let shown = self.causes.iter().flat_map(|cause| cause.consequences.iter().chain([cause]));
        let shown: BTreeSet<_> = shown.map(|own| (&own.kind, &own.name, own.first)).collect();
        let mut conditions = self.conditions.iter().collect::<Vec<_>>();
        conditions.retain(|own| !shown.contains(&(&own.kind, &own.name, own.first)));
        if !conditions.is_empty() {
            writeln!(f, "\nConditions\n")?;
        }
        conditions.iter().try_for_each(|condition| condition.write(f, false))?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_the_first_and_the_latest_consequences() {
        for count in [1, CONSEQUENCES_MAX, CONSEQUENCES_MAX + 1, 3 * CONSEQUENCES_MAX] {
            let numbered = |at| Incident { summary: format!("<{at}>"), ..Incident::default() };
            let consequences = (1..=count).map(numbered).collect();
            let causes = vec![Incident { consequences, ..Incident::default() }];
            let text = Report { causes, ..Report::default() }.to_string();
            assert!(text.contains("<1>") && text.contains(&format!("<{count}>")), "{text}");
            assert_eq!(text.matches('<').count(), count.min(CONSEQUENCES_MAX), "{text}");
            let omitted = format!("and {} more", count.saturating_sub(CONSEQUENCES_MAX));
            assert_eq!(text.contains(&omitted), count > CONSEQUENCES_MAX, "{text}");
        }
    }
}
