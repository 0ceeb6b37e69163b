//! Allocator state kept between cycles. The ledger updates its sums incrementally, so a cycle does not scan the
//! cluster.

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::allocations::{Held, Holding};
use super::filters::Filters;
use super::hoarding::Hoarding;
use super::roster::Roster;
use super::rotation::{ClientKey, Turns};
use crate::types::alter::alter;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::{Name, Quantities, Resource, Resources};

/// The allocator's sums, offer filters and indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocatorState {
    /// The allocation of each framework in each role.
    #[serde(rename = "h")]
    pub held: Held,
    /// The number of copies of each shared resource per framework and role. A shared resource counts once in a share.
    #[serde(rename = "s")]
    pub copies: OrdMap<(FrameworkId, Role, AgentId, Resource), u32>,
    /// The resources reserved for each role, used or not, on agents that are not unreachable.
    #[serde(rename = "r", default, skip_serializing_if = "OrdMap::is_empty")]
    pub reserved: OrdMap<Role, Quantities>,
    /// The total resources of agents that are not unreachable.
    #[serde(rename = "t")]
    pub total: Quantities,
    /// The free resources of each such agent that has any. Shared resources are always available and are not included.
    #[serde(rename = "e")]
    pub free: OrdMap<AgentId, Quantities>,
    /// The offer filters.
    #[serde(rename = "f")]
    pub filters: Filters,
    /// The offer rotations: frameworks that were offered an agent's free resources and used none.
    #[serde(rename = "w", default, skip_serializing_if = "Turns::is_empty")]
    pub turns: Turns,
    /// How long the frameworks of namespaces keep their offers.
    #[serde(rename = "ho", default, skip_serializing_if = "Hoarding::is_empty")]
    pub hoarding: Hoarding,
    /// Agents with reserved, revocable or shared resources, or with GPUs. Derived, and not stored in snapshots.
    #[serde(skip)]
    pub special: OrdSet<AgentId>,
    /// The frameworks that accept offers. Derived, and not stored in snapshots.
    #[serde(skip)]
    pub roster: Roster,
}

impl AllocatorState {
    /// Adds an offer to a client's allocation and offer count.
    pub(crate) fn offer(&mut self, client: &ClientKey, agent: AgentId, resources: &Resources) {
        let first = self.first_copies(client, agent, resources);
        self.held.change(client, |holding| {
            first.iter().for_each(|resource| holding.add(resource));
            holding.count(resources);
        });
    }

    /// Adds resources to a client's allocation.
    pub(crate) fn charge(&mut self, client: &ClientKey, agent: AgentId, resources: &Resources) {
        let first = self.first_copies(client, agent, resources);
        self.held.change(client, |holding| first.iter().for_each(|it| holding.add(it)));
    }

    /// Increments the copy counts of shared resources, and returns the resources that newly count toward the share.
    fn first_copies(
        &mut self,
        client: &ClientKey,
        agent: AgentId,
        resources: &Resources,
    ) -> Resources {
        if !resources.iter().any(|resource| resource.shared) {
            return resources.clone();
        }
        let mut first = Vec::new();
        for resource in resources {
            if resource.shared {
                let key = (client.0, client.1.clone(), agent, resource.clone());
                let copies = self.copies.entry(key).or_insert(0);
                *copies += 1;
                if *copies > 1 {
                    continue;
                }
            }
            first.push(resource.clone());
        }
        first.into()
    }

    /// Removes resources from a client's allocation.
    pub(crate) fn refund(&mut self, client: &ClientKey, agent: AgentId, resources: &Resources) {
        if self.held.of(client).is_none() {
            return;
        }
        let last = self.last_copies(client, agent, resources);
        self.held.change(client, |holding| last.iter().for_each(|it| holding.remove(it)));
    }

    /// Decrements the copy counts of shared resources, and returns the resources that no longer count toward the share.
    fn last_copies(
        &mut self,
        client: &ClientKey,
        agent: AgentId,
        resources: &Resources,
    ) -> Resources {
        if !resources.iter().any(|resource| resource.shared) {
            return resources.clone();
        }
        let mut last = Vec::new();
        for resource in resources {
            if resource.shared {
                let key = (client.0, client.1.clone(), agent, resource.clone());
                if let Some(copies) = self.copies.get_mut(&key)
                    && *copies > 1
                {
                    *copies -= 1;
                    continue;
                }
                self.copies.remove(&key);
            }
            last.push(resource.clone());
        }
        last.into()
    }

    /// Drops a framework's offer counts in roles that it has left and in which it has no allocation.
    pub(crate) fn retain_roles(&mut self, framework: FrameworkId, roles: &[Role]) {
        let is_obsolete =
            |role: &Role, held: &Holding| !roles.contains(role) && held.quantities.is_empty();
        self.held.prune(framework, is_obsolete);
    }

    /// Adds an agent's resources to the cluster totals.
    pub(crate) fn include(&mut self, agent: AgentId, total: &Resources) {
        self.mark(agent, total);
        self.total.add_all(&Quantities::of(total));
        for resource in total.iter().filter(|resource| resource.value.thousandths() != 0) {
            if let Some(role) = resource.role() {
                self.reserved.entry(role.clone()).or_default().add(resource);
            }
        }
    }

    /// Removes an agent's resources from the cluster totals.
    pub(crate) fn exclude(&mut self, agent: AgentId, total: &Resources) {
        self.special.remove(&agent);
        self.total.remove_all(&Quantities::of(total));
        for resource in total {
            let Some(role) = resource.role() else { continue };
            let Some(reserved) = self.reserved.get_mut(role) else { continue };
            reserved.remove(resource);
            if reserved.is_empty() {
                self.reserved.remove(role);
            }
        }
    }

    /// Indexes an agent if it has special resources.
    pub(crate) fn mark(&mut self, agent: AgentId, total: &Resources) {
        if total.iter().any(is_special) {
            self.special.insert(agent);
        }
    }

    /// Decreases an agent's free resources.
    pub(crate) fn shrink(&mut self, agent: AgentId, resources: &Resources) {
        self.change_free(agent, |free| exclusive(resources).for_each(|it| free.remove(it)));
    }

    /// Increases an agent's free resources.
    pub(crate) fn grow(&mut self, agent: AgentId, resources: &Resources) {
        self.change_free(agent, |free| exclusive(resources).for_each(|it| free.add(it)));
    }

    fn change_free(&mut self, agent: AgentId, change: impl FnOnce(&mut Quantities)) {
        let is_empty = alter(&mut self.free, &agent, |free| {
            change(free);
            free.is_empty()
        });
        if is_empty {
            self.free.remove(&agent);
        }
    }

    /// Replaces an agent's free resources with a recomputed sum.
    pub(crate) fn set_free(&mut self, agent: AgentId, free: Quantities) {
        if free.is_empty() {
            self.free.remove(&agent);
        } else {
            self.free.insert(agent, free);
        }
    }
}

/// Returns whether only some frameworks can be offered the resource.
fn is_special(resource: &Resource) -> bool {
    let is_common = !resource.revocable && !resource.shared && resource.name != Name::Gpus;
    !is_common || !resource.reservations.is_empty()
}

/// Returns the non-shared resources.
pub(crate) fn exclusive(resources: &Resources) -> impl Iterator<Item = &Resource> {
    resources.iter().filter(|resource| !resource.shared)
}
