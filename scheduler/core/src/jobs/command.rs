//! Decides the requests that change jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::Time;

use super::calendar::Calendar;
use super::gang;
use super::start::{Target, joined_round, repeat, start};
use super::trigger::{stop_run, stop_runs};
use crate::event::Event;
use crate::host::View;
use crate::model::{
    Job, JobName, JobSpec, Missed, Needs, Parameters, Recurrence, RunOutcome, State, Trigger,
};
use crate::placement::never_fits;
use crate::services::{CHANGE_BYTES_MAX, Rejection};

/// The maximum number of jobs.
pub const JOBS_MAX: usize = 100_000;
/// The number of queued runs that a job's new definition checks.
const OVERSIZED_RUNS_MAX: usize = 1000;

/// The causes that the journal records for the commands.
pub const CAUSES: &[&str] = &[
    "ChangeJobs",
    "StartJob",
    "StopJob",
    "MarkJobSuccessful",
    "SubmitJob",
    "RepeatRun",
    "StopRun",
    "ScaleRun",
];

/// A request about jobs.
#[derive(Clone, Debug)]
pub enum Command {
    /// Creates, replaces and deletes jobs together. Deleting a job stops its runs.
    Change { defined: Vec<(JobName, Arc<JobSpec>)>, deleted: Vec<JobName> },
    /// Starts a run, even of a suspended job. It waits for earlier runs beyond the job's concurrency.
    Start { job: JobName, arguments: Option<Arc<str>>, parameters: Parameters },
    /// Defines a job and starts a run, so that no other definition can come between the two.
    Submit { job: JobName, spec: Arc<JobSpec>, parameters: Parameters },
    /// Starts a run for the indexes of an ended one that did not succeed.
    Repeat { job: JobName, run: u64, uses_latest: bool },
    /// Cancels one run.
    StopRun { job: JobName, run: u64 },
    /// Changes the parallelism of an active run. Its running tasks finish.
    ScaleRun { job: JobName, run: u64, parallelism: u32 },
    /// Cancels all active runs.
    Stop(JobName),
    /// Counts a success without a run, which can start the job's children.
    MarkSuccessful(JobName),
}

impl Command {
    /// Returns the name that the journal records as the cause.
    pub fn name(&self) -> &'static str {
        CAUSES[match self {
            Self::Change { .. } => 0,
            Self::Start { .. } => 1,
            Self::Stop(_) => 2,
            Self::MarkSuccessful(_) => 3,
            Self::Submit { .. } => 4,
            Self::Repeat { .. } => 5,
            Self::StopRun { .. } => 6,
            Self::ScaleRun { .. } => 7,
        }]
    }

    /// Returns the definitions that it stores.
    pub fn definitions(&self) -> Vec<(JobName, Arc<JobSpec>)> {
        match self {
            Self::Change { defined, .. } => defined.clone(),
            Self::Submit { job, spec, .. } => vec![(job.clone(), spec.clone())],
            _ => Vec::new(),
        }
    }

    /// Returns the job that gets a new run.
    pub fn started_job(&self) -> Option<&JobName> {
        match self {
            Self::Start { job, .. } | Self::Submit { job, .. } | Self::Repeat { job, .. } => {
                Some(job)
            }
            _ => None,
        }
    }
}

