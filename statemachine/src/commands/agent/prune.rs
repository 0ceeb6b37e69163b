//! Prunes unreachable and gone agents by age and by count.

use crate::commands::draft::Draft;
use crate::events::agent::removal::{AgentDisconnected, AgentForgotten};
use crate::types::id::AgentId;
use crate::types::time::Time;

/// The minimum time between two checks of an agent that restored masters wait for.
const RECHECK_MS: u64 = 86_400_000;

/// Prunes an unreachable agent whose retention period has expired, unless restored masters wait for it.
pub(super) fn expire_unreachable(draft: &mut Draft<'_>, id: AgentId) {
    let agent = draft.state().agents.get(&id).zip(draft.context().settings.restored_at);
    if agent.is_some_and(|(agent, at)| agent.is_absent_since(at)) {
        let until =
            draft.context().now.after_ms(draft.context().settings.agent_memory_ms.max(RECHECK_MS));
        draft.record(AgentDisconnected { id, until });
    } else {
        prune_agent(draft, id);
    }
}

/// Prunes an agent whose retention period has expired.
pub(crate) fn prune_agent(draft: &mut Draft<'_>, id: AgentId) {
    draft.record(AgentForgotten { id });
}

/// Prunes the oldest unreachable agents beyond the retention count.
pub(crate) fn trim_unreachable(draft: &mut Draft<'_>) {
    let agents = draft.state().agents.values();
    let unreachable = agents.filter_map(|agent| Some((agent.unreachable_since?, agent.id)));
    trim(draft, unreachable.collect());
}

/// Prunes the oldest gone agents beyond the retention count.
pub(super) fn trim_gone(draft: &mut Draft<'_>) {
    let gone = &draft.state().gone_agents;
    if gone.len() > draft.context().settings.agents_remembered as usize {
        let gone = gone.iter().map(|(id, gone)| (gone.at, *id)).collect();
        trim(draft, gone);
    }
}

fn trim(draft: &mut Draft<'_>, mut agents: Vec<(Time, AgentId)>) {
    let keep = draft.context().settings.agents_remembered as usize;
    agents.sort_unstable();
    let excess = agents.len().saturating_sub(keep);
    for (_, id) in agents.into_iter().take(excess) {
        prune_agent(draft, id);
    }
}

#[cfg(test)]
mod tests {
    use crate::TaskState;
    use crate::agent::MarkGone;
    use crate::task::{Question, Reconcile};
    use crate::testing::{World, reported_states};

    #[test]
    fn a_pruned_agent_loses_its_tasks_and_cannot_reregister() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        world.disconnect(agent);
        world.pass_ms(600_000);
        world.pass_ms(world.settings.agent_memory_ms - 1);
        assert!(world.state.agents.contains_key(&agent), "not early");
        world.pass_ms(1);
        assert!(world.state.agents.is_empty() && world.state.tasks.is_empty());
        world.sent();
        let tasks = vec![Question { task: "t".into(), agent: Some(agent.into()) }];
        world.must(Reconcile { framework, tasks });
        assert_eq!(reported_states(&world.received(framework))[0].0, TaskState::Unknown);
        let back = world.hello(Some(agent), "cpus:4;mem:4096");
        world.ask(back).expect_err("the agent has been pruned");
    }

    #[test]
    fn an_agent_that_is_absent_since_a_restore_is_not_pruned() {
        let mut world = World::new();
        let absent = world.agent("cpus:1");
        world.disconnect(absent);
        world.pass_ms(600_000);
        world.settings.restored_at = Some(world.now);
        let later = world.agent("cpus:1");
        world.disconnect(later);
        for _ in 0..3 {
            world.pass_ms(world.settings.agent_memory_ms);
        }
        let agents: Vec<_> =
            world.state.agents.values().map(|it| (it.id, it.is_reachable())).collect();
        assert_eq!(agents, [(absent, false)]);
    }

    #[test]
    fn the_oldest_agents_are_pruned_beyond_the_retention_count() {
        let mut world = World::new();
        world.settings.agents_remembered = 1;
        let agents = [world.agent("cpus:1"), world.agent("cpus:1"), world.agent("cpus:1")];
        for agent in [agents[1], agents[0]] {
            world.disconnect(agent);
            world.pass_ms(600_000);
        }
        assert_eq!(world.state.agents.keys().copied().collect::<Vec<_>>(), [agents[0], agents[2]]);
        for agent in [agents[2], agents[0]] {
            world.must(MarkGone { agent });
            world.pass_ms(1);
        }
        assert_eq!(world.state.gone_agents.keys().copied().collect::<Vec<_>>(), [agents[0]]);
    }
}
