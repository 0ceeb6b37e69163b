//! Every slot of a schedule runs once or is recorded as skipped, and every eviction is allowed and makes room.

use scheduler_core::jobs::COUNTED_SLOTS_MAX;
use scheduler_core::model::{
    EndCause, Eviction, Job, Owner, Recurrence, RunCause, Schedule, Trigger, Verdict, Workload,
};
use scheduler_core::{Event, State};
use statemachine::Time;
use statemachine::resources::Quantities;

use super::{Violation, require};

/// Checks an event against the scheduler's state before it, and the cluster's state after its entry.
pub(super) fn event(
    state: &State,
    cluster: &statemachine::State,
    at: Time,
    event: &Event,
) -> Result<(), Violation> {
    match (event, event.job().and_then(|it| state.jobs.get(it))) {
        (Event::RunCreated { cause: RunCause::Schedule, due, next, .. }, Some(job)) => {
            slots(job, at, (*due, 1), *next)
        }
        (Event::SlotsSkipped { skip, next, .. }, Some(job)) => {
            slots(job, at, (skip.first, skip.count), *next)
        }
        (Event::AttemptLaunched { run, attempt, .. }, Some(job)) => {
            let is_free = job.active.get(run).is_some_and(|it| {
                !it.running.contains_key(&attempt.index)
                    && it.running.len()
                        < it.parallelism.unwrap_or(job.spec_of(it).parallelism) as usize
            });
            require(is_free, "an index has one attempt at a time", || format!("{attempt:?}"))
        }
        (Event::AttemptEnded { run, end, .. }, Some(job)) if end.cause() == EndCause::Reclaimed => {
            let is_stopping = job.active.get(run).is_some_and(|own| own.stopping.is_some());
            require(
                end.verdict == Verdict::Displaced || is_stopping,
                "an evicted task uses no retry",
                || format!("{event:?}"),
            )
        }
        (Event::TaskBorrowed { task, .. }, _) => {
            let has_agreed = state.find_attempt(task).is_some_and(|(_, spec)| {
                spec.policy.is_preemptible
                    || state.preemptible_priority(&spec.task.needs.role).is_some()
            });
            let mut resources =
                state.task(cluster, task).into_iter().flat_map(|task| task.resources.iter());
            let is_backed =
                resources.all(|it| !it.revocable || it.name == statemachine::resources::Name::Cpus);
            require(
                has_agreed && is_backed,
                "only preemptible jobs borrow, and only CPUs are oversubscribed",
                || task.to_string(),
            )
        }
        (Event::TasksPreempted { eviction }, _) => evicted(state, cluster, eviction),
        _ => Ok(()),
    }
}

fn slots(
    job: &Job,
    at: Time,
    (first, count): (Time, u32),
    next: Option<Time>,
) -> Result<(), Violation> {
    let Trigger::Schedule(Schedule {
        rule: Recurrence::Interval { start, period, repetitions },
        ..
    }) = &job.spec.trigger
    else {
        return Ok(());
    };
    // The simulated user writes every period in seconds.
    let seconds = period.trim_start_matches("PT").trim_end_matches('S');
    let period_ms = 1000 * seconds.parse::<u64>().unwrap_or_default();
    let end = repetitions.map(|it| start.after_ms(period_ms * it));
    let expected = Some(first.after_ms(period_ms * u64::from(count)))
        .filter(|it| end.is_none_or(|end| *it < end));
    let is_complete = next == expected || count == COUNTED_SLOTS_MAX && next > expected;
    let is_next = job.next == Some(first) && first > job.handled_until && first <= at;
    require(is_next && is_complete, "no slot runs twice or is silently missed", || {
        format!("{}: {count} from {first} to {next:?}, though {:?} was next", job.name, job.next)
    })
}

/// Returns whether a claimant is a service that is past its first deployment.
fn is_replacement(state: &State, claimant: &Workload) -> bool {
    let Workload::Service(id) = claimant else { return false };
    state
        .services
        .get(id)
        .is_some_and(|service| service.rollout.is_none() || service.stable.is_some())
}

fn evicted(
    state: &State,
    cluster: &statemachine::State,
    eviction: &Eviction,
) -> Result<(), Violation> {
    let has_guarantee = cluster.quotas.keys().any(|it| eviction.role.is_within(it));
    let is_allowed = eviction.victims.iter().all(|it| {
        let yields_to_service = is_replacement(state, &eviction.claimant)
            && matches!(state.owners.get(&it.task.task), Some(Owner::Attempt(..)))
            && it.priority == eviction.priority;
        state.is_borrower(&it.task)
            || state.preemptible_priority(&it.role).is_some()
                && (it.priority < eviction.priority || has_guarantee || yields_to_service)
    });
    require(is_allowed, "only lower priorities in preemptible roles are evicted", || {
        format!("{eviction:?}")
    })?;
    let (Some(agent), Some(spec)) =
        (cluster.agents.get(&eviction.agent), state.spec_of(&eviction.claimant))
    else {
        return Ok(());
    };
    let mut room = Quantities::of(&agent.total.without(&agent.used).without(&agent.offered));
    for task in eviction.victims.iter().filter_map(|it| cluster.tasks.get(&it.task)) {
        room.add_all(&Quantities::of(&task.resources));
    }
    let fits = spec
        .needs
        .total()
        .named()
        .all(|(name, needed)| room.get(&name).0 >= needed.0 * eviction.instances as i64);
    require(fits, "an eviction makes room", || format!("{eviction:?} frees only {room:?}"))
}