/// Decides a command without changing the state, so a dry run can use it too.
pub fn decide(state: &State, view: View<'_>, command: &Command) -> Result<Vec<Event>, Rejection> {
    let now = view.now;
    let find =
        |name: &str| state.job(name).ok_or_else(|| Rejection::NotFound(format!("job '{name}'")));
    match command {
        Command::Change { defined, deleted } => {
            let mut events = Vec::new();
            for name in deleted {
                events.extend(stop_runs(find(name)?, RunOutcome::Cancelled));
                events.push(Event::JobDeleted { job: name.clone() });
            }
            check_limits(state, defined)?;
            check_parents(state, defined, deleted)?;
            for (name, spec) in defined {
                let earlier = state.jobs.get(name).map(|it| &**it);
                if earlier.is_none_or(|it| it.is_removed || it.spec != *spec) {
                    // Suspending a gang must work while agents are missing.
                    let placed =
                        |it: &JobSpec| (it.policy.is_gang, it.count, it.task.needs.clone());
                    if earlier.is_none_or(|it| placed(&it.spec) != placed(spec)) {
                        gang::check(view, spec).map_err(|it| invalid(name, "gang", it))?;
                        events.extend(
                            earlier.map_or_default(|job| cancel_oversized(view, job, spec)),
                        );
                    }
                    let next = first_slot(earlier, spec, now)
                        .map_err(|it| invalid(name, "schedule", it))?;
                    events.push(Event::JobDefined {
                        job: name.clone(),
                        spec: spec.clone(),
                        next,
                        author: None,
                    });
                }
            }
            Ok(events)
        }
        Command::Start { job, arguments, parameters } => {
            Ok(vec![start((state, view), Target::of(find(job)?), arguments.as_ref(), parameters)?])
        }
        Command::Submit { job, spec, parameters } => {
            let change = Command::Change { defined: command.definitions(), deleted: Vec::new() };
            let mut events = decide(state, view, &change)?;
            let target = Target { name: job, spec, job: state.jobs.get(job).map(|it| &**it) };
            events.push(start((state, view), target, None, parameters)?);
            Ok(events)
        }
        Command::Repeat { job, run, uses_latest } => {
            Ok(vec![repeat((state, view), find(job)?, *run, *uses_latest)?])
        }
        Command::Stop(job) => Ok(stop_runs(find(job)?, RunOutcome::Cancelled).collect()),
        Command::StopRun { job, run } => {
            let job = find(job)?;
            if !(1..=job.totals.runs).contains(run) {
                return Err(Rejection::NotFound(format!("run {run} of job '{}'", job.name)));
            }
            let stopped =
                job.active.get(run).and_then(|it| stop_run(job, it, RunOutcome::Cancelled));
            Ok(Vec::from_iter(stopped))
        }
        Command::ScaleRun { job, run, parallelism } => scale(find(job)?, *run, *parallelism),
        Command::MarkSuccessful(job) => {
            let target = Target::of(find(job)?);
            let round = Some(joined_round(state, target, &Parameters::new(), now).into());
            Ok(vec![Event::JobMarkedSuccessful { job: target.name.clone(), round }])
        }
    }
}

fn scale(job: &Job, number: u64, parallelism: u32) -> Result<Vec<Event>, Rejection> {
    let cause = match job.active.get(&number) {
        None => "is not active",
        Some(run) if job.spec_of(run).policy.is_gang => "is a gang, whose tasks all run at once",
        // Later runs could not start before it.
        Some(run) if run.is_queued() && parallelism == 0 => "has not started; stop it instead",
        Some(_) => {
            return Ok(vec![Event::RunScaled { job: job.name.clone(), run: number, parallelism }]);
        }
    };
    Err(Rejection::Conflict(format!("run {number} of job '{}' {cause}", job.name)))
}

/// Cancels the queued runs that can never start, if a new definition can. Runs start in order, so they would block it.
fn cancel_oversized(view: View<'_>, job: &Job, new: &JobSpec) -> Vec<Event> {
    let mut verdicts: Vec<(Arc<Needs>, bool)> = Vec::new();
    let mut is_oversized = |spec: &JobSpec| {
        let needs = &spec.task.needs;
        if let Some((_, verdict)) = verdicts.iter().find(|(known, _)| known == needs) {
            return *verdict;
        }
        let verdict = never_fits(view, needs).is_some();
        verdicts.push((needs.clone(), verdict));
        verdict
    };
    if job.active.is_empty() || is_oversized(new) {
        return Vec::new();
    }
    // A run without an input follows the new definition.
    let runs = job
        .queued()
        .take(OVERSIZED_RUNS_MAX)
        .filter(|run| run.input.is_some() && is_oversized(job.spec_of(run)));
    runs.filter_map(|run| stop_run(job, run, RunOutcome::Cancelled)).collect()
}

fn invalid(job: &JobName, field: &'static str, cause: String) -> Rejection {
    Rejection::InvalidJob { job: job.clone(), field, cause }
}

