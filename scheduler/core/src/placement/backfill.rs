//! Decides whether work may use capacity that is held for other work.

use std::collections::BTreeMap;

use statemachine::agent::Agent;
use statemachine::resources::{Quantities, Resource, Resources};
use statemachine::task::Task;
use statemachine::{Role, TaskState, Time};

use super::demand::{Demand, available};
use super::offers::own_pool;
use super::overuse::{against_quota, overused, without_overuse};
use crate::host::View;
use crate::model::{Amounts, CapacityHold, Owner, State, Urgency, Workload};

/// The number of a framework's latest completed tasks that show how long its tasks run.
const COMPLETED_SAMPLE: usize = 32;
/// How much longer than twice that time a framework's task is awaited.
const OVERRUN_MS: u64 = 10_000;

/// A task whose resources will be freed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Departure<'a> {
    pub(crate) task: &'a Task,
    /// Its latest end, if it has a time limit. It can be in the past.
    pub(crate) at: Option<Time>,
}

impl<'a> Departure<'a> {
    /// Returns `None` unless a task belongs to a job and still has its resources.
    pub(crate) fn of(state: &State, task: &'a Task) -> Option<Self> {
        if Some(task.key.framework) != state.framework || task.state.is_terminal() {
            return None;
        }
        let Owner::Attempt(name, number, index) = state.owners.get(&task.key.task)? else {
            return None;
        };
        let job = state.jobs.get(name)?;
        let run = job.active.get(number)?;
        let launched_at = run.running.get(index)?.launched_at;
        Some(Self { task, at: job.spec_of(run).duration_ms().map(|it| launched_at.after_ms(it)) })
    }
}

/// Iterates over the tasks of jobs on an agent, and the batch tasks of other frameworks. The rest is assumed to stay.
pub(crate) fn departures<'a>(
    state: &'a State,
    view: View<'a>,
    agent: &'a Agent,
) -> impl Iterator<Item = Departure<'a>> {
    agent.tasks.iter().filter_map(move |key| {
        let task: &Task = view.cluster.tasks.get(key)?;
        if Some(key.framework) == state.framework {
            return Departure::of(state, task);
        }
        is_batch_task(view, task).then_some(Departure { task, at: None })
    })
}

/// Returns whether a framework's task is likely to finish, because it is not much older than others were when they did.
fn is_batch_task(view: View<'_>, task: &Task) -> bool {
    let Some(framework) = view.cluster.frameworks.get(&task.key.framework) else { return false };
    let half_age_ms = view.now.since_ms(task.launched_at).saturating_sub(OVERRUN_MS) / 2;
    let mut latest = framework.completed.iter().rev().take(COMPLETED_SAMPLE);
    task.holds()
        && latest.any(|earlier| {
            earlier.state == TaskState::Finished
                && earlier
                    .completed_at
                    .is_some_and(|end| end.since_ms(earlier.launched_at) >= half_age_ms)
        })
}

/// Returns whether a hold binds other work. Urgency decides within a role and for replacements, and shares otherwise.
/// `is_earlier` is false if that work has an earlier hold.
pub(crate) fn binds(
    state: &State,
    hold: &CapacityHold,
    (role, urgency): (&Role, Urgency),
    is_earlier: bool,
) -> bool {
    match &hold.bound {
        Some(bound) if *role != hold.role && !hold.urgency.is_replacement => {
            let may_preempt = urgency.priority > hold.urgency.priority
                && state.preemptible_priority(&hold.role).is_some();
            is_earlier && bound.contains(role) && !urgency.is_replacement && !may_preempt
        }
        _ => urgency < hold.urgency || urgency == hold.urgency && is_earlier,
    }
}

/// Sums the resources that new tasks of a role can use.
pub(crate) fn usable<'a>(role: &Role, all: impl IntoIterator<Item = &'a Resource>) -> Amounts {
    let is_open = |it: &&Resource| {
        let reservation = it.reservations.last();
        !it.revocable
            && it.disk.is_none()
            && reservation.is_none_or(|it| it.labels.is_empty() && role.is_within(&it.role))
    };
    Amounts::of(&Quantities::of(all.into_iter().filter(is_open)))
}

/// Iterates over the holds that a demand must respect: those that [bind](binds) it, unless its time limit ends before
/// their work starts.
pub(crate) fn binding_holds<'a>(
    state: &'a State,
    now: Time,
    demand: &'a Demand,
) -> impl Iterator<Item = (&'a Workload, &'a CapacityHold)> {
    let end = demand.duration_ms.map(|it| now.after_ms(it));
    let end = end.map(|it| if crate::planted("BackfillIgnoresLimit") { now } else { it });
    // Of two holders, only the later one yields, so they cannot wait for each other.
    let own = demand.workload.as_ref().and_then(|it| Some((state.holds.get(it)?.since, it)));
    let is_binding = move |(holder, hold): &(&Workload, &CapacityHold)| {
        let is_earlier = hold.is_restart || own.is_none_or(|own| (hold.since, *holder) < own);
        demand.workload.as_ref() != Some(*holder)
            && !(demand.is_preemptible && crate::planted("BorrowerIgnoresHolds"))
            && (demand.is_preemptible
                || binds(state, hold, (&demand.needs.role, demand.urgency()), is_earlier))
            && end.zip(hold.start).is_none_or(|(end, start)| end > start)
    };
    state.holds.iter().map(|(holder, hold)| (holder, &**hold)).filter(is_binding)
}

