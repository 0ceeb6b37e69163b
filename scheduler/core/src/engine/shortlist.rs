//! Selects the agents with the best scores. A fit costs far more than a score, so only the best are tested for it.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use statemachine::agent::Agent;

use super::search::Gate;
use crate::placement::{Demand, SAMPLE, Score, groups_of};

/// The agents that one search has visited.
pub(super) struct Shortlist<'a> {
    gate: Gate<'a>,
    demand: &'a Demand,
    /// The number of suitable agents to find in each group of the demand's preferences.
    length: usize,
    /// The untested agents without a drawback, and the others.
    sample: Vec<(Score, &'a Agent)>,
    reserve: Vec<(Score, &'a Agent)>,
    /// The suitable agents, with the number of instances that fit.
    found: Vec<(Score, &'a Agent, usize)>,
    per_group: BTreeMap<Vec<Option<String>>, usize>,
}

impl<'a> Shortlist<'a> {
    pub(super) fn new(gate: Gate<'a>, demand: &'a Demand, length: usize) -> Self {
        // The first agents may not satisfy the constraints of a gang together.
        let length = if demand.is_gang && !demand.needs.constraints.is_empty() {
            usize::MAX
        } else {
            length
        };
        Self {
            gate,
            demand,
            length,
            sample: Vec::new(),
            reserve: Vec::new(),
            found: Vec::new(),
            per_group: BTreeMap::new(),
        }
    }

    /// Adds an agent, and breaks once enough good ones are known. Any further agent may be in another group.
    pub(super) fn add(&mut self, score: Score, agent: &'a Agent) -> ControlFlow<()> {
        let is_good = score.crowding.groups.is_empty() && score.has_no_drawback(self.demand);
        if is_good { &mut self.sample } else { &mut self.reserve }.push((score, agent));
        if self.sample.len() >= self.length.saturating_add(SAMPLE) {
            self.test_sample();
        }
        if self.found.len() >= self.length {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Returns the suitable agents, best first, with the number of instances that fit on each.
    pub(super) fn finish(mut self) -> Vec<(&'a Agent, usize)> {
        if self.found.len() < self.length {
            self.sample.append(&mut self.reserve);
            self.test_sample();
        }
        self.found.sort_by(|first, second| first.0.cmp(&second.0));
        self.found.into_iter().map(|(_, agent, copies)| (agent, copies)).collect()
    }

    fn test_sample(&mut self) {
        self.sample.sort_by(|first, second| first.0.cmp(&second.0));
        for (score, agent) in self.sample.drain(..) {
            if score.crowding.groups.is_empty() && self.found.len() >= self.length {
                break;
            }
            let count = self
                .per_group
                .entry(groups_of(self.gate.view, &self.demand.needs, agent))
                .or_default();
            if *count < self.length
                && let copies @ 1.. = self.gate.copies(self.demand, agent)
            {
                *count += 1;
                self.found.push((score, agent, copies));
            }
        }
    }
}
