//! Property test: after a restore at any point of any history, adoption recovers what the agents have.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{AGENT_RESOURCES, Action, act, action};
use crate::testing::World;
use crate::{Directive, Effect, Reply, TaskKey};

fn actions(max: usize) -> impl Strategy<Value = Vec<Action>> {
    prop::collection::vec(action(), 0..max)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn adoption_recovers_every_agent(kept in actions(60), lost in actions(60), later in actions(20)) {
        check(kept, lost, later);
    }
}

fn check(kept: Vec<Action>, lost: Vec<Action>, later: Vec<Action>) {
    let run = |world: &mut World, actions: Vec<Action>| {
        for action in actions {
            act(world, action);
        }
    };
    let mut world = World::at_latest_level();
    world.agent(AGENT_RESOURCES);
    world.framework(&["a", "a/b"]);
    run(&mut world, kept);
    let backup = world.state.clone();
    world.framework(&["a"]);
    run(&mut world, lost);
    let restore = world.restore(&backup);
    let reachable = restore.lost.agents.values().filter(|agent| agent.counts());
    for agent in reachable.filter(|agent| !backup.is_down(&agent.machine())) {
        let hello = restore.hello(&mut world, agent.id);
        let Reply::Registered(id) = world.must(hello) else { panic!("not registered") };
        let relaunches = world.sent().into_iter().filter(|effect| {
            matches!(
                effect,
                Effect::Agent { directive: Directive::Launch(..) | Directive::LaunchGroup(..), .. }
            )
        });
        assert_eq!(relaunches.count(), 0);
        let state = &world.state;
        assert_eq!(state.agent_text(id), restore.lost.agent_text(agent.id));
        if state.gone_agents.contains_key(&id) {
            assert!(backup.agents[&id].drain.as_ref().is_some_and(|drain| drain.mark_gone));
            continue;
        }
        assert_eq!(state.agents[&id].firm(), agent.firm());
        if agent.lingering.is_empty() {
            assert_eq!(state.agents[&id].used, agent.used);
        }
        for task in agent.tasks.iter().map(|key| &restore.lost.tasks[key]).filter(|it| it.holds()) {
            let framework =
                state.framework_ids[&restore.lost.frameworks[&task.key.framework].wire_id];
            let adopted = &state.tasks[&TaskKey { framework, task: task.key.task.clone() }];
            assert_eq!((adopted.agent, adopted.state), (id, task.state));
        }
    }
    run(&mut world, later);
}
