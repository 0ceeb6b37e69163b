//! Handles a scheduler that disconnects, or does not resubscribe after a leader change.

use super::remove::remove;
use crate::commands::cluster::suspension::framework_deadline;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::removal::FrameworkDisconnected;
use crate::types::id::{FrameworkId, Session};
use crate::types::rejection::Rejection;

/// Reports that a scheduler's session has ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Disconnect {
    /// The session's framework.
    pub framework: FrameworkId,
    /// The session. Any but the framework's current session is ignored.
    pub session: Session,
}

impl Decide for Disconnect {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let framework = draft.state().frameworks.get(&self.framework);
        let framework = framework.ok_or(Rejection::FrameworkUnknown)?;
        if framework.session() != Some(self.session) {
            return Ok(Reply::Done);
        }
        let timeout_ms = framework.description.failover_timeout_ms;
        let until = draft.context().now.after_ms(timeout_ms);
        draft.record(FrameworkDisconnected { id: self.framework, until });
        if timeout_ms == 0 {
            expire(draft, self.framework);
        }
        Ok(Reply::Done)
    }
}

/// Removes a framework whose failover timeout has passed, unless that timeout is suspended.
pub(crate) fn expire(draft: &mut Draft<'_>, id: FrameworkId) {
    match framework_deadline(draft, id) {
        Some(until) => draft.record(FrameworkDisconnected { id, until }),
        None => remove(draft, id),
    }
}

/// Disconnects an awaited framework that did not resubscribe in time. Its failover timeout counts from the election,
/// and is at least the configured minimum.
pub(crate) fn mark_absent(draft: &mut Draft<'_>, id: FrameworkId) {
    let state = draft.state();
    let Some(framework) = state.frameworks.get(&id) else {
        return;
    };
    let settings = &draft.context().settings;
    let timeout_ms =
        framework.description.failover_timeout_ms.max(settings.framework_failover_minimum_ms);
    let until = state.cluster.elected_at.after_ms(timeout_ms).max(draft.context().now);
    draft.record(FrameworkDisconnected { id, until });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    fn disconnect(world: &mut World, framework: FrameworkId) {
        let session = world.state.frameworks[&framework].session().expect("connected");
        world.must(Disconnect { framework, session });
    }

    #[test]
    fn a_framework_is_removed_after_its_failover_timeout() {
        let mut world = World::new();
        let id = world.framework(&["*"]);
        disconnect(&mut world, id);
        world.pass_ms(59_999);
        assert!(world.state.frameworks.contains_key(&id), "not early");
        world.pass_ms(1);
        assert!(!world.state.frameworks.contains_key(&id));
    }

    #[test]
    fn resubscription_resets_the_failover_timeout() {
        let mut world = World::new();
        let id = world.framework(&["*"]);
        disconnect(&mut world, id);
        world.pass_ms(59_000);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        world.pass_ms(600_000);
        assert!(world.state.frameworks.contains_key(&id));
        disconnect(&mut world, id);
        world.pass_ms(59_999);
        assert!(world.state.frameworks.contains_key(&id));
    }

    #[test]
    fn a_framework_without_failover_timeout_is_removed_on_disconnection() {
        let mut world = World::new();
        let mut subscribe = world.subscription(None, &["*"]);
        subscribe.description.failover_timeout_ms = 0;
        let id = world.subscribe(subscribe);
        disconnect(&mut world, id);
        assert!(!world.state.frameworks.contains_key(&id));
        assert!(world.state.deadlines.is_empty());
    }

    #[test]
    fn disconnection_removes_offers() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let id = world.framework(&["*"]);
        world.allocate();
        world.sent();
        disconnect(&mut world, id);
        assert!(world.state.offers.is_empty());
        assert!(!world.state.frameworks[&id].connection.is_active());
        world.allocate();
        assert!(world.state.offers.is_empty(), "a disconnected framework gets no offers");
    }

    #[test]
    fn disconnection_of_a_stale_session_is_ignored() {
        let mut world = World::new();
        let id = world.framework(&["*"]);
        let old = world.state.frameworks[&id].session().expect("connected");
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        world.must(Disconnect { framework: id, session: old });
        assert!(world.state.frameworks[&id].connection.is_connected());
    }

    #[test]
    fn the_failover_deadline_survives_leader_changes() {
        let mut world = World::new();
        let id = world.framework(&["*"]);
        disconnect(&mut world, id);
        for term in 2..5 {
            world.pass_ms(10_000);
            world.lead(term);
        }
        world.pass_ms(29_999);
        assert!(world.state.frameworks.contains_key(&id), "not early");
        world.pass_ms(1);
        assert!(!world.state.frameworks.contains_key(&id));
    }

    /// See `docs/internals/decisions/state-machine.md#leader-changes`.
    #[test]
    fn an_awaited_framework_has_at_least_ten_minutes_from_the_election() {
        let mut world = World::new();
        let mut subscribe = world.subscription(None, &["*"]);
        subscribe.description.failover_timeout_ms = 0;
        let id = world.subscribe(subscribe);
        world.lead(2);
        world.pass_ms(30_000);
        let connection = world.state.frameworks[&id].connection;
        assert!(!connection.is_active(), "absent after the reconnect timeout");
        world.pass_ms(569_999);
        assert!(world.state.frameworks.contains_key(&id), "not early");
        world.pass_ms(1);
        assert!(!world.state.frameworks.contains_key(&id));
    }
}
