//! Lists the queue with the reason and the expected start of each entry.

use std::collections::BTreeMap;
use std::rc::Rc;

use statemachine::agent::Agent;
use statemachine::{AgentId, Time};

use super::forecast::Forecast;
use super::hold::{Awaited, eventual_copies, propose};
use super::losses::Losses;
use super::order::{ENTRIES_MAX, Item, Stage, items};
use crate::host::View;
use crate::jobs::demand_of;
use crate::model::{Amounts, State, Urgency, Workload};
use crate::placement::{Demand, Explanation, Obstacle, Spread, fits_when_empty};
use crate::preemption::explain_wait;

/// The number of agents that a listing visits. Further entries get no estimate.
const VISITS_MAX: usize = 300_000;
/// The number of an entry's tasks that are booked before less urgent work. With more, that work gets no estimate.
const BOOKINGS_MAX: usize = 64;

/// What an entry waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It fits, and waits only for an offer.
    Starting,
    Resources,
    /// Its constraints exclude the agents that are in service.
    Constraint,
    /// The agents are out of service, or lack a feature that it needs.
    Agents,
    /// Capacity that it fits into is held for other work.
    Held,
    Quota,
    /// It would not fit even if all agents were empty.
    Unsatisfiable,
    /// Earlier entries take the capacity that it fits into.
    Turn,
    /// Its job limits the number of concurrent runs.
    Concurrency,
    /// A retry delay or launch delay runs.
    Backoff,
}

/// A service with waiting instances, or a run with waiting tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Counts from 1, including the entries that are not visible.
    pub position: usize,
    pub workload: Workload,
    pub run: Option<u64>,
    pub role: statemachine::Role,
    pub urgency: Urgency,
    pub is_gang: bool,
    pub tasks: usize,
    /// The resources of one task.
    pub amounts: Amounts,
    pub time_limit_ms: Option<u64>,
    /// When a run was due, or when a service last changed, or launched or lost an instance.
    pub since: Time,
    pub cause: Cause,
    pub reason: String,
    /// When its next task starts if all work ahead runs for its whole time limit.
    pub start: Option<Time>,
    /// The agents that are held for it.
    pub held_on: Vec<AgentId>,
}

/// The beginning of the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub entries: Vec<Entry>,
    /// The number of all visible entries.
    pub total: usize,
}

/// Lists the first entries that are visible. The others still affect the estimates.
pub fn list(state: &State, view: View<'_>, is_visible: &dyn Fn(&Workload) -> bool) -> Listing {
    let (items, total) = items((state, view), is_visible);
    let mut lister = Lister {
        state,
        view,
        forecast: Forecast::new(state, view),
        surveys: Vec::new(),
        unbooked: Vec::new(),
        ends: BTreeMap::new(),
        visits: 0,
    };
    let (mut entries, losses) = (Vec::new(), Losses::new(state, view));
    for (item, position) in items.into_iter().zip(1..) {
        let (cause, reason, start) = lister.estimate(&item);
        if item.is_visible {
            let hold = state.holds.get(&item.workload).filter(|_| item.round == 0);
            let policy = item.run.map(|(job, run)| job.spec_of(run));
            entries.push(Entry {
                position,
                run: item.run.map(|(_, run)| run.number),
                role: item.spec.needs.role.clone(),
                urgency: item.urgency,
                is_gang: policy.is_some_and(|it| it.policy.is_gang),
                tasks: item.tasks,
                amounts: item.spec.needs.total(),
                time_limit_ms: policy.and_then(|it| it.time_limit_ms),
                since: item.since.max(losses.latest(&item.workload)),
                cause,
                reason,
                start,
                held_on: hold.iter().flat_map(|it| it.agents.keys().copied()).collect(),
                workload: item.workload,
            });
        }
        if entries.len() == ENTRIES_MAX.min(total) {
            break;
        }
    }
    Listing { entries, total }
}

/// What all entries of one shape have in common.
struct Survey<'a> {
    explanation: Explanation,
    /// The agents on which a task fits once the tasks of jobs have ended.
    agents: Vec<&'a Agent>,
    is_satisfiable: bool,
}

