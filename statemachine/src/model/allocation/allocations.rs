//! Allocated resources per framework and role, with a precomputed sum per role.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::rotation::ClientKey;
use crate::model::quota;
use crate::types::alter::alter;
use crate::types::changes::changes;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::{Quantities, Resource, Resources};

/// The allocation of one framework in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Resources used by its tasks and executors, or offered to it.
    #[serde(rename = "q")]
    pub quantities: Quantities,
    /// The part that does not count against the role's quota: revocable resources, and reservations, which count
    /// against the role that they are reserved for.
    #[serde(rename = "u", default, skip_serializing_if = "Quantities::is_empty")]
    pub uncounted: Quantities,
    /// The number of offers received that had unreserved resources. Among equal shares, the framework with fewer comes
    /// first.
    #[serde(rename = "n")]
    pub offers: u64,
    /// The number of offers received that had only reserved resources, indexed by the depth of the reservation role,
    /// top level first. They break ties only below that role: no other role could have received them, so counting them
    /// higher up would permanently disadvantage a role with reservations in an idle cluster.
    #[serde(rename = "r", default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<u64>,
}

impl Holding {
    /// Counts one more offer.
    pub(crate) fn count(&mut self, resources: &Resources) {
        let depths = resources.iter().map(|it| it.role().map_or(0, Role::depth));
        let Some(level) = depths.min().and_then(|depth| depth.checked_sub(1)) else {
            self.offers += 1;
            return;
        };
        if self.reserved.len() <= level {
            self.reserved.resize(level + 1, 0);
        }
        if let Some(count) = self.reserved.get_mut(level) {
            *count += 1;
        }
    }

    /// Returns the offer count that breaks ties below a role at this depth; depth 0 compares top-level roles.
    pub(crate) fn offers_below(&self, depth: usize) -> u64 {
        self.offers + self.reserved.iter().take(depth).sum::<u64>()
    }

    /// Adds a resource to the allocation.
    pub(crate) fn add(&mut self, resource: &Resource) {
        self.quantities.add(resource);
        if !quota::counts(resource) {
            self.uncounted.add(resource);
        }
    }

    /// Removes a resource from the allocation.
    pub(crate) fn remove(&mut self, resource: &Resource) {
        self.quantities.remove(resource);
        if !quota::counts(resource) {
            self.uncounted.remove(resource);
        }
    }

    /// Adds another allocation in the same role.
    fn join(&mut self, other: &Self) {
        self.quantities.add_all(&other.quantities);
        self.uncounted.add_all(&other.uncounted);
        self.offers += other.offers;
        if self.reserved.len() < other.reserved.len() {
            self.reserved.resize(other.reserved.len(), 0);
        }
        self.reserved.iter_mut().zip(&other.reserved).for_each(|(sum, more)| *sum += more);
    }

    /// Subtracts an allocation that was added before.
    fn part(&mut self, other: &Self) {
        self.quantities.remove_all(&other.quantities);
        self.uncounted.remove_all(&other.uncounted);
        self.offers -= other.offers;
        self.reserved.iter_mut().zip(&other.reserved).for_each(|(sum, less)| *sum -= less);
        while self.reserved.last() == Some(&0) {
            self.reserved.pop();
        }
    }

    /// Returns the part that counts against the role's quota.
    pub(crate) fn counted(&self) -> Quantities {
        let mut counted = self.quantities.clone();
        counted.remove_all(&self.uncounted);
        counted
    }
}

/// All allocations. Snapshots store only each framework's part, and the sums are recomputed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "OrdMap<ClientKey, Holding>", into = "OrdMap<ClientKey, Holding>")]
pub struct Held(OrdMap<Role, RoleAllocations>);

/// The allocations in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RoleAllocations {
    /// The allocation of each framework.
    parts: OrdMap<FrameworkId, Holding>,
    /// The sum of `parts`.
    sum: Holding,
}

impl From<OrdMap<ClientKey, Holding>> for Held {
    fn from(clients: OrdMap<ClientKey, Holding>) -> Self {
        let mut held = Self::default();
        for ((framework, role), holding) in clients {
            let allocations = held.0.entry(role).or_default();
            allocations.sum.join(&holding);
            allocations.parts.insert(framework, holding);
        }
        held
    }
}

impl From<Held> for OrdMap<ClientKey, Holding> {
    fn from(held: Held) -> Self {
        held.iter().map(|((id, role), holding)| ((id, role.clone()), holding.clone())).collect()
    }
}

impl Held {
    /// Returns a framework's allocation in a role.
    pub fn of(&self, client: &ClientKey) -> Option<&Holding> {
        self.0.get(&client.1)?.parts.get(&client.0)
    }

    /// Returns each framework's allocation in one role, in id order.
    pub(crate) fn in_role(&self, role: &Role) -> impl Iterator<Item = (FrameworkId, &Holding)> {
        let parts = self.0.get(role).into_iter().flat_map(|allocations| &allocations.parts);
        parts.map(|(id, holding)| (*id, holding))
    }

    /// Returns every framework's allocation in every role, ordered by role.
    pub fn iter(&self) -> impl Iterator<Item = ((FrameworkId, &Role), &Holding)> {
        self.0.keys().flat_map(|role| self.in_role(role).map(move |(id, it)| ((id, role), it)))
    }

