//! Property test over random command sequences: invariants hold, a rejected command changes nothing, and a
//! replica reaches the same state. [`World`] checks all three after each step; these modules only generate
//! commands.

mod agents;
mod frameworks;
mod maintenance;
mod offers;
mod restore;
mod tasks;

use proptest::prelude::*;

use crate::RemovalLimit;
use crate::testing::World;
use agents::OnAgent;
use frameworks::OnFramework;
use maintenance::OnMaintenance;
use offers::OnOffer;
use tasks::OnTask;

/// The resources of every agent.
const AGENT_RESOURCES: &str = "cpus:8;mem:8192;disk:10000;ports:[31000-32000]";

/// One step of a history. Its numbers select among the objects that exist at that point.
#[derive(Clone, Copy, Debug)]
enum Action {
    Framework(OnFramework, u8),
    Agent(OnAgent, u8),
    Offer(OnOffer, u8),
    Task(OnTask, u8),
    Maintenance(OnMaintenance, u8),
    Allocate,
    Lead,
    /// Changes the removal limits and the ping timeout.
    Limit(u8),
    Pass(u8),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => (frameworks::strategy(), any::<u8>()).prop_map(|(a, n)| Action::Framework(a, n)),
        5 => (agents::strategy(), any::<u8>()).prop_map(|(a, n)| Action::Agent(a, n)),
        8 => (offers::strategy(), any::<u8>()).prop_map(|(a, n)| Action::Offer(a, n)),
        12 => (tasks::strategy(), any::<u8>()).prop_map(|(a, n)| Action::Task(a, n)),
        2 => (maintenance::strategy(), any::<u8>())
            .prop_map(|(a, n)| Action::Maintenance(a, n)),
        6 => Just(Action::Allocate),
        1 => Just(Action::Lead),
        1 => any::<u8>().prop_map(Action::Limit),
        2 => any::<u8>().prop_map(Action::Pass),
    ]
}

/// Runs one action, or skips it if it is not applicable.
fn act(world: &mut World, action: Action) {
    // Each returns none if there is no object to act on.
    let _ = match action {
        Action::Framework(action, number) => frameworks::act(world, action, number),
        Action::Agent(action, number) => agents::act(world, action, number),
        Action::Offer(action, number) => offers::act(world, action, number),
        Action::Task(action, number) => tasks::act(world, action, number),
        Action::Maintenance(action, number) => maintenance::act(world, action, number),
        Action::Allocate => {
            world.allocate();
            None
        }
        Action::Lead => {
            let term = world.state.cluster.term + 1;
            world.lead(term);
            None
        }
        Action::Limit(number) => {
            let limit = RemovalLimit { count: 1 + u32::from(number % 3), per_ms: 60_000 };
            world.settings.removal_limit = (!number.is_multiple_of(4)).then_some(limit);
            world.settings.agent_ping_timeout_ms = number.is_multiple_of(2).then_some(75_000);
            world.settings.recovery_removal_permille = u32::from(number % 5) * 250;
            None
        }
        Action::Pass(number) => {
            world.pass_ms(u64::from(number) * 3_000);
            None
        }
    };
}

fn pick<T>(items: impl Iterator<Item = T>, number: u8) -> Option<T> {
    let mut items: Vec<T> = items.collect();
    let count = items.len();
    (count > 0).then(|| items.swap_remove(usize::from(number) % count))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn any_history_keeps_every_invariant(actions in prop::collection::vec(action(), 1..120)) {
        let mut world = World::new();
        world.agent(AGENT_RESOURCES);
        world.framework(&["a", "a/b"]);
        for action in actions {
            act(&mut world, action);
        }
        let restored = crate::State::decode(&crate::testing::framed_snapshot(&world.state));
        prop_assert_eq!(restored.as_ref(), Ok(&world.state));
        prop_assert_eq!(restored.map(|state| state.digest()), Ok(world.state.digest()));
    }
}
