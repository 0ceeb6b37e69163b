//! Agent lifecycle counters, which survive a leader change.

use serde::{Deserialize, Serialize};

/// Monotonic counters of agent lifecycle transitions since the cluster was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentCounts {
    /// First registrations.
    #[serde(rename = "r", default)]
    pub registered: u64,
    /// Re-registrations.
    #[serde(rename = "b", default)]
    pub reregistered: u64,
    /// Disconnections, each of which schedules marking the agent unreachable.
    #[serde(rename = "s", default)]
    pub scheduled: u64,
    /// Re-registrations that canceled a scheduled transition to unreachable.
    #[serde(rename = "c", default)]
    pub canceled: u64,
    /// Disconnected agents that were marked unreachable.
    #[serde(rename = "u", default)]
    pub unreachable: u64,
    /// Agents marked unreachable because they did not re-register after a leader change.
    #[serde(rename = "l", default)]
    pub unrecovered: u64,
    /// Agents that unregistered, or were shut down because their machine is down.
    #[serde(rename = "x", default)]
    pub unregistered: u64,
    /// Disconnected agents replaced by a new agent at the same address.
    #[serde(rename = "p", default)]
    pub replaced: u64,
    /// Agents marked gone.
    #[serde(rename = "g", default)]
    pub gone: u64,
}

impl AgentCounts {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of removals for any reason.
    pub fn removed(&self) -> u64 {
        self.unreachable + self.unrecovered + self.unregistered + self.replaced + self.gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::{MarkGone, Unregister};
    use crate::testing::World;

    #[test]
    fn agent_counters_survive_leader_changes() {
        let mut world = World::new();
        let agents: Vec<_> = (0..5).map(|_| world.agent("cpus:4;mem:4096")).collect();
        for id in &agents[..2] {
            world.disconnect(*id);
        }
        let back = world.hello(Some(agents[0]), "cpus:4;mem:4096");
        world.must(back);
        world.pass_ms(600_000);
        let session = world.state.agents[&agents[2]].session().expect("connected");
        world.must(Unregister { agent: agents[2], session });
        world.must(MarkGone { agent: agents[3] });
        let mut expected = AgentCounts {
            registered: 5,
            reregistered: 1,
            scheduled: 2,
            canceled: 1,
            unreachable: 1,
            unrecovered: 0,
            unregistered: 1,
            replaced: 0,
            gone: 1,
        };
        assert_eq!(world.state.agent_counts, expected);
        world.lead(2);
        assert_eq!(world.state.agent_counts, expected);
        let back = world.hello(Some(agents[0]), "cpus:4;mem:4096");
        world.must(back);
        world.pass_ms(600_000);
        expected.reregistered += 1;
        expected.unrecovered += 1;
        assert_eq!(world.state.agent_counts, expected);
        assert_eq!(world.state.agent_counts.removed(), 4);
    }
}
