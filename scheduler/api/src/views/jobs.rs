//! Renders jobs.

use routes::types::{self, JobSummary, SkipCause};
use scheduler_admission::Context;
use scheduler_admission::definition::JobDefinition;
use scheduler_admission::json::timestamp;
use scheduler_core::jobs::{Calendar, job_wait};
use scheduler_core::model::{Job, JobName, JobSpec, Run, Skip, Trigger};
use scheduler_core::template::Template;
use statemachine::Time;

use super::runs::{brief, with_attempts};
use super::services::code_and_text;

/// The number of future run times that responses show.
const NEXT_RUNS: usize = 3;
/// The number of a job's active runs that responses show.
const ACTIVE_RUNS_MAX: usize = 100;

/// Formats the next run times in the schedule's zone.
pub(crate) fn next_runs(spec: &JobSpec, next: Option<Time>) -> Vec<String> {
    let Trigger::Schedule(schedule) = &spec.trigger else { return Vec::new() };
    let Ok(calendar) = Calendar::new(schedule) else { return Vec::new() };
    calendar.starting_at(next).take(NEXT_RUNS).map(|it| calendar.format(it)).collect()
}

pub(crate) fn summary(job: &Job) -> JobSummary {
    summarize(job, brief)
}

fn summarize(job: &Job, render: impl Fn(&Run) -> types::Run) -> JobSummary {
    let ((status, state), spec, totals) = (chronos::status_and_state(job), &job.spec, job.totals);
    JobSummary {
        name: job.name.to_string(),
        state: if spec.is_suspended && job.active.is_empty() { "suspended" } else { state }.into(),
        status: status.into(),
        suspended: spec.is_suspended,
        schedule: spec.timetable.as_ref().map(|it| it.expression.clone()),
        time_zone: spec.timetable.as_ref().and_then(|it| it.time_zone.clone()),
        parents: spec.parents().iter().map(ToString::to_string).collect(),
        next: job.next.map(timestamp),
        priority: spec.task.priority,
        successes: totals.successes,
        errors: totals.errors,
        missed: totals.missed,
        overlaps: totals.overlaps,
        latest_run: totals.runs,
        queued: job.queued_count(),
        usage: super::runs::usage(totals.usage),
        runs: job
            .history
            .iter()
            .chain(job.active.values().take(ACTIVE_RUNS_MAX))
            .map(|it| render(it))
            .collect(),
    }
}

pub(crate) fn detail(context: Context<'_>, job: &Job, is_brief: bool) -> types::Job {
    let skip = |it: &Skip| types::Skip {
        first: timestamp(it.first),
        count: it.count,
        cause: if it.is_overlap { SkipCause::Overlap } else { SkipCause::Missed },
    };
    let children = context.state.children_of(&job.name).filter_map(|it| context.state.job(it));
    let (reason_code, reason) = code_and_text(job_wait(context.state, context.view, job));
    let shown = context.shown_job(&job.name, &job.spec);
    types::Job {
        summary: summarize(job, |it| with_attempts(context, job, it, is_brief)),
        defined_at: timestamp(job.defined_at),
        author: job.author.as_ref().map(ToString::to_string),
        template: Template::clone(&shown.task.template),
        spec: JobDefinition::of(&job.name, &shown),
        definition: chronos::document(&job.name, &shown),
        has_document: !job.spec.definition.is_empty(),
        may_change: context.may_change_job(&job.name),
        next_runs: next_runs(&job.spec, job.next),
        satisfied_parents: satisfied_parents(job),
        children: children
            .filter(|it| context.may_view_job(it))
            .map(|it| it.name.to_string())
            .collect(),
        skips: job.skips.iter().map(skip).collect(),
        reason,
        reason_code,
        framework_id: context.framework().map(|it| it.wire_id.to_string()),
    }
}

fn satisfied_parents(job: &Job) -> Vec<String> {
    let is_satisfied = |parent: &&JobName| match job.rounds.arrived.get(*parent) {
        Some(results) => !results.is_empty() || !job.rounds.ready.is_empty(),
        None => job.satisfied.contains(*parent),
    };
    job.spec.parents().iter().filter(is_satisfied).map(ToString::to_string).collect()
}
