//! Estimates when a task became pending, which is not journaled: no earlier than the last time its
//! framework declined an offer that would have fit it.

use std::collections::BTreeMap;

use statemachine::resources::Quantities;
use statemachine::{FrameworkId, Role, Time};

/// A framework that accepts an offer older than this is assumed to have new demand.
const REACTION_MS: u64 = 1000;

/// Tracks the resources that frameworks are known not to have needed.
#[derive(Debug, Default)]
pub(super) struct DemandEstimator {
    clients: BTreeMap<(FrameworkId, Role), Demand>,
}

#[derive(Debug, Default)]
struct Demand {
    /// When the framework first requested offers.
    since: Time,
    /// The resources declined since then. No entry covers an earlier one.
    declined: Vec<DeclinedOffer>,
    /// The remainder of the last accepted offer, unless the framework has revived since.
    left: Option<Quantities>,
}

#[derive(Debug)]
struct DeclinedOffer {
    left: Quantities,
    /// The time of the decline, or of the first revive after it.
    at: Time,
    has_revived: bool,
}

impl Demand {
    fn decline(&mut self, left: Quantities, at: Time) {
        self.declined.retain(|earlier| !left.covers(&earlier.left));
        self.declined.push(DeclinedOffer { left, at, has_revived: false });
    }
}

impl DemandEstimator {
    fn of(&mut self, framework: FrameworkId, role: &Role) -> &mut Demand {
        self.clients.entry((framework, role.clone())).or_default()
    }

    /// Records that a framework requests offers for a role that it had suppressed or not subscribed to.
    pub(super) fn begin(&mut self, framework: FrameworkId, role: &Role, at: Time) {
        *self.of(framework, role) = Demand { since: at, ..Demand::default() };
    }

    /// Records a repeated revive. Tasks already pending count from the first one.
    pub(super) fn repeat(&mut self, framework: FrameworkId, role: &Role, at: Time) {
        let demand = self.of(framework, role);
        if let Some(left) = demand.left.take() {
            demand.decline(left, at);
        }
        for declined in demand.declined.iter_mut().filter(|it| !it.has_revived) {
            (declined.at, declined.has_revived) = (at, true);
        }
    }

    /// Records declined resources.
    pub(super) fn decline(
        &mut self,
        framework: FrameworkId,
        role: &Role,
        at: Time,
        left: Quantities,
    ) {
        let demand = self.of(framework, role);
        demand.left = None;
        demand.decline(left, at);
    }

    /// Records the unfiltered remainder of an accepted offer. It counts as declined only if the framework revives
    /// before it launches again.
    pub(super) fn leave(&mut self, framework: FrameworkId, role: &Role, left: Quantities) {
        self.of(framework, role).left = Some(left);
    }

    /// Estimates when a task became pending, given that it is launched now on an offer made at `offered`.
    pub(super) fn since(
        &self,
        (framework, role): (FrameworkId, &Role),
        needs: &Quantities,
        offered: Time,
        now: Time,
    ) -> Time {
        let demand = self.clients.get(&(framework, role.clone()));
        let Some(demand) = demand.filter(|_| now.since_ms(offered) <= REACTION_MS) else {
            return now;
        };
        let declined = demand.declined.iter().rev().find(|declined| declined.left.covers(needs));
        declined.map_or(demand.since, |declined| declined.at)
    }
}

#[cfg(test)]
mod tests {
    use statemachine::testing::resources;

    use super::*;

    fn check(needs: &str, offered: u64, expected: u64) {
        let (framework, role) = (FrameworkId(0), Role::from("a"));
        let quantities = |text: &str| Quantities::of(&resources(text));
        let mut estimator = DemandEstimator::default();
        estimator.begin(framework, &role, Time(1000));
        estimator.decline(framework, &role, Time(2000), quantities("cpus:4"));
        estimator.decline(framework, &role, Time(3000), quantities("cpus:1"));
        estimator.decline(framework, &role, Time(4000), quantities("cpus:2"));
        let since =
            estimator.since((framework, &role), &quantities(needs), Time(offered), Time(9000));
        assert_eq!(since, Time(expected), "{needs}");
    }

    #[test]
    fn task_was_not_pending_when_a_fitting_offer_was_declined() {
        check("cpus:1", 9000, 4000);
        check("cpus:3", 9000, 2000);
        check("cpus:5", 9000, 1000);
        check("cpus:5", 7000, 9000);
    }

    #[test]
    fn repeated_revives_count_from_the_first() {
        let (framework, role) = (FrameworkId(0), Role::from("a"));
        let quantities = |text: &str| Quantities::of(&resources(text));
        let check = |estimator: &DemandEstimator, needs: &str, expected: u64| {
            let now = Time(9000);
            let since = estimator.since((framework, &role), &quantities(needs), now, now);
            assert_eq!(since, Time(expected), "{needs}");
        };
        let mut estimator = DemandEstimator::default();
        estimator.begin(framework, &role, Time(1000));
        estimator.decline(framework, &role, Time(1500), quantities("cpus:4"));
        for at in [2000, 3000] {
            estimator.repeat(framework, &role, Time(at));
            estimator.decline(framework, &role, Time(at), quantities("cpus:1"));
        }
        check(&estimator, "cpus:2", 2000);
        estimator.leave(framework, &role, quantities("cpus:2"));
        check(&estimator, "cpus:2", 2000);
        for at in [4000, 5000] {
            estimator.repeat(framework, &role, Time(at));
        }
        check(&estimator, "cpus:2", 4000);
        check(&estimator, "cpus:3", 2000);
        // A framework that uses up every offer may have more demand.
        estimator.leave(framework, &role, quantities("cpus:3"));
        estimator.leave(framework, &role, quantities("mem:64"));
        estimator.repeat(framework, &role, Time(6000));
        check(&estimator, "cpus:2", 4000);
    }
}