    /// Returns each role's total allocation, excluding its descendants.
    pub fn by_role(&self) -> impl Iterator<Item = (&Role, &Holding)> {
        self.0.iter().map(|(role, allocations)| (role, &allocations.sum))
    }

    /// Applies a change to a framework's allocation and to its role's sum.
    pub(crate) fn change(&mut self, client: &ClientKey, change: impl Fn(&mut Holding)) {
        alter(&mut self.0, &client.1, |allocations| {
            alter(&mut allocations.parts, &client.0, &change);
            change(&mut allocations.sum);
        });
    }

    /// Removes those allocations of a framework that match the predicate.
    pub(crate) fn prune(
        &mut self,
        framework: FrameworkId,
        should_remove: impl Fn(&Role, &Holding) -> bool,
    ) {
        let own = self.iter_of(framework).filter(|(role, holding)| should_remove(role, holding));
        let removed: Vec<Role> = own.map(|(role, _)| role.clone()).collect();
        for role in removed {
            let Some(allocations) = self.0.get_mut(&role) else { continue };
            let Some(holding) = allocations.parts.remove(&framework) else { continue };
            allocations.sum.part(&holding);
            if allocations.parts.is_empty() {
                self.0.remove(&role);
            }
        }
    }

    fn iter_of(&self, framework: FrameworkId) -> impl Iterator<Item = (&Role, &Holding)> {
        self.0.iter().filter_map(move |(role, it)| Some((role, it.parts.get(&framework)?)))
    }

    /// Returns the clients whose allocated quantities differ between the two.
    pub(crate) fn differing(&self, other: &Self) -> Vec<ClientKey> {
        let mut found = Vec::new();
        for it in changes(&self.0, &other.0) {
            let [ours, theirs] = [it.before, it.after].map(parts);
            let differing = changes(&ours, &theirs).filter(|part| {
                let sums = |it: &Holding| [it.quantities.clone(), it.uncounted.clone()];
                let [ours, theirs] = [part.before, part.after].map(|it| it.map_or_default(sums));
                ours != theirs
            });
            found.extend(differing.map(|part| (*part.key, it.key.clone())));
        }
        found
    }

    /// Returns whether each sum matches its parts, assuming that it did in `before`.
    pub(crate) fn is_summed_up(&self, before: &Self) -> bool {
        changes(&before.0, &self.0).all(|it| {
            let [old, new] = [it.before, it.after].map(parts);
            let mut sum = it.before.map_or_default(|allocations| allocations.sum.clone());
            let changed: Vec<_> = changes(&old, &new).collect();
            changed.iter().filter_map(|part| part.before).for_each(|part| sum.part(part));
            changed.iter().filter_map(|part| part.after).for_each(|part| sum.join(part));
            sum == it.after.map_or_default(|allocations| allocations.sum.clone())
        })
    }
}

fn parts(allocations: Option<&RoleAllocations>) -> OrdMap<FrameworkId, Holding> {
    allocations.map_or_default(|allocations| allocations.parts.clone())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::resources;

    const ROLES: [&str; 3] = ["a", "a/b", "c"];

    const OFFERS: [&str; 5] =
        ["cpus:2;mem:64", "cpus(a):1", "cpus(a/b):1;x:3", "cpus:1;disk(a):5", "ports:[1-2]"];

    fn client(framework: u32, role: usize) -> ClientKey {
        (FrameworkId(framework), ROLES[role].into())
    }

    proptest! {
        /// After any sequence of changes, the sums equal those rebuilt from a snapshot.
        #[test]
        fn incremental_sums_equal_recomputed_sums(
            steps in prop::collection::vec((0u32..3, 0usize..3, 0usize..5, 0u8..4), 0..40),
        ) {
            let mut held = Held::default();
            for (framework, role, offer, act) in steps {
                let before = held.clone();
                let offer = resources(OFFERS[offer]);
                let change = |by: fn(&mut Holding, &Resource)| {
                    let offer = offer.clone();
                    move |it: &mut Holding| offer.iter().for_each(|resource| by(it, resource))
                };
                let client = client(framework, role);
                match act {
                    0 => held.change(&client, change(Holding::add)),
                    1 => held.change(&client, change(Holding::remove)),
                    2 => held.change(&client, |it| it.count(&offer)),
                    _ => held.prune(client.0, |role, _| *role == client.1),
                }
                prop_assert!(held.is_summed_up(&before), "{held:?}");
                let rebuilt = Held::from(OrdMap::from(held.clone()));
                prop_assert_eq!(&held, &rebuilt);
            }
        }
    }

    #[test]
    fn roles_without_allocations_are_removed() {
        let mut held = Held::default();
        held.change(&client(0, 0), |it| it.offers += 1);
        held.change(&client(1, 0), |it| it.offers += 2);
        held.prune(FrameworkId(0), |_, _| true);
        let offers = |held: &Held| held.by_role().map(|it| it.1.offers).collect::<Vec<_>>();
        assert_eq!(offers(&held), [2]);
        held.prune(FrameworkId(1), |_, _| true);
        assert_eq!(held, Held::default());
    }
}
