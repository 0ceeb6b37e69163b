//! The result of `mesolith why`, and its text form.

use std::collections::BTreeSet;
use std::fmt;

use platform_state::conditions::Code;
use platform_state::webhooks::Severity;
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
    /// The incidents and conditions, each below its recorded cause if it has one. Current outages are first, and then the latest.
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
    /// What the agents have observed that matters only beside another problem.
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
    /// The name of a problem's [`Code`], or a word such as `updated` for an action.
    pub kind: String,
    /// `service`, `job`, `framework`, `host` or `cluster`. A group or a namespace counts as a service.
    pub object: String,
    pub name: String,
    pub summary: String,
    /// `None` if it is unknown, and for an action.
    pub cause: Option<String>,
    /// Whether `cause` only describes the problem, because no cause of it is recorded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_description: bool,
    /// The client of an action or of the recorded cause, its address and its reason.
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
    /// Whether an item of `causes` or `timeline` is an action.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_action: bool,
    /// Whether an action of a `timeline` came after the problem's start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_later: bool,
    /// The problems whose recorded cause it is, in the order of the first occurrence.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<Incident>,
    /// The other problems of its object that began with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub concurrent: Vec<Incident>,
    /// What was wrong around it as it began, and what had changed before. None of these is known to be its cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<Incident>,
    #[serde(skip)]
    pub clues: Clues,
}

/// What a report is assembled from. Clients do not receive it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clues {
    /// When its latest series of repetitions or its deployment began, if that is not `first`.
    pub onset: Option<u64>,
    /// Its recorded cause, which is an event or a condition of a host.
    pub trigger: Option<Box<Incident>>,
    /// Set for a condition.
    pub condition: Option<ConditionClues>,
    /// The work that preempted it, if the client may view that.
    pub claimant: Option<String>,
    /// The services and jobs that it depends on.
    pub dependencies: Vec<String>,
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
/// The source of the first errors in the logs, and the number of the timeline's facts that the text lists before them.
pub const ERRORS: &str = "errors";
const LEADING_FACTS: usize = 3;

/// Formats a time in UTC, to the second.
pub fn time_text(milliseconds: u64) -> String {
    moment_text(Time(milliseconds))[..19].replace('T', " ")
}

/// Shortens a long line in the middle, because an error ends with its remedy.
fn cut(line: String) -> String {
    let (chars, kept): (Vec<char>, _) = (line.chars().collect(), LINE_CHARS_MAX / 2);
    if chars.len() <= LINE_CHARS_MAX {
        return line;
    }
    chars[..kept].iter().chain(&['…']).chain(&chars[chars.len() - kept..]).collect()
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

    /// Creates one occurrence of a problem in a service or job.
    pub fn of(code: Code, name: &str, summary: &str, at: u64) -> Self {
        Self { kind: code.name.into(), summary: summary.into(), ..Self::of_workload(name, at) }
    }

    /// Returns the code of a problem.
    pub fn code(&self) -> Option<Code> {
        Code::named(&self.kind).filter(|_| !self.is_action)
    }

    /// Returns whether it has one of these codes.
    pub fn is_any(&self, codes: &[Code]) -> bool {
        codes.iter().any(|code| code.name == self.kind)
    }

    /// Returns the moment that its timeline leads up to.
    pub fn onset(&self) -> u64 {
        self.clues.onset.unwrap_or(self.first)
    }

    /// Adds evidence, unless it is empty.
    pub fn add(&mut self, source: &str, lines: impl IntoIterator<Item = String>) {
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

    /// Describes it in one line, with its cause or with what it has changed.
    fn fact(&self) -> String {
        let evidence = self.evidence.iter().filter(|_| self.is_action).flat_map(|it| &it.lines);
        let reason = self.reason.iter().filter(|_| self.is_action);
        let details: Vec<&str> =
            self.cause.iter().chain(reason).chain(evidence).map(String::as_str).collect();
        let headline = self.headline(self.is_action);
        if let Some(other) = self.concurrent.first().filter(|_| details.is_empty()) {
            return cut(format!(
                "{headline}; {}: {}",
                other.summary,
                other.cause.as_deref().unwrap_or_default()
            ));
        }
        if details.is_empty() {
            headline
        } else {
            cut(format!("{headline}: {}", details.join("; ")))
        }
    }

    /// Lists the rows below the headline: the recorded cause, the nearest facts and the first errors, and then the details.
    fn rows(&self, is_action: bool) -> Vec<(&str, String)> {
        let label = |fact: &Self| match &*fact.object {
            _ if fact.is_later => "during",
            _ if fact.is_action => "before",
            "host" | "master" => "host",
            _ if fact.name == self.name => "also",
            _ => "needs",
        };
        // A limit that an object has reached says more than the outage that repeats its failure.
        let is_limit = |other: &&Self| {
            self.cause.is_none()
                && other.code().is_some_and(|code| code.severity == Severity::Warning)
        };
        let (limits, others): (Vec<_>, Vec<_>) = self.concurrent.iter().partition(is_limit);
        let mut facts =
            limits.into_iter().chain(&self.timeline).map(|fact| (label(fact), fact.fact()));
        let evidence = |is_errors: bool| {
            let all = self.evidence.iter().filter(move |it| (it.source == ERRORS) == is_errors);
            all.flat_map(|it| it.lines.iter().map(|line| (it.source.as_str(), line.clone())))
        };
        let first = if self.is_description { "details" } else { "cause" };
        let mut rows =
            Vec::from_iter(self.cause.clone().filter(|_| !is_action).map(|it| (first, it)));
        rows.extend(self.reason.clone().map(|it| ("reason", it)));
        rows.extend(facts.by_ref().take(LEADING_FACTS).chain(evidence(true)));
        let task = self.task_id.as_deref().map(task_usage::names::short_name);
        let on_host = |task| self.host.iter().fold(task, |task, host| format!("{task} on {host}"));
        rows.extend(task.map(|task| ("task", on_host(task))));
        rows.extend(evidence(false).chain(facts));
        rows.extend(others.into_iter().map(|other| ("also", other.fact())));
        rows
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, is_action: bool) -> fmt::Result {
        let is_action = is_action || self.is_action;
        let unknown = if is_action || self.cause.is_some() { "" } else { "; cause unknown" };
        writeln!(f, "{}{unknown}", escape(&self.headline(is_action)))?;
        let mut row =
            |label: &str, text: &str| writeln!(f, "    {:9}{}", escape(label), escape(text));
        let mut previous = "";
        for (label, text) in self.rows(is_action) {
            row(if std::mem::replace(&mut previous, label) == label { "" } else { label }, &text)?;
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
        let shown = self
            .causes
            .iter()
            .flat_map(|cause| cause.consequences.iter().chain(&cause.concurrent).chain([cause]));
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

    #[test]
    fn a_long_line_keeps_its_remedy() {
        let line = cut(format!("cannot start: {}; run this", "ä".repeat(LINE_CHARS_MAX)));
        assert!(line.starts_with("cannot start") && line.ends_with("; run this"), "{line}");
        assert_eq!(line.chars().count(), LINE_CHARS_MAX + 1);
    }
}
