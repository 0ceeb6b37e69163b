//! Allocated resources per framework and role, with a precomputed sum per role.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::turns::ClientKey;
use crate::alter::alter;
use crate::changes::changes;
use crate::id::{FrameworkId, Role};
use crate::quota;
use crate::resources::{Quantities, Resource, Resources};

/// What one framework holds in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Used by its tasks and executors, or offered to it.
    #[serde(rename = "q")]
    pub quantities: Quantities,
    /// What of it does not count against the role's quota: reservations, which count for whom they are
    /// made, and what is revocable.
    #[serde(rename = "u", default, skip_serializing_if = "Quantities::is_empty")]
    pub uncounted: Quantities,
    /// How many offers with something unreserved it has had: of equal shares, the one with fewer comes
    /// first (semantics 173).
    #[serde(rename = "n")]
    pub offers: u64,
    /// How many offers of nothing but reservations, by how deep the role lies that they were reserved
    /// for, top level first. They count among those below that role only: nobody else could have had
    /// them, and who has reservations would fall behind for good where nobody holds anything.
    #[serde(rename = "r", default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<u64>,
}

impl Holding {
    /// Counts one more offer.
    pub(super) fn count(&mut self, resources: &Resources) {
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

    /// How many offers count among those who stand below a role at this depth; 0 for all roles.
    pub(super) fn offers_below(&self, depth: usize) -> u64 {
        self.offers + self.reserved.iter().take(depth).sum::<u64>()
    }

    /// More is held.
    pub(super) fn add(&mut self, resource: &Resource) {
        self.quantities.add(resource);
        if !quota::counts(resource) {
            self.uncounted.add(resource);
        }
    }

    /// Less is held.
    pub(super) fn remove(&mut self, resource: &Resource) {
        self.quantities.remove(resource);
        if !quota::counts(resource) {
            self.uncounted.remove(resource);
        }
    }

    /// Adds what somebody else in the same role holds.
    fn join(&mut self, other: &Self) {
        self.quantities.add_all(&other.quantities);
        self.uncounted.add_all(&other.uncounted);
        self.offers += other.offers;
        if self.reserved.len() < other.reserved.len() {
            self.reserved.resize(other.reserved.len(), 0);
        }
        self.reserved.iter_mut().zip(&other.reserved).for_each(|(sum, more)| *sum += more);
    }

    /// Takes out what was added.
    fn part(&mut self, other: &Self) {
        self.quantities.remove_all(&other.quantities);
        self.uncounted.remove_all(&other.uncounted);
        self.offers -= other.offers;
        self.reserved.iter_mut().zip(&other.reserved).for_each(|(sum, less)| *sum -= less);
        while self.reserved.last() == Some(&0) {
            self.reserved.pop();
        }
    }
}

/// See the module. Snapshots keep what each framework holds alone; the sums follow from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "OrdMap<ClientKey, Holding>", into = "OrdMap<ClientKey, Holding>")]
pub struct Held(OrdMap<Role, Shared>);

/// What is held in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Shared {
    /// By each framework.
    parts: OrdMap<FrameworkId, Holding>,
    /// By all of them together.
    sum: Holding,
}