/// Returns the next slot under a new definition. No slot that was handled is returned again, whatever the clock says.
fn first_slot(earlier: Option<&Job>, spec: &JobSpec, now: Time) -> Result<Option<Time>, String> {
    let Trigger::Schedule(schedule) = &spec.trigger else { return Ok(None) };
    let calendar = Calendar::new(schedule)?;
    let unchanged = earlier.filter(|it| !it.is_removed && it.spec.trigger == spec.trigger);
    let handled = earlier.map_or(Time(0), |it| it.handled_until);
    let never = || "it has no time in the future, so it would never fire".to_owned();
    if unchanged.is_none() && matches!(schedule.rule, Recurrence::Cron(_)) {
        calendar.after(now).ok_or_else(never)?;
    }
    match unchanged {
        _ if spec.is_suspended => return Ok(None),
        Some(job) if !job.spec.is_suspended => return Ok(job.next),
        Some(_) => return Ok(calendar.after(now.max(handled))),
        None => {}
    }
    let from = match schedule.rule {
        // Chronos's users write `R0` for a job that starts only manually.
        Recurrence::Interval { repetitions: Some(0), .. } => return Ok(None),
        // As in Chronos 3, one run stands for the slots before the job was defined.
        Recurrence::Interval { .. } if spec.missed == Missed::Latest => {
            calendar.until(now).map_or(now, |it| Time(it.0.saturating_sub(1)))
        }
        // Clients write the current time as the start, which is in the past when the request arrives.
        Recurrence::Interval { start, .. } if now.since_ms(start) <= spec.lateness_ms => {
            Time(start.min(now).0.saturating_sub(1))
        }
        _ => now,
    };
    let next = calendar.after(from.max(handled));
    next.map(Some).ok_or_else(never)
}

fn check_limits(state: &State, defined: &[(JobName, Arc<JobSpec>)]) -> Result<(), Rejection> {
    let mut names = BTreeSet::new();
    if let Some((name, _)) = defined.iter().find(|(name, _)| !names.insert(name)) {
        return Err(invalid(name, "name", "it is defined twice".into()));
    }
    let added = names.iter().filter(|it| !state.jobs.contains_key(**it)).count();
    let size = |spec: &JobSpec| spec.definition.len() + spec.task.bytes() + 1024;
    if added > 0 && state.jobs.len() + added > JOBS_MAX {
        Err(Rejection::Conflict(format!("the cluster can have at most {JOBS_MAX} jobs")))
    } else if defined.iter().map(|(_, it)| size(it)).sum::<usize>() > CHANGE_BYTES_MAX {
        Err(Rejection::Conflict("the request changes too many jobs at once; split it".into()))
    } else {
        Ok(())
    }
}

/// Checks that after the change every parent exists, and that no job depends on itself.
fn check_parents(
    state: &State,
    defined: &[(JobName, Arc<JobSpec>)],
    deleted: &[JobName],
) -> Result<(), Rejection> {
    let changed: BTreeMap<&JobName, &JobSpec> =
        defined.iter().map(|(name, it)| (name, &**it)).collect();
    let spec_of = |name: &JobName| {
        let kept = || state.job(name).filter(|_| !deleted.contains(name)).map(|it| &*it.spec);
        changed.get(name).copied().or_else(kept)
    };
    let orphans = deleted.iter().flat_map(|it| state.children_of(it));
    // A depth-first search. A job maps to true while it is on the path.
    let mut visited: BTreeMap<&JobName, bool> = BTreeMap::new();
    for root in changed.keys().copied().chain(orphans) {
        let mut path = vec![(root, 0)];
        while let Some((name, position)) = path.pop() {
            let parent = spec_of(name).and_then(|it| it.parents().get(position));
            visited.insert(name, parent.is_some());
            let Some(parent) = parent else { continue };
            path.push((name, position + 1));
            match visited.get(parent) {
                _ if spec_of(parent).is_none() => {
                    return Err(invalid(name, "parents", format!("job '{parent}' does not exist")));
                }
                Some(true) => {
                    let cycle = path.iter().map(|(it, _)| &***it).skip_while(|it| **it != **parent);
                    let cycle = cycle.chain([&**parent]).collect::<Vec<_>>().join(" -> ");
                    return Err(invalid(root, "parents", format!("they form a cycle: {cycle}")));
                }
                Some(false) => {}
                None => path.push((parent, 0)),
            }
        }
    }
    Ok(())
}
