//! Suspends the timeouts of clients that cannot discover the leader, such as during a ZooKeeper outage.
//!
//! Mesos has no leader at such a time, so none of its timeouts runs. Afterwards, a client has as long as after an election.

use crate::commands::draft::Draft;
use crate::model::agent::Agent;
use crate::types::id::FrameworkId;
use crate::types::time::Time;

/// Returns a later deadline for an Apache Mesos agent that has had no chance to register again.
pub(crate) fn agent_deadline(draft: &Draft<'_>, agent: &Agent) -> Option<Time> {
    let (context, outage) = (draft.context(), draft.context().settings.undiscoverable_at?);
    let has_returned = agent.reregistered_at.unwrap_or(agent.registered_at) > outage;
    let until = outage.after_ms(context.settings.agent_reregister_timeout_ms);
    (agent.description.is_apache_mesos() && !has_returned && until > context.now).then_some(until)
}

/// Returns a later deadline for a disconnected framework that has had no chance to subscribe again.
pub(crate) fn framework_deadline(draft: &Draft<'_>, id: FrameworkId) -> Option<Time> {
    let (context, outage) = (draft.context(), draft.context().settings.undiscoverable_at?);
    let disconnected_at = draft.state().frameworks.get(&id)?.disconnected_at;
    let until = outage.after_ms(context.settings.framework_failover_minimum_ms);
    (disconnected_at.is_none_or(|at| at <= outage) && until > context.now).then_some(until)
}

#[cfg(test)]
mod tests {
    use crate::framework::Disconnect;
    use crate::testing::World;
    use crate::{AgentId, Reply};

    const RESOURCES: &str = "cpus:4;mem:4096";
    const MINUTE_MS: u64 = 60_000;

    fn register(world: &mut World, id: Option<AgentId>) -> AgentId {
        let mut hello = world.hello(id, RESOURCES);
        hello.description.version = "1.11.0+mesos".into();
        hello.description.address = "127.0.0.1:5052".into();
        match world.must(hello) {
            Reply::Registered(id) => id,
            reply => panic!("not registered: {reply:?}"),
        }
    }

    fn pass_outage(world: &mut World, minutes: u64) {
        for _ in 0..minutes {
            world.settings.undiscoverable_at = Some(world.now.after_ms(MINUTE_MS));
            world.pass_ms(MINUTE_MS);
        }
    }

    fn is_unreachable(world: &World, id: AgentId) -> bool {
        world.state.agents[&id].unreachable_since.is_some()
    }

    #[test]
    fn the_timeout_of_a_mesos_agent_starts_when_the_outage_ends() {
        let mut world = World::at_latest_level();
        let (own, mesos) = (world.agent(RESOURCES), register(&mut world, None));
        world.lead(2);
        pass_outage(&mut world, 35);
        assert!(is_unreachable(&world, own), "it needs no ZooKeeper to find the leader");
        world.pass_ms(world.settings.agent_reregister_timeout_ms - 1);
        assert!(!is_unreachable(&world, mesos));
        world.pass_ms(1);
        assert!(is_unreachable(&world, mesos));
    }

    #[test]
    fn an_agent_that_has_returned_has_its_usual_timeout() {
        let mut world = World::at_latest_level();
        world.settings.agent_ping_timeout_ms = Some(1000);
        let mesos = register(&mut world, None);
        world.disconnect(mesos);
        pass_outage(&mut world, 3);
        world.pass_ms(1);
        register(&mut world, Some(mesos));
        world.disconnect(mesos);
        world.pass_ms(1000);
        assert!(is_unreachable(&world, mesos));
    }

    #[test]
    fn only_a_framework_that_disconnects_in_the_outage_outlives_its_failover_timeout() {
        let mut world = World::at_latest_level();
        let [during, after] = [(); 2].map(|()| {
            let mut subscribe = world.subscription(None, &["*"]);
            subscribe.description.failover_timeout_ms = 0;
            let session = subscribe.session;
            Disconnect { framework: world.subscribe(subscribe), session }
        });
        world.settings.undiscoverable_at = Some(world.now);
        world.must(during.clone());
        pass_outage(&mut world, 35);
        world.pass_ms(world.settings.framework_failover_minimum_ms - 1);
        world.must(after);
        assert!(world.state.frameworks.keys().eq([&during.framework]));
        world.pass_ms(1);
        assert!(world.state.frameworks.is_empty());
    }
}
