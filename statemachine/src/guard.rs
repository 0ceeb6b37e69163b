//! Idempotent and conditional (compare-and-set) operator calls.

use std::fmt::Write;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::{Command, Decide, dispatch};
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Fold;
use crate::id::{AgentId, EventNumber};
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// Calls that are remembered, the latest. Who repeats one does so within seconds.
pub const CALLS_MAX: usize = 1000;

/// Names a value by its content: 32 hexadecimal digits, the same at every master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag(Arc<str>);

/// A command that is not decided whenever it is asked for.
#[derive(Clone, Debug, PartialEq)]
pub struct Guarded {
    /// The call that it came with: one that is remembered has been decided already.
    pub call: Option<Tag>,
    /// What the command replaces, as its caller has seen it (semantics of `If-Match`, RFC 9110).
    pub seen: Option<Tag>,
    /// What to decide.
    pub command: Box<Command>,
}

/// What came of a call, for those who did not hear the answer and ask again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRemembered {
    /// The call.
    #[serde(rename = "c")]
    pub call: Tag,
    /// The agent that was told to do something for it, and the number of what it was told.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub directive: Option<(AgentId, EventNumber)>,
}

impl Tag {
    /// The name of what `value` serialises to.
    ///
    /// # Panics
    /// If it does not serialise, which values of our own always do.
    pub fn of(value: &impl Serialize) -> Self {
        let bytes = rmp_serde::to_vec(value).expect("writing to memory cannot fail");
        let digits =
            blake3::hash(&bytes).as_bytes()[..16].iter().fold(String::new(), |mut to, byte| {
                let _ = write!(to, "{byte:02x}");
                to
            });
        Self(digits.into())
    }
}

impl From<&str> for Tag {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl std::fmt::Display for Tag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl State {
    /// Names the maintenance schedule.
    pub fn schedule_tag(&self) -> Tag {
        Tag::of(&self.maintenance.windows)
    }

    /// Names the quotas of all roles.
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
            let told = known.directive;
            return Ok(told.map_or(Reply::Done, |(agent, number)| Reply::Converted(agent, number)));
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

/// Names what a command replaces.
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

impl Fold for CallRemembered {
    fn fold(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.calls.push_back(self.clone());
        while state.calls.len() > CALLS_MAX {
            state.calls.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
    fn a_call_is_carried_out_once_across_changes_of_leader() {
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
    fn what_was_refused_may_be_asked_for_again() {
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
    fn nobody_overwrites_what_he_has_not_seen() {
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
        let refused = world.ask(guarded(None, Some(seen), weigh)).expect_err("it has no tag");
        assert!(matches!(refused, Rejection::Invalid(_)), "{refused}");
    }

    #[test]
    fn the_latest_calls_are_remembered() {
        let mut world = World::new();
        for call in 0..=CALLS_MAX {
            world.must(guarded(Some(&call.to_string()), None, schedule("10.0.0.1")));
        }
        assert_eq!(world.state.calls.len(), CALLS_MAX);
        assert_eq!(world.state.calls[0].call, Tag::from("1"));
    }
}