/// Counts the instances of a demand that leave enough of an agent for its holds, once `taken` is in use too. The offers
/// of other frameworks do not count as left for another role, which might have to wait for them.
pub(crate) fn allowance(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agent: &Agent,
    taken: Amounts,
) -> usize {
    let unused = |holder: &Role| {
        if *holder == demand.needs.role { available(agent) } else { own_pool(state, view, agent) }
    };
    allowance_of((state, view), demand, agent, taken, unused).min(beside_overuse(
        state,
        demand,
        agent,
        taken,
        || own_pool(state, view, agent),
    ))
}

/// Returns the [`allowance`] once other frameworks have declined their offers.
pub(crate) fn allowance_after_offers(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agent: &Agent,
) -> usize {
    allowance_of((state, view), demand, agent, Amounts::default(), |_| available(agent))
        .min(beside_overuse(state, demand, agent, Amounts::default(), || available(agent)))
}

/// Counts the instances whose memory fits beside what services really use.
fn beside_overuse(
    state: &State,
    demand: &Demand,
    agent: &Agent,
    taken: Amounts,
    unused: impl FnOnce() -> Resources,
) -> usize {
    if overused(state, demand, agent.id).is_none() {
        return usize::MAX;
    }
    let spare = usable(&demand.needs.role, &*without_overuse(state, demand, agent.id, &unused()));
    spare.plus(-1, taken).copies(Amounts { mem: demand.needs.total().mem, ..Amounts::default() })
}

fn allowance_of(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agent: &Agent,
    taken: Amounts,
    unused: impl Fn(&Role) -> Resources,
) -> usize {
    // A stateful instance returns to its own reservation.
    if state.holds.is_empty() || demand.pinned.iter().any(|it| it.agent == agent.id) {
        return usize::MAX;
    }
    let holds = || {
        let all = binding_holds(state, view.now, demand);
        all.filter_map(|(_, it)| Some((it, *it.agents.get(&agent.id)?)))
    };
    let mem = overused(state, demand, agent.id).unwrap_or_default();
    let taken = taken.plus(1, Amounts { mem, ..Amounts::default() });
    let held = holds().fold(taken, |sum, (it, tasks)| sum.plus(tasks.into(), it.amounts));
    let spare = |(hold, _): (&CapacityHold, u32)| {
        let is_gone = |it: &Departure<'_>| it.at.is_some() && it.at <= hold.start;
        // Another role must not count on what the holder's role frees, which would keep that role from growing.
        let is_credited =
            |it: &Departure<'_>| demand.needs.role == hold.role || it.task.role != hold.role;
        let freed = departures(state, view, agent).filter(is_gone).filter(is_credited);
        let unused = unused(&hold.role);
        let resources = unused.iter().chain(freed.flat_map(|it| it.task.resources.iter()));
        usable(&hold.role, resources).plus(-1, held).copies(demand.needs.total())
    };
    holds().map(spare).min().unwrap_or(usize::MAX)
}

/// Returns the consumption of each role with a quota, without the scheduler's own offers.
pub(crate) fn consumption<'a>(state: &State, view: View<'a>) -> BTreeMap<&'a str, Quantities> {
    let mut consumption = view.cluster.consumption();
    let own = state.framework.and_then(|it| view.cluster.frameworks.get(&it));
    let offers = own.filter(|_| !consumption.is_empty()).into_iter().flat_map(|it| &it.offers);
    for offer in offers.filter_map(|it| view.cluster.offers.get(it)) {
        let counted = offer.resources.iter().filter(|it| it.role().is_none() && !it.revocable);
        let counted = Quantities::of(counted);
        for role in offer.role.ancestors().chain([offer.role.clone()]) {
            if let Some(sum) = consumption.get_mut(&*role) {
                sum.remove_all(&counted);
            }
        }
    }
    consumption
}

/// Counts the instances of a demand that the quota limits of its role admit, once `taken` is in use too. Holds count as
/// consumption.
pub(crate) fn quota_allowance(
    (state, view): (&State, View<'_>),
    consumption: &BTreeMap<&str, Quantities>,
    demand: &Demand,
    taken: Amounts,
) -> usize {
    if consumption.is_empty() {
        return usize::MAX;
    }
    let (own, mut allowed) = (&demand.needs.role, usize::MAX);
    for role in own.ancestors().chain([own.clone()]) {
        let Some((quota, consumed)) = view.cluster.quotas.get(&role).zip(consumption.get(&*role))
        else {
            continue;
        };
        let holds = binding_holds(state, view.now, demand).filter(|it| it.1.role.is_within(&role));
        let held = holds.fold(taken, |sum, (_, it)| sum.plus(it.tasks.into(), it.amounts));
        for (name, needed) in demand.needs.total().named() {
            let Some(limit) = quota.limits.get(&name) else { continue };
            let used = consumed.get(&name).0 + against_quota(state, demand, (&role, &name));
            let left = limit.0.saturating_sub(used + held.get(&name).0);
            allowed = allowed.min((left.max(0) / needed.0) as usize);
        }
    }
    allowed
}
