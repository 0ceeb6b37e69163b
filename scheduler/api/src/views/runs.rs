//! Renders runs and their attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use platform_state::namespaces::prefix_of_job;
use routes::types::{self, Attempts, RunDetail, RunState, Runs};
use scheduler_admission::definition::JobDefinition;
use scheduler_admission::json::timestamp;
use scheduler_admission::{Context, state_name};
use scheduler_core::jobs::run_wait;
use scheduler_core::model::{
    Attempt, Job, Run, RunCause, RunOutcome, Spec, Usage, UsageTotals, Verdict,
};
use statemachine::{AgentId, TaskState};

use super::services::code_and_text;

/// The number of a run's active attempts, and of its ranges of failed indexes, that its details show.
const SHOWN_MAX: usize = 100;
/// The number of runs or attempts after which a page ends.
const PAGE: usize = 1000;
/// The number of a run's parameters, and the length of their values, that a list shows.
const LISTED_PARAMETERS_MAX: usize = 20;
const LISTED_CHARS_MAX: usize = 100;

pub(crate) fn usage(totals: UsageTotals) -> types::JobUsage {
    let (cpu_seconds, peak_memory_bytes) = in_units(totals.usage);
    types::JobUsage { attempts: totals.attempts, cpu_seconds, peak_memory_bytes }
}

fn in_units(usage: Usage) -> (f64, u64) {
    (usage.cpu_us as f64 / 1e6, usage.memory_kb.saturating_mul(1024))
}

/// Renders a run for a list of jobs.
pub(crate) fn brief(run: &Run) -> types::Run {
    types::Run {
        number: run.number,
        state: match run.outcome.map(|(_, it)| it) {
            Some(RunOutcome::Succeeded) => RunState::Succeeded,
            Some(RunOutcome::Failed) => RunState::Failed,
            Some(RunOutcome::Cancelled) => RunState::Cancelled,
            Some(RunOutcome::Replaced) => RunState::Replaced,
            None if run.stopping.is_some() => RunState::Stopping,
            None if !run.running.is_empty() => RunState::Running,
            None if run.retries.values().any(|it| !it.is_unstarted()) => RunState::Retrying,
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
        size: run.size(),
        running: run.active_tasks(),
        succeeded: run.succeeded,
        failed: run.failed,
        usage: usage(run.trail.usage),
        image_digest: run.images.0.values().next().map(ToString::to_string),
        interrupted: run.is_interrupted,
        repeats: run.input.as_ref().and_then(|it| it.repeats),
        ..types::Run::default()
    }
}

/// Adds the round, with at most this many parameters of this many characters.
fn with_round(run: &Run, (count, chars): (usize, usize), is_masked: bool) -> types::Run {
    let Some(round) = run.round() else { return brief(run) };
    let parameters = round.parameters.iter().take(count);
    types::Run {
        round: round.roots.iter().map(|(root, it)| (root.to_string(), *it)).collect(),
        parameters: parameters
            .map(|(name, it)| (name, if is_masked { Spec::MASK } else { &**it }))
            .map(|(name, it)| (name.to_string(), it.chars().take(chars).collect()))
            .collect(),
        ..brief(run)
    }
}

/// Renders a run with its attempts. With `is_brief`, an array has only its latest failure.
pub(crate) fn with_attempts(
    context: Context<'_>,
    job: &Job,
    run: &Run,
    is_brief: bool,
) -> types::Run {
    let active = run.running.values().chain(run.retries.values()).take(SHOWN_MAX);
    let mut attempts: Vec<&Attempt> =
        run.superseded.iter().chain(&run.results).chain(active).collect();
    attempts.retain(|it| !it.is_unstarted());
    attempts.sort_by_key(|it| (it.index, it.number));
    if is_brief && run.size() > 1 {
        attempts = latest_failure(run, &attempts).into_iter().collect();
    }
    let is_masked = context.masks_job(&job.name, &job.spec);
    let arguments = run.arguments.as_deref();
    types::Run {
        arguments: arguments.map(|text| if is_masked { Spec::MASK } else { text }.into()),
        failed_indexes: (run.failed > 0).then(|| run.failed_indexes().abbreviate(SHOWN_MAX)),
        tasks: Some(attempts.into_iter().map(|it| attempt(context, (job, run), it)).collect()),
        ..with_round(run, (usize::MAX, usize::MAX), is_masked)
    }
}

/// Returns the attempt that explains a run's state. Tasks that were killed because the run had failed are not its cause.
fn latest_failure<'a>(run: &Run, attempts: &[&'a Attempt]) -> Option<&'a Attempt> {
    let failures = attempts.iter().filter_map(|attempt| {
        let end = attempt.end.as_ref().or(run.gang_end(attempt.index))?;
        (end.state != TaskState::Finished)
            .then_some(((end.state != TaskState::Killed, end.at), *attempt))
    });
    failures.max_by_key(|(rank, _)| *rank).map(|(_, attempt)| attempt)
}

pub(crate) fn list(context: Context<'_>, job: &Job, after: u64) -> Runs {
    let is_masked = context.masks_job(&job.name, &job.spec);
    let first = after.saturating_add(1);
    let archived = job.archive.range(first..).map(|(number, _)| *number).take(PAGE + 1);
    let active = job.active.range(first..).map(|(number, _)| *number).take(PAGE + 1);
    let recent = job.history.iter().map(|it| it.number).filter(|it| *it >= first);
    let numbers: BTreeSet<u64> = archived.chain(active).chain(recent).collect();
    let runs = numbers.iter().take(PAGE).filter_map(|it| job.run(*it));
    Runs {
        runs: runs
            .map(|it| with_round(&it, (LISTED_PARAMETERS_MAX, LISTED_CHARS_MAX), is_masked))
            .collect(),
        next: numbers.iter().nth(PAGE - 1).copied().filter(|_| numbers.len() > PAGE),
    }
}