impl From<OrdMap<ClientKey, Holding>> for Held {
    fn from(clients: OrdMap<ClientKey, Holding>) -> Self {
        let mut held = Self::default();
        for ((framework, role), holding) in clients {
            let shared = held.0.entry(role).or_default();
            shared.sum.join(&holding);
            shared.parts.insert(framework, holding);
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
    /// What a framework holds in a role.
    pub fn of(&self, client: &ClientKey) -> Option<&Holding> {
        self.0.get(&client.1)?.parts.get(&client.0)
    }

    /// What each framework holds in one role, in the order of their ids.
    pub(super) fn in_role(&self, role: &Role) -> impl Iterator<Item = (FrameworkId, &Holding)> {
        let parts = self.0.get(role).into_iter().flat_map(|shared| &shared.parts);
        parts.map(|(id, holding)| (*id, holding))
    }

    /// What each framework holds in each role, by role.
    pub fn iter(&self) -> impl Iterator<Item = ((FrameworkId, &Role), &Holding)> {
        self.0.keys().flat_map(|role| self.in_role(role).map(move |(id, it)| ((id, role), it)))
    }

    /// What is held in each role, without those below it.
    pub fn by_role(&self) -> impl Iterator<Item = (&Role, &Holding)> {
        self.0.iter().map(|(role, shared)| (role, &shared.sum))
    }

    /// Changes what a framework holds in a role, and what its role does.
    pub(super) fn change(&mut self, client: &ClientKey, change: impl Fn(&mut Holding)) {
        alter(&mut self.0, &client.1, |shared| {
            alter(&mut shared.parts, &client.0, &change);
            change(&mut shared.sum);
        });
    }

    /// Forgets a framework in those of its roles of which this holds.
    pub(super) fn forget(
        &mut self,
        framework: FrameworkId,
        is_over: impl Fn(&Role, &Holding) -> bool,
    ) {
        let own = self.iter_of(framework).filter(|(role, holding)| is_over(role, holding));
        let over: Vec<Role> = own.map(|(role, _)| role.clone()).collect();
        for role in over {
            let Some(shared) = self.0.get_mut(&role) else { continue };
            let Some(holding) = shared.parts.remove(&framework) else { continue };
            shared.sum.part(&holding);
            if shared.parts.is_empty() {
                self.0.remove(&role);
            }
        }
    }

    fn iter_of(&self, framework: FrameworkId) -> impl Iterator<Item = (&Role, &Holding)> {
        self.0.iter().filter_map(move |(role, it)| Some((role, it.parts.get(&framework)?)))
    }

    /// Who does not hold the same quantities in both.
    pub(crate) fn differing(&self, other: &Self) -> Vec<ClientKey> {
        let mut found = Vec::new();
        for it in changes(&self.0, &other.0) {
            let [here, there] = [it.before, it.after].map(parts);
            let differing = changes(&here, &there).filter(|part| {
                let sums = |it: &Holding| [it.quantities.clone(), it.uncounted.clone()];
                let [here, there] =
                    [part.before, part.after].map(|it| it.map(sums).unwrap_or_default());
                here != there
            });
            found.extend(differing.map(|part| (*part.key, it.key.clone())));
        }
        found
    }

    /// Whether the sums are those of the parts, if they were before.
    pub(crate) fn is_summed_up(&self, before: &Self) -> bool {
        changes(&before.0, &self.0).all(|it| {
            let [old, new] = [it.before, it.after].map(parts);
            let mut sum = it.before.map(|shared| shared.sum.clone()).unwrap_or_default();
            let changed: Vec<_> = changes(&old, &new).collect();
            changed.iter().filter_map(|part| part.before).for_each(|part| sum.part(part));
            changed.iter().filter_map(|part| part.after).for_each(|part| sum.join(part));
            sum == it.after.map(|shared| shared.sum.clone()).unwrap_or_default()
        })
    }
}

fn parts(shared: Option<&Shared>) -> OrdMap<FrameworkId, Holding> {
    shared.map(|shared| shared.parts.clone()).unwrap_or_default()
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
        /// However it came about, what is kept is what a snapshot makes of it.
        #[test]
        fn sums_are_those_that_are_made_anew(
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
                    _ => held.forget(client.0, |role, _| *role == client.1),
                }
                prop_assert!(held.is_summed_up(&before), "{held:?}");
                let anew = Held::from(OrdMap::from(held.clone()));
                prop_assert_eq!(&held, &anew);
            }
        }
    }

    #[test]
    fn roles_in_which_nobody_holds_anything_are_forgotten() {
        let mut held = Held::default();
        held.change(&client(0, 0), |it| it.offers += 1);
        held.change(&client(1, 0), |it| it.offers += 2);
        held.forget(FrameworkId(0), |_, _| true);
        let offers = |held: &Held| held.by_role().map(|it| it.1.offers).collect::<Vec<_>>();
        assert_eq!(offers(&held), [2]);
        held.forget(FrameworkId(1), |_, _| true);
        assert_eq!(held, Held::default());
    }
}
