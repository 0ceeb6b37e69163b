//! Assesses how far a service is from its definition.

use super::{Hold, Planner};
use crate::model::Scale;
use crate::services::monitor::{is_on_trial, window_ms};
use crate::services::survey::{Condition, Member, Standing, is_replaced_in_place};

impl Planner<'_> {
    /// Derives the progress towards the `desired` number of running instances.
    pub(super) fn assess(&mut self, desired: usize, canaries: Option<usize>) {
        self.plan.desired = desired;
        if self.target.spec.lifecycle.step {
            self.plan.is_converged = desired == 0 && self.members.is_empty();
            return;
        }
        let in_place = is_replaced_in_place(self.service, self.target);
        self.plan.healthy = self.count(|it| self.is_updated(it) && it.is_healthy);
        self.plan.unconfirmed = self.count(|it| self.is_updated(it) && it.is_unconfirmed);
        self.plan.is_monitoring = window_ms(&self.target.spec).is_some()
            && is_on_trial(self.state, self.service, self.target)
            && self.members.iter().any(|new| {
                self.is_updated(new) && new.is_serving && !new.is_healthy && !new.is_unconfirmed
            });
        self.plan.is_at_minimum = canaries.is_none()
            && !in_place
            && self.standing(Standing::Outdated) > 0
            && self.standing(Standing::Leaving) == 0
            && self.standing(Standing::Current) == self.plan.healthy;
        self.plan.awaits_promotion =
            canaries.is_some_and(|canaries| self.plan.healthy + self.plan.unconfirmed >= canaries);
        if self.plan.awaits_promotion {
            self.plan.hold.get_or_insert(Hold::Promotion);
        }
        // An unreachable instance of a per-agent service cannot be replaced, so it delays no deployment.
        let is_excused = |it: &Member<'_>| {
            self.target.scale == Scale::PerAgent
                && it.standing != Standing::Outdated
                && matches!(it.condition, Condition::Unreachable(_))
        };
        let is_settled = |it: &Member<'_>| match it.standing {
            Standing::Current => it.is_healthy,
            Standing::Evacuating(_) => it.is_new && it.is_healthy,
            Standing::Lost | Standing::Stopped => true,
            Standing::Outdated | Standing::Unhealthy | Standing::Leaving => false,
        };
        let present = self.count(|it| it.is_healthy || is_excused(it));
        self.plan.is_converged = present >= desired
            && canaries.is_none()
            && !self.has_deferred
            && self.members.iter().all(|it| is_settled(it) || is_excused(it) || it.is_stranded());
    }

    /// Returns whether an instance stays, and runs the deployed version. After a failed update, that is not the
    /// version that is launched.
    fn is_updated(&self, member: &Member<'_>) -> bool {
        let deployed = self.service.target();
        member.standing == Standing::Current
            && deployed.is_some_and(|it| !self.service.is_outdated(member.instance, it))
    }
}
