//! Finds the agents on which waiting work can start first.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::agent::Agent;
use statemachine::resources::{Quantities, Resources};
use statemachine::{AgentId, Role, Time};

use crate::host::View;
use crate::model::{Amounts, CapacityHold, State};
use crate::placement::{
    Demand, Departure, assign, available, consumption, departures, foreign_offers, quota_allowance,
    without_overuse,
};

/// The number of suitable agents, beyond those needed, after which the search takes the best so far.
const ALTERNATIVES_MAX: usize = 32;

/// How long work waits for some tasks to end. The smaller one is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    Until(Time),
    /// Some have no time limit. A task that has run for long is likely to continue for long.
    Unknown {
        /// The binary logarithm of the oldest one's age in seconds.
        age: u32,
        tasks: usize,
    },
}

impl Wait {
    fn after(departure: &Departure<'_>, now: Time) -> Self {
        let age = (now.since_ms(departure.task.launched_at) / 1000 + 1).ilog2();
        departure.at.map_or(Self::Unknown { age, tasks: 0 }, |it| Self::Until(it.max(now)))
    }

    /// Returns the wait for this many tasks, of which this one ends last.
    fn of(self, tasks: usize) -> Self {
        if let Self::Unknown { age, .. } = self { Self::Unknown { age, tasks } } else { self }
    }

    pub(crate) fn start(self) -> Option<Time> {
        if let Self::Until(at) = self { Some(at) } else { None }
    }
}

/// The agents that could be held for a demand.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    pub(crate) agents: BTreeMap<AgentId, u32>,
    pub(crate) wait: Wait,
    /// The number of tasks that do not fit yet.
    pub(crate) missing: usize,
}

/// What a [`Proposal`] may wait for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Awaited<'a> {
    /// The roles whose tasks and offers may end. `None` stands for all.
    pub(crate) roles: Option<&'a BTreeSet<Role>>,
    /// Whether the offers of other frameworks have to end too. They count as free otherwise.
    pub(crate) includes_offers: bool,
}

impl Proposal {
    /// Returns whether more of its tasks fit already, or it awaits fewer tasks that are no older. A hold can move for
    /// that reason only a few times.
    pub(crate) fn is_closer_than(&self, other: &Self) -> bool {
        match (self.wait, other.wait) {
            _ if self.missing != other.missing => self.missing < other.missing,
            (
                Wait::Unknown { age, tasks },
                Wait::Unknown { age: other_age, tasks: other_tasks },
            ) => age <= other_age && tasks < other_tasks,
            _ => false,
        }
    }

    pub(crate) fn into_hold(self, demand: &Demand, now: Time) -> CapacityHold {
        CapacityHold {
            urgency: demand.urgency(),
            role: demand.needs.role.clone(),
            amounts: demand.needs.total(),
            tasks: demand.together() as u32,
            agents: self.agents,
            start: self.wait.start(),
            is_restart: false,
            since: now,
            moved_at: now,
            bound: None,
            ports: 0,
        }
    }
}

/// Chooses among `agents` those where the next task of a demand, or its whole gang, fits first. Returns `None` if it
/// does not fit even after what is `awaited` has ended.
pub(crate) fn propose<'a>(
    (state, view): (&'a State, View<'a>),
    demand: &Demand,
    agents: impl Iterator<Item = &'a Agent>,
    awaited: Awaited<'_>,
) -> Option<Proposal> {
    let (mut openings, mut suitable) = (Vec::new(), 0);
    let mut enough = demand.together() + ALTERNATIVES_MAX;
    for agent in agents.filter(|it| !state.is_excluded(it.id)) {
        let before = openings.len();
        add_openings((state, view), demand, agent, awaited, &mut openings);
        suitable += usize::from(openings.len() > before);
        if suitable == enough {
            if let Some(proposal) = choose(view, demand, &mut openings) {
                return Some(proposal);
            }
            enough *= 2;
        }
    }
    choose(view, demand, &mut openings)
}

