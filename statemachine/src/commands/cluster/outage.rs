//! Renews the timeouts that expired without a leader and whose expiry would kill tasks.
//!
//! Clients cannot return during an outage. The time may also have jumped because a backup was restored or a clock is
//! wrong, and a leader cannot distinguish these cases.

use crate::commands::draft::Draft;
use crate::events::agent::removal::AgentDisconnected;
use crate::events::framework::removal::FrameworkDisconnected;
use crate::types::connection::Connection;
use crate::types::time::Time;

/// A timeout that is overdue by this much expired during an outage, not during an ordinary election.
const OUTAGE_MS: u64 = 10_000;

/// Gives each overdue disconnected framework and unreachable agent the time that it had left at `last_entry`, and at
/// least the time that a new leader allows for reconnecting.
pub(super) fn renew_overdue_timeouts(draft: &mut Draft<'_>, last_entry: Time) {
    let (context, state) = (draft.context(), draft.state());
    let renewed = |connection, minimum_ms: u64| match connection {
        Connection::Disconnected { until } if until.after_ms(OUTAGE_MS) < context.now => {
            Some(context.now.after_ms(until.since_ms(last_entry).max(minimum_ms)))
        }
        Connection::Connected(_) | Connection::Awaited { .. } | Connection::Disconnected { .. } => {
            None
        }
    };
    let frameworks = state.frameworks.values().filter_map(|it| {
        let until = renewed(it.connection, context.settings.framework_failover_minimum_ms)?;
        Some(FrameworkDisconnected { id: it.id, until })
    });
    let unreachable = state.agents.values().filter(|it| it.unreachable_since.is_some());
    let agents = unreachable.filter_map(|it| {
        let until = renewed(it.connection, context.settings.agent_reregister_timeout_ms)?;
        Some(AgentDisconnected { id: it.id, until })
    });
    let (frameworks, agents): (Vec<_>, Vec<_>) = (frameworks.collect(), agents.collect());
    for event in frameworks {
        draft.record(event);
    }
    for event in agents {
        draft.record(event);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::World;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn a_jump_in_time_keeps_an_unreachable_agent_for_the_time_that_it_had_left() {
        let mut world = World::at_latest_level();
        let agent = world.agent("cpus:4;mem:4096");
        world.disconnect(agent);
        world.pass_ms(600_000);
        let since = world.state.agents[&agent].unreachable_since.expect("unreachable");
        world.now = world.now.after_ms(30 * DAY_MS);
        world.lead(9);
        world.pass_ms(world.settings.agent_memory_ms - 1);
        assert_eq!(world.state.agents[&agent].unreachable_since, Some(since));
        world.pass_ms(1);
        assert!(world.state.agents.is_empty());
    }
}
