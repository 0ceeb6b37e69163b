//! Renders jobs and their runs.

use scheduler_admission::definition::JobDefinition;
use scheduler_admission::json::timestamp;
use scheduler_admission::{Context, state_name};
use scheduler_core::jobs::{Calendar, demand};
use scheduler_core::model::{
    Attempt, Job, JobSpec, Run, RunCause, RunOutcome, Skip, Trigger, Verdict,
};
use scheduler_core::preemption::explain_wait;
use scheduler_core::template::Template;
use statemachine::Time;

use crate::types::{self, JobSummary, RunState, SkipCause};

/// The number of future run times that responses show.
const NEXT_RUNS: usize = 3;
/// The number of a run's active attempts that responses show.
const ATTEMPTS_MAX: usize = 100;

/// Formats the next run times in the schedule's zone.
pub(crate) fn next_runs(spec: &JobSpec, next: Option<Time>) -> Vec<String> {
    let Trigger::Schedule(schedule) = &spec.trigger else { return Vec::new() };
    let Ok(calendar) = Calendar::new(schedule) else { return Vec::new() };
    calendar.starting_at(next).take(NEXT_RUNS).map(|it| calendar.format(it)).collect()
}

pub(crate) fn summary(job: &Job) -> JobSummary {
    summarize(job, run)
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
        runs: job.history.iter().chain(job.active.values()).map(|it| render(it)).collect(),
    }
}

pub(crate) fn detail(context: Context<'_>, job: &Job) -> types::Job {
    let skip = |it: &Skip| types::Skip {
        first: timestamp(it.first),
        count: it.count,
        cause: if it.is_overlap { SkipCause::Overlap } else { SkipCause::Missed },
    };
    types::Job {
        summary: summarize(job, |it| with_attempts(context, it)),
        defined_at: timestamp(job.defined_at),
        author: job.author.as_ref().map(ToString::to_string),
        template: Template::clone(&job.spec.task.template),
        spec: JobDefinition::of(&job.name, &job.spec),
        definition: chronos::document(&job.name, &job.spec),
        has_document: !job.spec.definition.is_empty(),
        may_change: context.may_change_job(&job.name),
        next_runs: next_runs(&job.spec, job.next),
        satisfied_parents: job.satisfied.iter().map(ToString::to_string).collect(),
        children: context.state.children_of(&job.name).map(ToString::to_string).collect(),
        skips: job.skips.iter().map(skip).collect(),
        reason: demand(context.state, context.view, job)
            .map(|it| explain_wait(context.state, context.view, &it).to_string()),
        framework_id: context.framework().map(|it| it.wire_id.to_string()),
    }
}

fn run(run: &Run) -> types::Run {
    types::Run {
        number: run.number,
        state: match run.outcome.map(|(_, it)| it) {
            Some(RunOutcome::Succeeded) => RunState::Succeeded,
            Some(RunOutcome::Failed) => RunState::Failed,
            Some(RunOutcome::Cancelled) => RunState::Cancelled,
            Some(RunOutcome::Replaced) => RunState::Replaced,
            None if run.stopping.is_some() => RunState::Stopping,
            None if !run.running.is_empty() => RunState::Running,
            None if !run.retries.is_empty() => RunState::Retrying,
            None => RunState::Waiting,
        },
        cause: match run.cause {
            RunCause::Schedule => types::RunCause::Schedule,
            RunCause::Parents => types::RunCause::Parents,
            RunCause::Manual => types::RunCause::Manual,
        },
        due: timestamp(run.due),
        started_at: run.started_at.map(timestamp),
        ended_at: run.outcome.map(|(at, _)| timestamp(at)),
        count: run.count,
        running: run.running.len(),
        succeeded: run.succeeded,
        failed: run.failed,
        arguments: None,
        tasks: None,
    }
}

fn with_attempts(context: Context<'_>, of: &Run) -> types::Run {
    let active = of.running.values().chain(of.retries.values()).take(ATTEMPTS_MAX);
    let mut attempts: Vec<&Attempt> = of.results.iter().chain(active).collect();
    attempts.sort_by_key(|it| it.index);
    let tasks = Some(attempts.into_iter().map(|it| attempt(context, it)).collect());
    types::Run { arguments: of.arguments.as_deref().map(Into::into), tasks, ..run(of) }
}

fn attempt(context: Context<'_>, attempt: &Attempt) -> types::Attempt {
    let (cluster, end) = (context.view.cluster, attempt.end.as_ref());
    let state =
        end.map(|it| it.state).or_else(|| Some(context.state.task(cluster, &attempt.task)?.state));
    let retry_at =
        end.and_then(|it| if let Verdict::Retry(at) = it.verdict { Some(at) } else { None });
    types::Attempt {
        index: attempt.index,
        attempt: attempt.number,
        task_id: attempt.task.to_string(),
        agent_id: cluster.agent_text(attempt.agent),
        host: cluster.agents.get(&attempt.agent).map(|it| it.description.hostname.to_string()),
        state: state.map(|it| state_name(it).into()),
        message: end.map(|it| it.message.to_string()),
        retry_at: retry_at.map(timestamp),
        launched_at: timestamp(attempt.launched_at),
        ended_at: end.map(|it| timestamp(it.at)),
    }
}