pub(crate) fn detail(context: Context<'_>, job: &Job, run: &Run, is_brief: bool) -> RunDetail {
    let spec = job.spec_of(run);
    let is_member = prefix_of_job(&job.name).is_some_and(|it| context.permissions.is_member_of(it));
    let (reason_code, reason) = code_and_text(run_wait(context.state, context.view, job, run));
    let later = run.detailed().filter(|own| {
        !is_brief && !own.has_succeeded() && own.slot.as_ref().is_some_and(|slot| slot.position > 0)
    });
    let ids = |own: &Attempt| {
        (own.task.to_string(), run.task_id(&job.name, own.index, own.number).to_string())
    };
    RunDetail {
        slots: later.map(ids).collect(),
        run: with_attempts(context, job, run, is_brief),
        job: job.name.to_string(),
        spec: (!is_brief && (is_member || context.may_view(&spec.task)))
            .then(|| JobDefinition::of(&job.name, &context.shown_job(&job.name, spec))),
        reason,
        reason_code,
        framework_id: context.framework().map(|it| it.wire_id.to_string()),
    }
}

/// Lists a page of all attempts, including those of which the run retains only the agent.
pub(crate) fn attempts(
    context: Context<'_>,
    (job, run): (&Job, &Run),
    indexes: RangeInclusive<u32>,
    only_failed: bool,
) -> Attempts {
    let detailed: BTreeMap<(u32, u32), &Attempt> =
        run.detailed().map(|it| ((it.index, it.number), it)).collect();
    let (failed, first) = (run.failed_indexes(), *indexes.start());
    let candidates: Box<dyn Iterator<Item = u32> + '_> = if only_failed {
        Box::new(failed.starting_at(first))
    } else {
        Box::new(run.indexes_from(first))
    };
    let open = run.running.keys().chain(run.retries.keys().map(|(_, index)| index));
    let slots = run.running.values().filter_map(Attempt::open_slot);
    let open = open.chain(slots.flat_map(|it| &it.queued));
    let mut page = Attempts {
        first_open: open.copied().fold(run.next_index, u32::min),
        ..Attempts::default()
    };
    for index in candidates.take_while(|it| *it < run.next_index && indexes.contains(it)) {
        if page.attempts.len() >= PAGE {
            page.next = Some(index);
            break;
        }
        let known =
            detailed.range((index, 0)..=(index, u32::MAX)).map(|(_, it)| (it.number, it.agent));
        let agents: BTreeMap<u32, AgentId> = run.trail.attempts_of(index).chain(known).collect();
        let last = agents.keys().next_back().filter(|_| !run.trail.abandoned.contains(index));
        let result = if failed.contains(index) { TaskState::Failed } else { TaskState::Finished };
        page.attempts.extend(agents.iter().map(|(number, agent)| {
            match detailed.get(&(index, *number)) {
                Some(it) => attempt(context, (job, run), it),
                None => types::Attempt {
                    state: (last == Some(number)).then(|| state_name(result).into()),
                    ..located(context, (job, run), (index, *number), *agent)
                },
            }
        }));
    }
    page
}

fn located(
    context: Context<'_>,
    (job, run): (&Job, &Run),
    (index, attempt): (u32, u32),
    agent: AgentId,
) -> types::Attempt {
    let cluster = context.view.cluster;
    let (exit_code, usage) = run.trail.measurement(index, attempt).unzip();
    let (cpu_seconds, peak_memory_bytes) = usage.map(in_units).unzip();
    types::Attempt {
        exit_code: exit_code.flatten(),
        cpu_seconds,
        peak_memory_bytes,
        index,
        attempt,
        task_id: run.task_id(&job.name, index, attempt).to_string(),
        agent_id: cluster.agent_text(agent),
        host: cluster.agents.get(&agent).map(|it| it.description.hostname.to_string()),
        ..types::Attempt::default()
    }
}

fn attempt(context: Context<'_>, of: (&Job, &Run), attempt: &Attempt) -> types::Attempt {
    let (cluster, end) =
        (context.view.cluster, attempt.end.as_ref().or(of.1.gang_end(attempt.index)));
    let state =
        end.map(|it| it.state).or_else(|| Some(context.state.task(cluster, &attempt.task)?.state));
    let retry_at = attempt
        .end
        .as_ref()
        .and_then(|it| if let Verdict::Retry(at) = it.verdict { Some(at) } else { None });
    let (cpu_seconds, peak_memory_bytes) = end.and_then(|end| end.usage).map(in_units).unzip();
    types::Attempt {
        exit_code: end.and_then(scheduler_core::model::AttemptEnd::code),
        cpu_seconds,
        peak_memory_bytes,
        slot_task_id: attempt.slot.as_ref().map(|_| attempt.task.to_string()),
        in_open_slot: end.is_none() && attempt.open_slot().is_some(),
        state: state.map(|it| state_name(it).into()),
        message: end.map(|it| it.message.to_string()),
        retry_at: retry_at.map(timestamp),
        launched_at: timestamp(attempt.launched_at),
        ended_at: end.map(|it| timestamp(it.at)),
        ..located(context, of, (attempt.index, attempt.number), attempt.agent)
    }
}
