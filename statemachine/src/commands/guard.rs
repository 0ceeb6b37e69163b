//! Idempotent and conditional (compare-and-set) operator calls.

use super::draft::{Decide, Draft, Reply};
use super::{Command, dispatch};
use crate::model::calls::{CallRemembered, Tag};
use crate::model::state::State;
use crate::types::rejection::Rejection;

/// A command with an idempotency key, a precondition, or both.
#[derive(Clone, Debug, PartialEq)]
pub struct Guarded {
    /// The idempotency key. A call with a retained key is not executed again.
    pub call: Option<Tag>,
    /// The expected tag of the value that the command replaces, as in `If-Match` (RFC 9110).
    pub seen: Option<Tag>,
    /// The guarded command.
    pub command: Box<Command>,
}

impl State {
    /// Returns the tag of the maintenance schedule.
    pub fn schedule_tag(&self) -> Tag {
        Tag::of(&self.maintenance.windows)
    }

    /// Returns the tag of all quotas.
    pub fn quotas_tag(&self) -> Tag {
        Tag::of(&self.quotas)
    }
}

impl Decide for Guarded {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if let Some(known) =
            state.calls.iter().find(|known| Some(&known.call) == self.call.as_ref())
        {
            let directive_sent = known.directive;
            return Ok(directive_sent
                .map_or(Reply::Done, |(agent, number)| Reply::Converted(agent, number)));
        }
        if let Some(seen) = &self.seen
            && *seen != replaced(state, &self.command)?
        {
            return Err(Rejection::Changed);
        }
        let reply = dispatch(&self.command, draft)?;
        if let Some(call) = self.call.clone() {
            let directive = match reply {
                Reply::Converted(agent, number) => Some((agent, number)),
                Reply::Done | Reply::Unfinished | Reply::Subscribed(..) | Reply::Registered(_) => {
                    None
                }
            };
            draft.record(CallRemembered { call, directive });
        }
        Ok(reply)
    }
}

/// Returns the tag of the value that a command replaces.
fn replaced(state: &State, command: &Command) -> Result<Tag, Rejection> {
    if let Command::SetQuotas(_) = command {
        Ok(state.quotas_tag())
    } else if let Command::UpdateMaintenanceSchedule(_) = command {
        Ok(state.schedule_tag())
    } else {
        let text = format!("{} does not support conditional updates", command.name());
        Err(Rejection::Invalid(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CALLS_MAX;
    use crate::maintenance::{Machine, Unavailability, UpdateSchedule, Window};
    use crate::operation::{Operate, Request};
    use crate::testing::{World, reserved, resources};

    fn guarded(call: Option<&str>, seen: Option<Tag>, command: impl Into<Command>) -> Guarded {
        Guarded { call: call.map(Tag::from), seen, command: Box::new(command.into()) }
    }

    fn schedule(ip: &str) -> UpdateSchedule {
        let unavailability = Unavailability { start_ns: 0, duration_ns: None };
        let machines = vec![Machine::new("", ip)];
        UpdateSchedule { windows: vec![Window { machines, unavailability }] }
    }

    #[test]
    fn a_call_is_executed_once_across_leader_changes() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:64");
        let one = reserved(&resources("cpus:1"), "a");
        let request = Request::Reserve(Ok(one.clone()));
        let reserve = |call| {
            guarded(Some(call), None, Operate { agent: Some(agent), request: request.clone() })
        };
        let first = world.must(reserve("x"));
        let total = world.state.agents[&agent].total.clone();
        world.lead(2);
        assert_eq!(world.must(reserve("x")), first, "the same answer");
        assert_eq!(world.state.agents[&agent].total, total);
        assert_ne!(world.must(reserve("y")), first);
        assert_ne!(world.state.agents[&agent].total, total, "another call is another reservation");
    }

    #[test]
    fn a_rejected_call_can_be_retried() {
        let mut world = World::new();
        let stop =
            crate::maintenance::StopMaintenance { machines: vec![Machine::new("", "10.0.0.1")] };
        let start = crate::maintenance::StartMaintenance { machines: stop.machines.clone() };
        world.must(schedule("10.0.0.1"));
        world.ask(guarded(Some("x"), None, stop.clone())).expect_err("it is not down");
        world.must(start);
        world.must(guarded(Some("x"), None, stop));
        assert!(world.state.maintenance.windows.is_empty());
    }

    #[test]
    fn a_stale_tag_rejects_the_update() {
        let mut world = World::new();
        let seen = world.state.schedule_tag();
        let mine = || guarded(Some("x"), Some(seen.clone()), schedule("10.0.0.1"));
        world.must(mine());
        let late = guarded(Some("y"), Some(seen.clone()), schedule("10.0.0.2"));
        assert_eq!(world.ask(late), Err(Rejection::Changed));
        world.must(mine());
        let now = world.state.schedule_tag();
        world.must(guarded(None, Some(now), schedule("10.0.0.2")));
        let weigh = crate::cluster::Weigh { weights: vec![("a".into(), 1)] };
        let rejected = world.ask(guarded(None, Some(seen), weigh)).expect_err("it has no tag");
        assert!(matches!(rejected, Rejection::Invalid(_)), "{rejected}");
    }

    #[test]
    fn only_the_latest_calls_are_retained() {
        let mut world = World::new();
        for call in 0..=CALLS_MAX {
            world.must(guarded(Some(&call.to_string()), None, schedule("10.0.0.1")));
        }
        assert_eq!(world.state.calls.len(), CALLS_MAX);
        assert_eq!(world.state.calls[0].call, Tag::from("1"));
    }
}
