//! Predicts when waiting work starts, if every task runs for its whole time limit.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::agent::Agent;
use statemachine::{AgentId, Role, Time};

use crate::host::View;
use crate::model::{Amounts, State};
use crate::placement::{Demand, assign, available, departures, usable};

/// The number of agents, beyond those that a gang needs, and of start times that are tried for it.
const ALTERNATIVES_MAX: usize = 64;

/// The unused resources of one agent over time.
struct Timeline {
    unused: Amounts,
    /// The changes from each time on.
    changes: BTreeMap<Time, Amounts>,
}

impl Timeline {
    fn change(&mut self, at: Time, times: i64, amounts: Amounts) {
        let change = self.changes.entry(at).or_default();
        *change = change.plus(times, amounts);
    }

    /// Counts the tasks of a demand that fit for their whole duration.
    fn copies(&self, demand: &Demand, start: Time) -> usize {
        let end = demand.duration_ms.map(|it| start.after_ms(it));
        let earlier = self.changes.range(..=start);
        let mut unused = earlier.fold(self.unused, |sum, (_, it)| sum.plus(1, *it));
        let mut least = unused;
        let later = self.changes.range(start.after_ms(1)..);
        for (_, change) in later.take_while(|(at, _)| end.is_none_or(|end| **at < end)) {
            unused = unused.plus(1, *change);
            least = least.merge(unused, i64::min);
        }
        least.copies(demand.needs.total())
    }

    /// Iterates over the times at which a task may begin to fit.
    fn times(&self, from: Time) -> impl Iterator<Item = Time> {
        [from].into_iter().chain(self.changes.range(from.after_ms(1)..).map(|(at, _)| *at))
    }
}

/// The expected use of the agents. Work is booked in the order of the queue.
pub(super) struct Forecast<'a> {
    state: &'a State,
    view: View<'a>,
    timelines: BTreeMap<AgentId, Timeline>,
    /// The agents that are held for work with an unknown start.
    pub(super) closed: BTreeSet<AgentId>,
}

impl<'a> Forecast<'a> {
    pub(super) fn new(state: &'a State, view: View<'a>) -> Self {
        Self { state, view, timelines: BTreeMap::new(), closed: BTreeSet::new() }
    }

    fn timeline(&mut self, role: &Role, agent: &Agent) -> &mut Timeline {
        let (state, view) = (self.state, self.view);
        self.timelines.entry(agent.id).or_insert_with(|| {
            let mem = state.platform.usage.memory.get(&agent.id).copied().unwrap_or_default();
            let unused = usable(role, available(agent).iter())
                .plus(-1, Amounts { mem, ..Amounts::default() });
            let mut timeline = Timeline { unused, changes: BTreeMap::new() };
            for departure in departures(state, view, agent) {
                if let Some(at) = departure.at {
                    let freed = usable(role, departure.task.resources.iter());
                    timeline.change(at.max(view.now.after_ms(1)), 1, freed);
                }
            }
            timeline
        })
    }

    /// Books the next task of a demand, or its whole gang, on some of `agents`. Returns the earliest start, or `None`
    /// if that depends on a task without a time limit.
    pub(super) fn book(&mut self, demand: &Demand, agents: &[&Agent], from: Time) -> Option<Time> {
        let mut firsts: Vec<(Time, &Agent)> = Vec::new();
        for agent in agents {
            if !self.closed.contains(&agent.id) {
                let timeline = self.timeline(&demand.needs.role, agent);
                let first = timeline.times(from).find(|it| timeline.copies(demand, *it) > 0);
                firsts.extend(first.map(|it| (it, *agent)));
            }
        }
        firsts.sort_by_key(|(at, _)| *at);
        firsts.truncate(demand.together() + ALTERNATIVES_MAX);
        let times: BTreeSet<Time> =
            firsts.iter().flat_map(|(at, it)| self.timelines[&it.id].times(*at)).collect();
        let tries = demand.together() + ALTERNATIVES_MAX;
        let (start, chosen) = times.into_iter().take(tries).find_map(|start| {
            let copies = |it: &Agent| self.timelines[&it.id].copies(demand, start);
            let places: Vec<_> = firsts.iter().map(|(_, it)| (*it, copies(it))).collect();
            Some((start, assign(self.view, demand, &places)?))
        })?;
        for position in chosen {
            let timeline = self.timeline(&demand.needs.role, firsts[position].1);
            timeline.change(start, -1, demand.needs.total());
            if let Some(duration_ms) = demand.duration_ms {
                timeline.change(start.after_ms(duration_ms), 1, demand.needs.total());
            }
        }
        Some(start)
    }
}
