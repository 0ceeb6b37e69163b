//! What is known about problems at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::conditions::{Code, Problem};
use protocol::redact::uri_passwords;
use statemachine::Time;

/// Further causes of one problem are dropped beyond this size.
const JOINED_BYTES_MAX: usize = 4096;

/// The result of checking one object for one code. An object without the problem has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Present(Problem),
    /// The report is missing, so the condition stays as it is recorded.
    Unknown,
    /// A worse problem of the object stands for it. An open condition stays open, because nothing has recovered.
    Superseded,
}

/// The verdicts, by [`Problem::key`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub(super) verdicts: BTreeMap<Arc<str>, Verdict>,
    /// The separate causes of each present problem.
    causes: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// The subjects whose first backup is late.
    pub(super) stalled_backups: BTreeSet<String>,
    /// See [`super::ClusterReports::request_errors`]. By the keys of the problems.
    pub(super) request_errors: BTreeMap<Arc<str>, u64>,
    /// The earliest time at which a verdict changes without a commit or a report.
    pub(super) due: Option<Time>,
}

impl Findings {
    /// Adds a problem, or another cause of one. Passwords in URLs are masked.
    pub fn add(&mut self, mut problem: Problem) {
        problem.cause = uri_passwords(&problem.cause).as_ref().into();
        let causes = self.causes.entry(problem.key()).or_default();
        if causes.contains(&problem.cause) {
            return;
        }
        causes.push(problem.cause.clone());
        match self.verdicts.entry(problem.key()).or_insert(Verdict::Unknown) {
            Verdict::Present(known) if known.cause.len() > JOINED_BYTES_MAX => {}
            Verdict::Present(known) => {
                known.cause = format!("{}; {}", known.cause, problem.cause).into();
                known.peers.extend(problem.peers);
                known.peers.dedup();
            }
            verdict => *verdict = Verdict::Present(problem),
        }
    }

    /// Iterates over the problems that are present.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.verdicts.values().filter_map(|verdict| match verdict {
            Verdict::Present(problem) => Some(problem),
            Verdict::Unknown | Verdict::Superseded => None,
        })
    }

    /// Lists the causes of an object's problems with some codes.
    pub fn causes(&self, codes: &[Code], object: &str) -> Vec<String> {
        let all = codes.iter().filter_map(|code| self.causes.get(&code.key(object)));
        all.flatten().map(ToString::to_string).collect()
    }

    /// Adds the causes in an object's report. `None` stands for a missing report.
    pub fn report(&mut self, code: Code, object: &str, causes: Option<Vec<String>>) {
        let Some(causes) = causes else { return self.unknown(code, object) };
        for cause in causes {
            self.add(code.of(object, &cause));
        }
    }

    /// Notes that an object cannot be checked.
    pub fn unknown(&mut self, code: Code, object: &str) {
        self.verdicts.entry(code.key(object)).or_insert(Verdict::Unknown);
    }

    /// Notes that an object has a worse problem than `code`.
    pub fn supersede(&mut self, code: Code, object: &str) {
        self.verdicts.entry(code.key(object)).or_insert(Verdict::Superseded);
    }

    /// Returns whether `now` has reached a deadline. If not, the recorder checks again then.
    pub(super) fn has_passed(&mut self, deadline: Time, now: Time) -> bool {
        if now < deadline {
            self.due = Some(self.due.map_or(deadline, |due| due.min(deadline)));
        }
        now >= deadline
    }
}
