//! The outages that a webhook was notified of. Each groups related conditions.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::model::{Kind, Notification};
use crate::conditions::Problem;

/// The number of problems that an outage lists. The others are counted.
const LISTED_MAX: usize = 50;
const LISTED_CAUSE_CHARS_MAX: usize = 300;
/// The number of services and jobs that its summary names.
const NAMED_MAX: usize = 10;

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Clients are still served, but capacity, a job or a protection is missing.
    #[default]
    Warning,
    Critical,
}

/// What the notifications of an outage report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outage {
    /// The number of its first notification.
    pub number: u64,
    pub start: Time,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<Time>,
    pub severity: Severity,
    /// The kind of the object that its title names.
    pub kind: Arc<str>,
    pub object: Arc<str>,
    /// A sentence without a full stop, in which names are [plain](plain_name).
    pub title: Arc<str>,
    pub cause: Arc<str>,
    /// Its first problems.
    pub problems: Vec<Problem>,
    /// The number of the others.
    pub omitted: u64,
}

/// A problem that keeps an outage open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The [`Problem::key`].
    pub key: Arc<str>,
    pub severity: Severity,
    /// Identifies the object that has it.
    pub subject: Arc<str>,
    /// Identifies the object that has caused it, which can be its own.
    pub root: Arc<str>,
    /// Problems of one group that begin together are one outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Arc<str>>,
}

/// An outage that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenOutage {
    pub outage: Arc<Outage>,
    /// By key.
    pub members: OrdMap<Arc<str>, Member>,
}

impl Severity {
    /// Returns its name in notifications.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Replaces the characters that a chat server could interpret. Agents and frameworks choose some names freely.
pub fn plain_name(name: &str) -> String {
    name.replace(|letter: char| !letter.is_alphanumeric() && !"/.:_-#()".contains(letter), "?")
}

impl Outage {
    /// Lists or counts a problem, unless it is listed already.
    pub fn add(&mut self, problem: &Problem) {
        if self.problems.iter().any(|it| it.code == problem.code && it.object == problem.object) {
            return;
        }
        if self.problems.len() < LISTED_MAX {
            let cause: String = problem.cause.chars().take(LISTED_CAUSE_CHARS_MAX).collect();
            let (cause, peers) = (cause.into(), Vec::new());
            self.problems.push(Problem { cause, peers, shortage: None, ..problem.clone() });
        } else {
            self.omitted += 1;
        }
    }

    /// Returns the notification of its begin or, if it has one, of its end.
    pub(super) fn notification(self: &Arc<Self>) -> Notification {
        let is_workload = matches!(&*self.kind, "service" | "job" | "framework");
        Notification {
            kind: if self.end.is_some() { Kind::OutageEnded } else { Kind::OutageBegan },
            workload: if is_workload { self.object.clone() } else { Arc::default() },
            summary: self.summary().into(),
            message: Some(self.cause.clone()),
            outage: Some(self.clone()),
            ..Notification::default()
        }
    }

    /// Describes it without any text that a task has written. Only a problem with a link to its host counts as affected.
    pub fn summary(&self) -> String {
        let state = self.end.map_or_else(String::new, |end| {
            format!("Resolved after {}: ", duration(end.since_ms(self.start) / 1000))
        });
        let mut workloads: Vec<&Problem> = self.problems.iter().collect();
        workloads.retain(|it| matches!(&*it.kind, "service" | "job") && it.object != self.object);
        let is_linked =
            |it: &Problem| it.link.as_ref().is_some_and(|link| *link.target().0 == self.object);
        let caused: BTreeSet<&str> =
            workloads.iter().filter(|it| is_linked(it)).map(|it| &*it.object).collect();
        let others =
            workloads.iter().map(|it| &*it.object).filter(|it| !caused.contains(it)).collect();
        let list = |label: &str, all: &BTreeSet<&str>| {
            let names: Vec<String> = all.iter().take(NAMED_MAX).map(|it| plain_name(it)).collect();
            let more = if all.len() > NAMED_MAX || self.omitted > 0 { " and others" } else { "" };
            if names.is_empty() {
                String::new()
            } else {
                format!(" {label}: {}{more}.", names.join(", "))
            }
        };
        format!(
            "{state}{}.{}{}",
            self.title,
            list("Affected", &caused),
            list("Also failing", &others)
        )
    }
}

fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3600),
    }
}
