//! The dominant shares that the UI, the CLI and the metrics report.
//!
//! They divide the non-revocable resources in use by the non-revocable capacity. The allocator's own order also counts
//! offers and revocable resources, as in Mesos, and so changes with every offer and every estimate.

use std::collections::BTreeMap;

use super::State;
use crate::model::agent::Agent;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::{Name, Quantities, Resources};

/// The non-revocable resources that tasks and executors use, and the capacity that they are divided by.
#[derive(Clone, Debug)]
pub struct Shares {
    /// See [`State::capacity`].
    pub capacity: Quantities,
    /// The usage of all roles together.
    pub used: Quantities,
    /// The usage of each role that has an allocation, including its descendants.
    pub roles: BTreeMap<Role, Quantities>,
    /// The usage of each framework that has an allocation.
    pub frameworks: BTreeMap<FrameworkId, Quantities>,
}

impl State {
    /// Returns the non-revocable resources of the agents that are not unreachable.
    pub fn capacity(&self) -> Quantities {
        let mut capacity = self.book.total.clone();
        for agent in self.special_agents() {
            capacity.remove_all(&revocable(&agent.total));
        }
        capacity
    }

    /// Computes the usage of all roles and frameworks.
    pub fn shares(&self) -> Shares {
        let mut shares = Shares {
            capacity: self.capacity(),
            used: Quantities::default(),
            roles: BTreeMap::new(),
            frameworks: BTreeMap::new(),
        };
        for (role, holding) in self.book.held.by_role() {
            shares.used.add_all(&holding.quantities);
            for role in role.ancestors().chain([role.clone()]) {
                shares.roles.entry(role).or_default().add_all(&holding.quantities);
            }
        }
        for ((framework, _), holding) in self.book.held.iter() {
            shares.frameworks.entry(framework).or_default().add_all(&holding.quantities);
        }
        shares.subtract_offers(self);
        shares.subtract_revocable(self);
        shares
    }

    /// Iterates over the agents that count in the total and can have revocable resources.
    fn special_agents(&self) -> impl Iterator<Item = &Agent> {
        let agents = self.book.special.iter().filter_map(|id| self.agents.get(id));
        agents.map(|agent| &**agent).filter(|agent| agent.counts())
    }
}

impl Shares {
    /// Returns the dominant share of a role and its descendants, from 0 to 1.
    pub fn of_role(&self, role: &Role) -> f64 {
        self.roles.get(role).map_or(0.0, |used| used.share_of(&self.capacity))
    }

    /// Returns the dominant share of a framework, from 0 to 1.
    pub fn of_framework(&self, framework: FrameworkId) -> f64 {
        self.frameworks.get(&framework).map_or(0.0, |used| used.share_of(&self.capacity))
    }

    /// Ignores the resources that are excluded from fair sharing.
    #[must_use]
    pub fn excluding(mut self, names: &[Name]) -> Self {
        for name in names {
            self.capacity.clear(name);
        }
        self
    }

    fn subtract_offers(&mut self, state: &State) {
        let mut copies = BTreeMap::new();
        for offer in state.offers.values() {
            let mut offered = Quantities::of(offer.resources.iter().filter(|it| !it.shared));
            // A shared volume counts once, and is unused only if all its copies are in offers.
            for volume in offer.resources.iter().filter(|it| it.shared) {
                let key = (offer.framework, offer.role.clone(), offer.agent, volume.clone());
                let allocated = state.book.copies.get(&key).copied();
                let count = copies.entry(key).or_insert(0_u32);
                *count += 1;
                if allocated == Some(*count) {
                    offered.add(volume);
                }
            }
            self.subtract(state, offer.framework, &offer.role, &offered);
        }
    }

    fn subtract_revocable(&mut self, state: &State) {
        let is_lending = |agent: &&Agent| agent.used.iter().any(|it| it.revocable);
        let lenders: Vec<&Agent> = state.special_agents().filter(is_lending).collect();
        if lenders.is_empty() {
            return;
        }
        for agent in lenders {
            let tasks = agent.tasks.iter().filter_map(|key| state.tasks.get(key));
            for task in tasks.filter(|task| task.holds()) {
                self.subtract(state, task.key.framework, &task.role, &revocable(&task.resources));
            }
            for (framework, lingering) in &agent.lingering {
                for (role, held) in &lingering.holds {
                    self.subtract(state, *framework, role, &revocable(held));
                }
            }
        }
        for executor in state.executors.values().filter(|executor| executor.holds) {
            let borrowed = revocable(&executor.resources);
            self.subtract(state, executor.key.framework, &executor.role, &borrowed);
        }
    }

    fn subtract(&mut self, state: &State, framework: FrameworkId, role: &Role, part: &Quantities) {
        if part.is_empty() {
            return;
        }
        self.used.remove_all(part);
        if let Some(used) = self.frameworks.get_mut(&framework) {
            used.remove_all(part);
        }
        // View filtering relabels the resources of hidden roles as `*`, which does not hold them.
        if &**role == "*" && state.book.held.of(&(framework, role.clone())).is_none() {
            return;
        }
        for role in role.ancestors().chain([role.clone()]) {
            if let Some(used) = self.roles.get_mut(&role) {
                used.remove_all(part);
            }
        }
    }
}

fn revocable(resources: &Resources) -> Quantities {
    Quantities::of(resources.iter().filter(|resource| resource.revocable))
}
