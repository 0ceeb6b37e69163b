//! Stops the instances that a service's scale has no place for.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use statemachine::AgentId;

use super::Planner;
use crate::members::is_own_set;
use crate::model::StopCause;
use crate::placement::is_eligible;
use crate::services::surplus::awaits_contact;
use crate::services::survey::{Member, Standing, is_replaced_in_place};

impl<'a> Planner<'a> {
    /// Withdraws the surplus instances. Returns how many of them keep their slots until their turns.
    pub(super) fn scale_down(&mut self, desired: usize, in_place: bool) -> usize {
        let is_store = is_own_set(self.service) && self.target.spec.needs.is_stateful();
        if is_store && self.target.spec.is_compose() {
            return self.vacate_slots(desired);
        }
        // An outdated member that has no successor leaves its set, which its application must learn.
        let is_counted = |it: &Member<'_>| {
            it.standing == Standing::Current || is_store && it.standing == Standing::Outdated
        };
        let surplus = self.count(is_counted).saturating_sub(desired);
        if surplus > 0 {
            self.withdraw_surplus(self.select(is_counted), desired, in_place);
        }
        0
    }

    /// Withdraws the members with the highest slots, whatever their state, because the file names the others.
    fn vacate_slots(&mut self, desired: usize) -> usize {
        let (view, service) = (self.view, self.service);
        let mut excess = self.select(|member| member.has_slot(view, service));
        excess.sort_by_key(|member| Reverse(member.instance.index));
        excess.truncate(excess.len().saturating_sub(desired));
        let (stopped, mut running): (Vec<_>, Vec<_>) =
            excess.iter().copied().partition(|member| member.instance.is_stopped());
        self.plan.withdraw.extend(stopped.iter().map(|it| (it.instance.id, StopCause::Surplus)));
        let count = running.len();
        running.retain(|member| member.instance.stopping.is_none());
        self.has_deferred |= running.len() < count;
        let before = self.plan.withdraw.len();
        self.withdraw(&running, StopCause::Surplus);
        count - (self.plan.withdraw.len() - before)
    }

    fn withdraw_surplus(&mut self, mut stopped: Vec<Member<'a>>, desired: usize, in_place: bool) {
        let surplus = stopped.len() - desired;
        if awaits_contact(&stopped, desired) {
            self.has_deferred = true;
            return;
        }
        let kept = stopped.split_off(surplus);
        // An absent instance may return before those that are kept serve.
        if !in_place && kept.iter().any(|it| it.is_unconfirmed || !it.is_serving) {
            stopped.retain(|it| !it.is_unconfirmed || it.instance.silence.is_none());
        }
        self.has_deferred |= stopped.len() < surplus;
        self.withdraw(&stopped, StopCause::Surplus);
    }

    /// Stops the instances of a per-agent service that are on the wrong agents. Returns the desired number of
    /// instances, and the agents that have none.
    pub(super) fn cover_agents(&mut self) -> (usize, Option<BTreeSet<AgentId>>) {
        let (view, constraints) = (self.view, &self.target.spec.needs.constraints);
        let mut covered = BTreeSet::new();
        let mut misplaced = Vec::new();
        for member in self.members.iter().filter(|it| it.standing != Standing::Leaving) {
            let agent = view.cluster.agents.get(&member.instance.agent);
            let is_eligible = agent.is_none_or(|agent| is_eligible(view, constraints, agent));
            if !is_eligible || !covered.insert(member.instance.agent) {
                misplaced.push(*member);
            }
        }
        // A mistyped constraint must not stop the service everywhere.
        if self.service.active_rollout().is_some()
            && !view.cluster.agents.values().any(|agent| is_eligible(view, constraints, agent))
        {
            for member in misplaced.drain(..) {
                self.withdraw(&[member], StopCause::Surplus);
                self.require_preparation(&member, self.target);
            }
        }
        self.withdraw(&misplaced, StopCause::Surplus);
        let active = view.cluster.agents.values().filter(|agent| {
            agent.is_active()
                && view.settings.is_whitelisted(agent)
                && is_eligible(view, constraints, agent)
        });
        let mut vacant: BTreeSet<AgentId> = active.map(|agent| agent.id).collect();
        let desired = covered.union(&vacant).count() + self.plan.preparers.len();
        for member in &self.members {
            vacant.remove(&member.instance.agent);
        }
        (desired, Some(vacant))
    }

    /// Stops the old instances that are surplus after a scale-down beside canaries.
    pub(super) fn scale_down_outdated(&mut self, desired: usize) {
        let in_place = is_replaced_in_place(self.service, self.target);
        let replaced = if in_place { self.standing(Standing::Current) } else { 0 };
        let outdated = self.select(|it| it.standing == Standing::Outdated);
        let surplus = outdated.len().saturating_sub(desired.saturating_sub(replaced));
        self.withdraw(&outdated[..surplus], StopCause::Surplus);
    }
}
