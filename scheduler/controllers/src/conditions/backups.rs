//! Finds the data that has no recent backup.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::{self, CLUSTER, DELETION, Failure, REPOSITORY};
use platform_state::conditions::{Code, Problem};
use platform_state::namespaces::prefix_of;
use scheduler_core::volumes::exposure::{Gap, describe, exposed};
use scheduler_core::volumes::units::{Part, units};
use scheduler_core::{State, View};
use statemachine::Time;

use super::findings::Findings;

/// Decides which backups are overdue, for the conditions, `backup status` and the metrics.
#[derive(Clone, Copy, Debug)]
pub struct Overdue<'a> {
    pub state: &'a backups::State,
    /// See [`crate::backups::Assignments::stalled`].
    pub stalled: &'a BTreeSet<String>,
    pub now: Time,
}

impl Overdue<'_> {
    /// Returns a subject's failure. That of a deletion, and lost snapshots, count for the verification.
    pub fn failure(&self, subject: &str) -> Option<Failure> {
        let state = self.state;
        state.failures.get(subject).cloned().or_else(|| match subject {
            REPOSITORY => state.failures.get(DELETION).cloned().or_else(|| state.loss()),
            CLUSTER => {
                Some(Failure { at: state.displaced_by?, cause: state.displacement()?.into() })
            }
            _ => None,
        })
    }

    /// Returns why a subject is overdue, given the time of its last backup.
    pub fn cause(&self, subject: &str, last: Option<Time>) -> Option<String> {
        if let Some(failure) = self.failure(subject) {
            Some(format!("failed: {}", failure.cause))
        } else if last.is_none() && self.stalled.contains(subject) {
            Some("the first backup has not completed; see `mesolith backup status`".into())
        } else {
            (self.now >= self.deadline(subject, last)?)
                .then(|| "the latest is older than two intervals".into())
        }
    }

    /// Returns why the volumes of a part without an agent are overdue.
    pub fn cause_of_lost(part: &Part) -> String {
        format!("no agent has it; see `mesolith service volumes {}`", part.owner)
    }

    fn deadline(&self, subject: &str, last: Option<Time>) -> Option<Time> {
        let policy = self.state.policy.as_ref().filter(|policy| !policy.is_rehearsal)?;
        let interval_ms = if subject == REPOSITORY {
            policy.verification_interval_ms()
        } else {
            policy.interval_ms
        };
        Some(last?.after_ms(interval_ms.saturating_mul(2)))
    }
}

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    let units = units(state, view.cluster);
    let parts: Vec<&Part> = units
        .iter()
        .flat_map(|unit| unit.parts.iter().filter(|it| !it.is_marker() && !unit.is_excluded(it)))
        .collect();
    let policy = state.platform.backups.policy.as_ref();
    if policy.is_some_and(|policy| !policy.is_paused && !policy.is_rehearsal) {
        overdue(state, view, &parts, findings);
        failed_drills(state, &parts, findings);
    }
    let mut groups = BTreeMap::<String, Vec<Gap>>::new();
    for (owner, gap) in exposed(state, &units) {
        groups.entry(prefix_of(&owner).into()).or_default().push(gap);
    }
    for (group, gaps) in groups {
        let cause = describe(gaps).unwrap_or_default();
        findings.add(Code::BACKUPS_OFF.of(&format!("/{group}"), &cause).owned_by(&group));
    }
}

fn failed_drills(state: &State, parts: &[&Part], findings: &mut Findings) {
    let drills = &state.platform.restores.drills;
    if drills.values().all(|drill| drill.failure.is_none()) {
        return;
    }
    for volume in parts.iter().flat_map(|part| part.volumes()) {
        let Some(drill) = drills.get(&*volume.key()) else { continue };
        let Some(cause) = &drill.failure else { continue };
        let cause = format!("{} cannot extract its backup: {cause}", drill.host);
        findings.add(Code::DRILL_FAILED.of(&volume.describe(), &cause).owned_by(&volume.path()));
    }
}

fn overdue(state: &State, view: View<'_>, parts: &[&Part], findings: &mut Findings) {
    let (backups, latest) = (&state.platform.backups, state.platform.backups.latest_times());
    let stalled = std::mem::take(&mut findings.stalled_backups);
    let rule = Overdue { state: backups, stalled: &stalled, now: view.now };
    let mut check = |subject: &str, last: Option<Time>, problem: Problem| {
        if let Some(cause) = rule.cause(subject, last) {
            findings.add(Problem { cause: cause.into(), ..problem });
        } else if let Some(deadline) = rule.deadline(subject, last) {
            findings.has_passed(deadline, view.now);
        }
    };
    let named = |name: &str| Code::BACKUP_OVERDUE.of(name, "");
    check(CLUSTER, backups.journal().map(|backup| backup.at), named("(cluster)"));
    check(REPOSITORY, Some(backups.verified_at).filter(|at| at.0 > 0), named("(verification)"));
    for part in parts {
        let host = part
            .agent
            .and_then(|id| view.cluster.agents.get(&id))
            .map(|agent| &agent.description.hostname);
        for volume in part.volumes() {
            let (key, problem) = (volume.key(), named(&volume.describe()).owned_by(&part.path()));
            check(&key, latest.get(&*key).copied(), Problem { host: host.cloned(), ..problem });
        }
    }
    for part @ Part { owner, names, .. } in parts.iter().filter(|part| part.agent.is_none()) {
        let cause = Overdue::cause_of_lost(part);
        for name in names {
            findings
                .add(Code::BACKUP_OVERDUE.of(&format!("{owner}/{name}"), &cause).owned_by(owner));
        }
    }
}
