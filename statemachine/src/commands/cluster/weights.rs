//! `UPDATE_WEIGHTS`: sets the roles' weights for fair sharing.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::cluster::WeightsUpdated;
use crate::events::offer::OffersRescinded;
use crate::model::state::State;
use crate::types::id::Role;
use crate::types::rejection::Rejection;

/// `UPDATE_WEIGHTS`, after syntactic validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Weigh {
    /// Roles and their weights in thousandths, each above 0.
    pub weights: Vec<(Role, u64)>,
}

impl Decide for Weigh {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let changed: Vec<_> = self
            .weights
            .iter()
            .filter(|(role, weight)| state.weights.get(role) != Some(weight))
            .cloned()
            .collect();
        if changed.is_empty() {
            return Ok(Reply::Done);
        }
        // As in Mesos, all offers are rescinded if a changed role is active.
        let counts = changed.iter().any(|(role, _)| is_active(state, role));
        let offers: Vec<_> = state.offers.keys().copied().filter(|_| counts).collect();
        draft.record(WeightsUpdated { weights: changed });
        if !offers.is_empty() {
            draft.record(OffersRescinded { offers });
        }
        Ok(Reply::Done)
    }
}

/// Returns whether a framework is subscribed to this role or a descendant.
fn is_active(state: &State, role: &Role) -> bool {
    let mut roles = state.frameworks.values().flat_map(|it| it.description.roles.iter());
    roles.any(|it| it.is_within(role))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    fn weigh(world: &mut World, role: &str, weight: u64) {
        world.must(Weigh { weights: vec![(role.into(), weight)] });
    }

    #[test]
    fn offers_are_rescinded_if_an_active_roles_weight_changes() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a/b"]);
        world.allocate();
        weigh(&mut world, "elsewhere", 2000);
        assert_eq!(world.offers(framework).len(), 1);
        weigh(&mut world, "a", 2000);
        assert_eq!(world.offers(framework).len(), 0);
        world.allocate();
        weigh(&mut world, "a", 2000);
        assert_eq!(world.offers(framework).len(), 1, "nothing has changed");
    }

    #[test]
    fn the_heavier_role_gets_more() {
        let mut world = World::new();
        for _ in 0..9 {
            world.agent("cpus:1;mem:1024");
        }
        let (heavy, light) = (world.framework(&["heavy"]), world.framework(&["light"]));
        weigh(&mut world, "heavy", 2000);
        world.allocate();
        assert_eq!((world.offers(heavy).len(), world.offers(light).len()), (6, 3));
        world.lead(2);
        assert_eq!(world.state.weights.get(&Role::from("heavy")), Some(&2000));
    }
}