/// Counts the tasks of a demand, up to a whole gang, that fit on an agent once the tasks of jobs have ended.
pub(crate) fn eventual_copies(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agent: &Agent,
) -> usize {
    let mut pool = available(agent);
    departures(state, view, agent).for_each(|it| pool.add_all(&it.task.resources));
    demand.copies(view, agent, &without_overuse(state, demand, agent.id, &pool))
}

/// An agent with the number of further tasks that fit after a wait.
type Opening<'a> = (Wait, &'a Agent, usize);

fn add_openings<'a>(
    (state, view): (&'a State, View<'a>),
    demand: &Demand,
    agent: &'a Agent,
    awaited: Awaited<'_>,
    openings: &mut Vec<Opening<'a>>,
) {
    if demand.copies(view, agent, &agent.total) == 0 {
        return;
    }
    let is_awaited = |role: &Role| awaited.roles.is_none_or(|roles| roles.contains(role));
    let tasks = departures(state, view, agent).filter(|it| is_awaited(&it.task.role));
    let mut ends: Vec<(Wait, &Resources)> =
        tasks.map(|it| (Wait::after(&it, view.now), &it.task.resources)).collect();
    let (mut pool, mut wait, mut fitting) = (available(agent), Wait::Until(view.now), 0);
    for offer in foreign_offers(state, view, agent).filter(|_| awaited.includes_offers) {
        pool = pool.without(&offer.resources);
        if is_awaited(&offer.role) {
            ends.push((Wait::Unknown { age: 0, tasks: 0 }, &offer.resources));
        }
    }
    ends.sort_by_key(|(wait, _)| *wait);
    let mut ends = ends.into_iter().zip(1..);
    loop {
        let copies = demand.copies(view, agent, &without_overuse(state, demand, agent.id, &pool));
        if copies > fitting {
            openings.push((wait, agent, copies - fitting));
            fitting = copies;
        }
        let Some(((end, freed), tasks)) = ends.next().filter(|_| fitting < demand.together())
        else {
            return;
        };
        pool.add_all(freed);
        wait = end.of(tasks);
    }
}

fn choose(view: View<'_>, demand: &Demand, openings: &mut [Opening<'_>]) -> Option<Proposal> {
    openings.sort_by_key(|(wait, ..)| *wait);
    let places: Vec<_> = openings.iter().map(|(_, agent, copies)| (*agent, *copies)).collect();
    let mut proposal =
        Proposal { agents: BTreeMap::new(), wait: Wait::Until(view.now), missing: 0 };
    for position in assign(view, demand, &places)? {
        let (wait, agent, _) = openings[position];
        *proposal.agents.entry(agent.id).or_default() += 1;
        proposal.wait = proposal.wait.max(wait);
        proposal.missing += usize::from(wait > Wait::Until(view.now));
    }
    Some(proposal)
}

/// Returns how long a demand waits for the quota limits of its role, or `None` if the tasks of jobs cannot free enough.
/// It visits all tasks of the scheduler.
pub(crate) fn limit_hold((state, view): (&State, View<'_>), demand: &Demand) -> Option<Proposal> {
    let mut consumption = consumption(state, view);
    let tasks = view.cluster.tasks_of(state.framework?);
    let mut departures: Vec<_> = tasks.filter_map(|it| Departure::of(state, it)).collect();
    departures.sort_by_key(|it| Wait::after(it, view.now));
    for (departure, tasks) in departures.iter().zip(1..) {
        let (role, resources) = (&departure.task.role, departure.task.resources.iter());
        let freed = Quantities::of(resources.filter(|it| it.role().is_none()));
        for role in role.ancestors().chain([role.clone()]) {
            if let Some(sum) = consumption.get_mut(&*role) {
                sum.remove_all(&freed);
            }
        }
        let allowed = quota_allowance((state, view), &consumption, demand, Amounts::default());
        if allowed >= demand.together() {
            let wait = Wait::after(departure, view.now).of(tasks);
            return Some(Proposal { agents: BTreeMap::new(), wait, missing: demand.together() });
        }
    }
    None
}
