//! Estimates when a task became pending, which is not journaled: no earlier than the last time its
//! framework declined an offer that would have fit it.

use std::collections::BTreeMap;

use statemachine::resources::Quantities;
use statemachine::{FrameworkId, Role, Time};

/// Whoever takes an offer that it has had for longer than this wants something new.
const REACTION_MS: u64 = 1000;

/// What frameworks are known not to have wanted.
#[derive(Debug, Default)]
pub(super) struct DemandEstimator {
    clients: BTreeMap<(FrameworkId, Role), Demand>,
}

#[derive(Debug, Default)]
struct Demand {
    /// When it first asked for offers.
    since: Time,
    /// What it could have used since; each later one is smaller than those before it somewhere.
    passed: Vec<DeclinedOffer>,
    /// What it left of the offer that it launched something on last, unless it has asked for offers since.
    left: Option<Quantities>,
}

#[derive(Debug)]
struct DeclinedOffer {
    left: Quantities,
    /// When it did not use that; or, once it has asked for offers again, when it first did.
    at: Time,
    has_asked: bool,
}

impl Demand {
    fn pass(&mut self, left: Quantities, at: Time) {
        self.passed.retain(|earlier| !left.covers(&earlier.left));
        self.passed.push(DeclinedOffer { left, at, has_asked: false });
    }
}

impl DemandEstimator {
    fn of(&mut self, framework: FrameworkId, role: &Role) -> &mut Demand {
        self.clients.entry((framework, role.clone())).or_default()
    }

    /// A framework asks for offers for a role, for which it wanted none before.
    pub(super) fn begin(&mut self, framework: FrameworkId, role: &Role, at: Time) {
        *self.of(framework, role) = Demand { since: at, ..Demand::default() };
    }

    /// It asks again. What it waits for already it has wanted since it first asked.
    pub(super) fn repeat(&mut self, framework: FrameworkId, role: &Role, at: Time) {
        let wish = self.of(framework, role);
        if let Some(left) = wish.left.take() {
            wish.pass(left, at);
        }
        for passed in wish.passed.iter_mut().filter(|it| !it.has_asked) {
            (passed.at, passed.has_asked) = (at, true);
        }
    }

    /// It did not take this.
    pub(super) fn pass(&mut self, framework: FrameworkId, role: &Role, at: Time, left: Quantities) {
        let wish = self.of(framework, role);
        wish.left = None;
        wish.pass(left, at);
    }

    /// It launched something on an offer and did not refuse the rest. Only if it asks again before it launches more
    /// did it not want that.
    pub(super) fn leave(&mut self, framework: FrameworkId, role: &Role, left: Quantities) {
        self.of(framework, role).left = Some(left);
    }

    /// Since when it may have wanted what it takes now, of an offer that it was made at `offered`.
    pub(super) fn since(
        &self,
        (framework, role): (FrameworkId, &Role),
        needs: &Quantities,
        offered: Time,
        now: Time,
    ) -> Time {
        let wish = self.clients.get(&(framework, role.clone()));
        let Some(wish) = wish.filter(|_| now.since_ms(offered) <= REACTION_MS) else { return now };
        let passed = wish.passed.iter().rev().find(|passed| passed.left.covers(needs));
        passed.map_or(wish.since, |passed| passed.at)
    }
}

#[cfg(test)]
mod tests {
    use statemachine::testing::resources;

    use super::*;

    fn check(needs: &str, offered: u64, expected: u64) {
        let (framework, role) = (FrameworkId(0), Role::from("a"));
        let quantities = |text: &str| Quantities::of(&resources(text));
        let mut wishes = DemandEstimator::default();
        wishes.begin(framework, &role, Time(1000));
        wishes.pass(framework, &role, Time(2000), quantities("cpus:4"));
        wishes.pass(framework, &role, Time(3000), quantities("cpus:1"));
        wishes.pass(framework, &role, Time(4000), quantities("cpus:2"));
        let since = wishes.since((framework, &role), &quantities(needs), Time(offered), Time(9000));
        assert_eq!(since, Time(expected), "{needs}");
    }

    #[test]
    fn whoever_passes_over_an_offer_does_not_want_what_fits_in_it() {
        check("cpus:1", 9000, 4000);
        check("cpus:3", 9000, 2000);
        check("cpus:5", 9000, 1000);
        check("cpus:5", 7000, 9000);
    }

    #[test]
    fn whoever_asks_again_while_it_waits_has_waited_since_it_first_asked() {
        let (framework, role) = (FrameworkId(0), Role::from("a"));
        let quantities = |text: &str| Quantities::of(&resources(text));
        let check = |wishes: &DemandEstimator, needs: &str, expected: u64| {
            let now = Time(9000);
            let since = wishes.since((framework, &role), &quantities(needs), now, now);
            assert_eq!(since, Time(expected), "{needs}");
        };
        let mut wishes = DemandEstimator::default();
        wishes.begin(framework, &role, Time(1000));
        wishes.pass(framework, &role, Time(1500), quantities("cpus:4"));
        for at in [2000, 3000] {
            wishes.repeat(framework, &role, Time(at));
            wishes.pass(framework, &role, Time(at), quantities("cpus:1"));
        }
        check(&wishes, "cpus:2", 2000);
        wishes.leave(framework, &role, quantities("cpus:2"));
        check(&wishes, "cpus:2", 2000);
        for at in [4000, 5000] {
            wishes.repeat(framework, &role, Time(at));
        }
        check(&wishes, "cpus:2", 4000);
        check(&wishes, "cpus:3", 2000);
        // whoever uses up all that it gets may want more
        wishes.leave(framework, &role, quantities("cpus:3"));
        wishes.leave(framework, &role, quantities("mem:64"));
        wishes.repeat(framework, &role, Time(6000));
        check(&wishes, "cpus:2", 4000);
    }
}
