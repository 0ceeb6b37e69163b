//! Applies the rule for [member sets](crate::services::turns) to the stops of one plan.

use super::Planner;
use crate::members::belongs;
use crate::model::StopCause;
use crate::services::stateful::RECHECK_MS;
use crate::services::survey::{Member, Standing};
use crate::services::turns::{Roster, pending_move};

impl<'a> Planner<'a> {
    /// Returns whether a member must keep running for the sake of its set, and notes the result in the plan.
    pub(super) fn awaits_turn(&mut self, member: &Member<'a>) -> bool {
        // A drain with a maximum grace period, and a machine that is down, override the rule.
        if matches!(member.standing, Standing::Evacuating(deadline) if self.timer.reached(deadline))
        {
            return false;
        }
        let (states, service, members) = ((self.state, self.view), self.service, &self.members);
        let Some(roster) = self.roster.get_or_init(|| Roster::of(states, service, members)) else {
            return false;
        };
        let turn = roster.obstacle(states, service, member);
        let waits = turn.is_some();
        self.plan.turns.insert(member.instance.id, turn);
        // No event of this service announces that another member serves.
        self.timer.reached(self.view.now.after_ms(RECHECK_MS));
        waits
    }

    /// Returns whether a member for which no other host has capacity stops anyway: at a shutdown, or if its drain says so.
    pub(super) fn is_given_up(&self, member: &Member<'a>) -> bool {
        let agent = member.instance.agent;
        let drain = self.state.operations.drain_of(agent);
        self.is_blocked
            && (drain.is_some_and(|(_, drain)| drain.options.stops_services)
                || self.service.shutdowns.contains_key(&agent))
            && belongs(self.state, self.service)
    }

    /// Counts a withdrawn member as down.
    pub(super) fn take_turn(&mut self, member: &Member<'a>, cause: StopCause) {
        if let Some(Some(roster)) = self.roster.get_mut() {
            roster.remove((self.state, self.service), member, cause);
        }
    }

    /// Notes what the moves of its volumes wait for. The engine lets each proceed.
    pub(super) fn note_pending_moves(&mut self) {
        let moving = self.select(|member| {
            member.is_serving && pending_move(self.state, self.service, member.instance).is_some()
        });
        for member in &moving {
            self.awaits_turn(member);
        }
    }
}