struct Lister<'a> {
    state: &'a State,
    view: View<'a>,
    forecast: Forecast<'a>,
    surveys: Vec<(Demand, Rc<Survey<'a>>)>,
    /// The entries of the current urgency that have further tasks, with their number.
    unbooked: Vec<(Demand, Rc<Survey<'a>>, usize)>,
    /// The expected end of the latest run of each job.
    ends: BTreeMap<Workload, Option<Time>>,
    visits: usize,
}

impl<'a> Lister<'a> {
    fn estimate(&mut self, item: &Item<'a>) -> (Cause, String, Option<Time>) {
        let (cause, reason, from) = match item.stage {
            Stage::Placeable => {
                (Cause::Turn, "earlier entries go first".into(), Some(self.view.now))
            }
            Stage::Delayed(at) => {
                let seconds = at.since_ms(self.view.now) as f64 / 1000.0;
                (
                    Cause::Backoff,
                    format!("backing off for {seconds:.1} s after a failure"),
                    Some(at),
                )
            }
            Stage::Behind(limit) => {
                let reason = format!("earlier runs of its job go first, at most {limit} at a time");
                let end =
                    self.ends.get(&item.workload).copied().unwrap_or_else(|| item.previous_end());
                (Cause::Concurrency, reason, end.filter(|_| limit == 1))
            }
        };
        self.ends.insert(item.workload.clone(), None);
        let demand = from.filter(|_| self.visits < VISITS_MAX).and_then(|_| match item.run {
            Some((job, run)) => Some(demand_of(self.state, self.view, job, run, item.tasks)),
            None => item.demand.clone(),
        });
        let Some((demand, from)) = demand.zip(from) else {
            return (cause, reason, from.filter(|_| cause == Cause::Backoff));
        };
        let survey = self.survey(&demand, item.round);
        let start = self.book(item, &demand, &survey, from.max(self.view.now));
        let end = start.zip(demand.duration_ms).filter(|_| item.tasks == demand.together());
        self.ends.insert(item.workload.clone(), end.map(|(at, it)| at.after_ms(it)));
        if item.stage != Stage::Placeable {
            return (cause, reason, start);
        }
        let Survey { explanation, is_satisfiable, .. } = &*survey;
        let is_held = explanation.rejected.iter().any(|it| it.obstacle == Obstacle::Held);
        let fits = explanation.suitable > 0 && explanation.gang_fits != Some(false);
        let cause = match () {
            () if !is_satisfiable => Cause::Unsatisfiable,
            () if is_limited(explanation) => Cause::Quota,
            () if fits && start != Some(self.view.now) && demand.count > 0 => {
                return (cause, reason, start);
            }
            () if fits => Cause::Starting,
            () if is_held => Cause::Held,
            () => shortcoming(explanation),
        };
        let prefix = if *is_satisfiable { "" } else { "it would not fit even on empty agents; " };
        (cause, format!("{prefix}{explanation}"), start)
    }

    fn survey(&mut self, demand: &Demand, round: usize) -> Rc<Survey<'a>> {
        let (state, view, mut shape) = (self.state, self.view, demand.shape());
        // A hold does not bind its own work.
        let holder =
            demand.workload.clone().filter(|it| round == 0 && state.holds.contains_key(it));
        shape.workload = shape.workload.or(holder);
        if let Some((_, survey)) = self.surveys.iter().find(|(it, _)| *it == shape) {
            return survey.clone();
        }
        self.visits += 3 * view.cluster.agents.len();
        let agents = view.cluster.agents.values().map(|it| &**it);
        let agents = agents.filter(|it| {
            !state.faults.contains_key(&it.id) && eventual_copies((state, view), &shape, it) > 0
        });
        let agents = agents.collect();
        let is_job = matches!(demand.workload, Some(Workload::Job(_)));
        let spread = if is_job { Spread::default() } else { demand.spread.clone() };
        let is_satisfiable = !demand.pinned.is_empty()
            || fits_when_empty(view, &Demand { spread, ..demand.clone() });
        let explanation = explain_wait(state, view, &shape);
        let survey = Rc::new(Survey { explanation, agents, is_satisfiable });
        self.surveys.push((shape, survey.clone()));
        survey
    }

    fn book(
        &mut self,
        item: &Item<'a>,
        demand: &Demand,
        survey: &Rc<Survey<'a>>,
        from: Time,
    ) -> Option<Time> {
        self.book_more_urgent(demand.urgency());
        let hold =
            self.state.holds.get(&item.workload).filter(|it| item.round == 0 && !it.is_restart);
        let from = match hold {
            Some(hold) if hold.agents.is_empty() => hold.start?.max(from),
            _ if is_limited(&survey.explanation) || demand.count == 0 => return None,
            _ => from,
        };
        self.visits += survey.agents.len();
        let start = self.forecast.book(demand, &survey.agents, from);
        if start.is_none() && self.forecast.closed.is_empty() && item.stage == Stage::Placeable {
            let agents = survey.agents.iter().copied();
            let planned = || {
                Some(propose((self.state, self.view), demand, agents, Awaited::default())?.agents)
            };
            let reserved = hold.map(|it| it.agents.clone()).or_else(planned);
            self.forecast.closed.extend(reserved.unwrap_or_default().into_keys());
        }
        if item.tasks > demand.together() {
            self.unbooked.push((demand.clone(), survey.clone(), item.tasks - 1));
        }
        start
    }

    /// Books the further tasks of the entries that do not take turns with work of this urgency.
    fn book_more_urgent(&mut self, urgency: Urgency) {
        if self.unbooked.first().is_none_or(|(it, ..)| it.urgency() == urgency) {
            return;
        }
        for (demand, survey, tasks) in std::mem::take(&mut self.unbooked) {
            let is_booked = tasks <= BOOKINGS_MAX
                && (0..tasks).all(|_| {
                    self.visits += survey.agents.len();
                    self.visits < VISITS_MAX
                        && self.forecast.book(&demand, &survey.agents, self.view.now).is_some()
                });
            if !is_booked {
                self.forecast.closed.extend(survey.agents.iter().map(|it| it.id));
            }
        }
    }
}

/// Returns what keeps an entry off the agents. One agent that only lacks free resources makes it wait for those.
fn shortcoming(explanation: &Explanation) -> Cause {
    let obstacles = || explanation.rejected.iter().map(|it| &it.obstacle);
    let is_full = |obstacle: &Obstacle| {
        matches!(
            obstacle,
            Obstacle::Shortage(_) | Obstacle::Overused | Obstacle::Claimed(_) | Obstacle::DiskFull
        )
    };
    if explanation.suitable > 0 || obstacles().any(is_full) {
        Cause::Resources
    } else if obstacles().any(|obstacle| matches!(obstacle, Obstacle::Constraint(_))) {
        Cause::Constraint
    } else {
        Cause::Agents
    }
}

fn is_limited(explanation: &Explanation) -> bool {
    explanation.limit.is_some()
        || explanation.is_limit_held
        || explanation.guarantee.is_some() && explanation.suitable > 0
}
