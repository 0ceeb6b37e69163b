//! Adds the jobs that did not run because a job before them failed. That causes no event of their own.

use std::collections::BTreeSet;

use event_log::incidents::{Incident, Report};
use platform_state::conditions::Code;
use scheduler_core::State;
use scheduler_core::model::{Job, RunOutcome, Trigger};

use super::search::Search;

/// The number of a job's ancestors that are checked.
const ANCESTORS_MAX: usize = 100;

/// Lists the jobs that a job runs after, nearest first.
pub(super) fn ancestors<'a>(state: &'a State, job: &'a Job) -> Vec<&'a Job> {
    let (mut found, mut seen, mut next) = (vec![job], BTreeSet::new(), 0);
    while let Some(child) = found.get(next).copied().filter(|_| found.len() <= ANCESTORS_MAX) {
        if let Trigger::After(parents) = &child.spec.trigger {
            let new = parents.iter().filter(|parent| seen.insert(*parent));
            found.extend(new.filter_map(|parent| state.jobs.get(parent)).map(|parent| &**parent));
        }
        next += 1;
    }
    found.split_off(1)
}

/// Adds at most `limit` jobs, each with the latest failed run of its ancestors.
pub(super) fn add(search: &Search<'_>, report: &mut Report, limit: usize) {
    let state = &search.newest.scheduler;
    let children = state.jobs.values().filter(|job| {
        matches!(job.spec.trigger, Trigger::After(_))
            && !job.is_removed
            && !job.spec.is_suspended
            && report.host.is_none()
            && report.covers(&job.name)
    });
    let blocked = children.filter_map(|job| {
        let parents = ancestors(state, job).into_iter().filter(|parent| !parent.spec.is_soft_error);
        let failures = parents.flat_map(|parent| {
            parent.history.iter().filter_map(move |run| match run.outcome? {
                (at, RunOutcome::Failed) => Some((at, &parent.name, run.number)),
                _ => None,
            })
        });
        let relevant = failures.filter(|(at, parent, _)| {
            (report.since..=report.until).contains(&at.0)
                && job.defined_at <= *at
                && search.may_view(parent, *at)
                && search.may_view(&job.name, *at)
        });
        let (at, parent, run) = relevant.max()?;
        Some(Incident {
            cause: Some(format!("it runs after {parent}, whose run {run} failed")),
            ..Incident::of(Code::BLOCKED, &job.name, "did not run", at.0)
        })
    });
    let found: Vec<_> = blocked.take(limit).collect();
    report.incidents.extend(found);
}
