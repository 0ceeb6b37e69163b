//! Distributes tasks that must start together over agents.

use std::collections::BTreeSet;

use statemachine::agent::Agent;

use super::demand::Demand;
use super::fit::Source;
use super::spread::field_value;
use crate::host::View;
use crate::model::{Needs, Operator};

/// Chooses a place for each task of [`Demand::together`]. A place is an agent with the number of tasks that fit
/// there, and earlier places are filled first. Returns their positions, or `None` unless all tasks have one.
pub(crate) fn assign(
    view: View<'_>,
    demand: &Demand,
    places: &[(&Agent, usize)],
) -> Option<Vec<usize>> {
    let count = demand.together();
    if places.iter().fold(0, |sum: usize, (_, it)| sum.saturating_add(*it)) < count {
        return None;
    }
    // With CLUSTER, the first task decides for all, so each value is tried once.
    let clusters = || demand.needs.constraints.iter().filter(|it| it.operator == Operator::Cluster);
    let mut tried = BTreeSet::new();
    let mut firsts = places.iter().enumerate().filter(|(_, (agent, copies))| {
        let values = || clusters().map(|it| field_value(view, agent, &it.field));
        *copies > 0 && tried.insert(values().collect::<Vec<_>>())
    });
    firsts.find_map(|(first, _)| fill(view, demand.clone(), places, first))
}

fn fill(
    view: View<'_>,
    mut demand: Demand,
    places: &[(&Agent, usize)],
    first: usize,
) -> Option<Vec<usize>> {
    let (count, mut chosen) = (demand.together(), Vec::new());
    let mut left: Vec<usize> = places.iter().map(|(_, copies)| *copies).collect();
    // GROUP_BY admits an agent again once the other values have caught up.
    loop {
        let before = chosen.len();
        for (position, (agent, _)) in places.iter().enumerate().skip(first) {
            while left[position] > 0
                && demand.spread.violated(view, &demand.needs.constraints, agent).is_none()
            {
                demand.place(view, agent.id, None);
                left[position] -= 1;
                chosen.push(position);
                if chosen.len() == count {
                    return Some(chosen);
                }
            }
        }
        if chosen.len() == before {
            return None;
        }
    }
}

/// Returns the number of instances that an empty agent has the capacity for, with its dynamic reservations or without.
pub(crate) fn copies_when_empty(view: View<'_>, needs: &Needs, agent: &Agent) -> usize {
    let source = Source::Common(view.wire);
    source.copies(needs, &agent.description.resources).max(source.copies(needs, &agent.total))
}

/// Returns whether the tasks that must start together would fit if all agents were empty, active and connected.
pub(crate) fn fits_when_empty(view: View<'_>, demand: &Demand) -> bool {
    let agents = view.cluster.agents.values().filter(|it| demand.concerns(it.id));
    let places: Vec<_> =
        agents.map(|it| (&**it, copies_when_empty(view, &demand.needs, it))).collect();
    assign(view, demand, &places).is_some()
}
